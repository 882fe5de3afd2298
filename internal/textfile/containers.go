package textfile

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/smallstep/pkcs7"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Passphrase is a callback that supplies the passphrase of a file. It is called only if the file is encrypted, and its caller wipes the
// result. A nil Passphrase means that no passphrase is available.
type Passphrase func() ([]byte, error)

var (
	// ErrLocked is returned for an encrypted file if there is no passphrase.
	ErrLocked = errors.New("encrypted with a password")
	// ErrPassphrase is returned if the passphrase does not decrypt a file.
	ErrPassphrase = errors.New("the passphrase is wrong")
)

// These patterns recognise the format of a DER file. They are matched against the file's first bytes, written in hexadecimal.
var (
	startPKCS12 = lazyregexp.New(`^30(80|82....|83......)02010330`)
	startPKCS7  = lazyregexp.New(`^30.{2,8}06092a864886f70d010702`)
	// An encrypted private key begins with the object identifier of an encryption scheme from PKCS #5 or PKCS #12.
	startEncrypted = lazyregexp.New(`^30.{6,12}06(092a864886f70d0105|0a2a864886f70d010c01)`)
)

func startsLike(file []byte, pattern *lazyregexp.Regexp) bool {
	head := hex.AppendEncode(nil, file[:min(len(file), 32)])
	defer clear(head)
	return pattern.Match(head)
}

// Unpack converts a file of keys or certificates into unencrypted PEM blocks. It understands PKCS #7, PKCS #12, encrypted private keys,
// OpenSSH private keys and JSON Web Keys, and puts the certificates that it extracts in chain order. For a file in any other format, it
// returns an unchanged copy. The caller must wipe the result.
func Unpack(file []byte, passphrase Passphrase) ([]byte, error) {
	blocks, packed, err := unpack(file, passphrase)
	defer wipe(blocks)
	if err != nil {
		return nil, err
	}
	if !packed {
		return bytes.Clone(file), nil
	}
	return encode(blocks), nil
}

func encode(blocks []*pem.Block) []byte {
	size := 0
	for _, block := range blocks {
		size += 2*len(block.Bytes) + 256
	}
	// The buffer is allocated at its full size, because growing it would leave copies of a secret behind in memory.
	text := make([]byte, 0, size)
	for _, block := range blocks {
		one := pem.EncodeToMemory(block)
		text = append(text, one...)
		clear(one)
	}
	return text
}

func unpack(file []byte, passphrase Passphrase) (all []*pem.Block, packed bool, err error) {
	switch {
	case startsLike(file, startPKCS12):
		all, err = openPKCS12(file, passphrase)
	case startsLike(file, startPKCS7):
		all, err = openPKCS7(file)
	case startsLike(file, startEncrypted):
		all, err = openPKCS8(file, passphrase)
	case isJWK(file):
		all, err = openJWK(file)
	default:
		return unpackPEM(file, passphrase)
	}
	return all, true, err
}

func unpackPEM(file []byte, passphrase Passphrase) (all []*pem.Block, packed bool, err error) {
	blocks, _ := PEM(file) // the error is ignored, because the caller's own parser reports a damaged file
	defer wipe(blocks)
	for _, block := range blocks {
		var inside []*pem.Block
		switch {
		case isPKCS7(block):
			inside, err = openPKCS7(block.Bytes)
		case block.Type == "PKCS12":
			inside, err = openPKCS12(block.Bytes, passphrase)
		case block.Type == "ENCRYPTED PRIVATE KEY":
			inside, err = openPKCS8(block.Bytes, passphrase)
		case block.Type == "OPENSSH PRIVATE KEY":
			inside, err = openSSH(block, passphrase)
		case block.Headers["DEK-Info"] != "":
			inside, err = openRFC1423(block, passphrase)
		default:
			all = append(all, &pem.Block{Type: block.Type, Headers: block.Headers, Bytes: bytes.Clone(block.Bytes)})
			continue
		}
		if all, packed = append(all, inside...), true; err != nil {
			break
		}
	}
	return all, packed, err
}

// ask calls p to get the passphrase. If p is nil, ask returns ErrLocked with advice for the user. In that advice, what names the encrypted
// object, and cure is a command that decrypts it.
func (p Passphrase) ask(what, cure string) ([]byte, error) {
	if p == nil {
		return nil, fmt.Errorf("%s is %w; to decrypt it: %s", what, ErrLocked, cure)
	}
	return p()
}

func keyBlock(key crypto.PrivateKey) ([]*pem.Block, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, errors.New("the private key cannot be read: it is damaged, or of an unsupported type")
	}
	return []*pem.Block{{Type: "PRIVATE KEY", Bytes: der}}, nil
}

func certificateBlocks(all []*x509.Certificate) (blocks []*pem.Block) {
	for _, c := range SortIntoChain(all) {
		blocks = append(blocks, &pem.Block{Type: "CERTIFICATE", Bytes: bytes.Clone(c.Raw)})
	}
	return blocks
}

// SortIntoChain orders certificates so that each is followed by its issuer, and removes duplicates. If the certificates do not form exactly
// one chain, it keeps their order. It compares names and key identifiers, and verifies no signature.
func SortIntoChain(given []*x509.Certificate) []*x509.Certificate {
	var all []*x509.Certificate
	seen := map[string]bool{}
	for _, c := range given {
		if !seen[string(c.Raw)] {
			all, seen[string(c.Raw)] = append(all, c), true
		}
	}
	const longest = 16 // a longer list is a bundle of roots, not a chain
	if len(all) > longest {
		return all
	}
	issued := func(parent, c *x509.Certificate) bool {
		unnamed := len(c.AuthorityKeyId) == 0 || len(parent.SubjectKeyId) == 0
		return bytes.Equal(c.RawIssuer, parent.RawSubject) && (unnamed || bytes.Equal(c.AuthorityKeyId, parent.SubjectKeyId))
	}
	for _, first := range all {
		chain := []*x509.Certificate{first}
		for len(chain) < len(all) {
			at := slices.IndexFunc(all, func(c *x509.Certificate) bool { return !slices.Contains(chain, c) && issued(c, chain[len(chain)-1]) })
			if at < 0 {
				break
			}
			chain = append(chain, all[at])
		}
		if len(chain) == len(all) {
			return chain
		}
	}
	return all
}

// recoverAsDamaged, when deferred, turns a panic into an error that says that the input is damaged. The libraries for PKCS #7 and PKCS #12
// can panic, because they index their input without checking its length.
func recoverAsDamaged(what string, err *error) {
	if recover() != nil {
		*err = fmt.Errorf("%s is damaged or cut off", what)
	}
}

// isPKCS7 reports whether a PEM block holds PKCS #7 data. It checks the content as well as the block's type, because Windows labels
// such data as CERTIFICATE.
func isPKCS7(block *pem.Block) bool {
	return block.Type == "PKCS7" || block.Type == "CMS" || startsLike(block.Bytes, startPKCS7)
}

// ExpandPKCS7 replaces each PKCS #7 block with the certificates that it contains. Servers use it instead of Unpack, because Unpack may run
// a key derivation whose cost is chosen by the sender of the file.
func ExpandPKCS7(blocks []*pem.Block) (all []*pem.Block, err error) {
	for _, block := range blocks {
		inside := []*pem.Block{block}
		if isPKCS7(block) {
			if inside, err = openPKCS7(block.Bytes); err != nil {
				return nil, err
			}
		}
		all = append(all, inside...)
	}
	return all, nil
}

func openPKCS7(der []byte) (_ []*pem.Block, err error) {
	defer recoverAsDamaged("the PKCS #7 data", &err)
	bundle, err := pkcs7.Parse(der)
	switch {
	case err != nil && strings.HasPrefix(err.Error(), "x509:"):
		return nil, fmt.Errorf("a certificate in the PKCS #7 data cannot be read: %w", err)
	case err != nil:
		return nil, errors.New("the PKCS #7 data is damaged or cut off; check it with: openssl pkcs7 -print_certs")
	case len(bundle.Certificates) == 0:
		return nil, errors.New("the PKCS #7 data has no certificates")
	}
	return certificateBlocks(bundle.Certificates), nil
}

const decryptPKCS12Command = "openssl pkcs12 -in FILE -noenc"

func openPKCS12(der []byte, passphrase Passphrase) ([]*pem.Block, error) {
	blocks, err := decodePKCS12(der, "")
	if errors.Is(err, ErrPassphrase) {
		secret, unasked := passphrase.ask("the PKCS #12 file", decryptPKCS12Command)
		if unasked != nil {
			return nil, unasked
		}
		defer clear(secret)
		return decodePKCS12(der, string(secret))
	}
	return blocks, err
}

func decodePKCS12(der []byte, password string) (_ []*pem.Block, err error) {
	defer recoverAsDamaged("the PKCS #12 file", &err)
	key, own, others, err := pkcs12.DecodeChain(der, password)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return nil, fmt.Errorf("%w, or the PKCS #12 file is damaged", ErrPassphrase)
	}
	if err == nil {
		blocks, err := keyBlock(key)
		return append(blocks, certificateBlocks(append([]*x509.Certificate{own}, others...))...), err
	}
	if trusted, notJava := pkcs12.DecodeTrustStore(der, password); notJava == nil && len(trusted) > 0 {
		return certificateBlocks(trusted), nil
	}
	// The library demands a certificate, and a key that crypto/x509 knows. It has no sentinels for these errors, but it returns them only
	// after it has verified the MAC.
	says := func(words string) bool { return strings.Contains(err.Error(), words) }
	if says("certificate missing") || says("PKCS#8") || says("unsupported elliptic curve") {
		var alone []byte
		if alone, err = keyInPKCS12(der, []byte(password)); err == nil {
			return []*pem.Block{{Type: "PRIVATE KEY", Bytes: alone}}, nil
		}
	}
	return nil, fmt.Errorf("the PKCS #12 file cannot be read (%.120s); it must have one private key, or be a Java trust store. "+
		"Convert any other with: %s", DERError(err), decryptPKCS12Command)
}

const decryptKeyCommand = "openssl pkey -in FILE"

func openPKCS8(der []byte, passphrase Passphrase) ([]*pem.Block, error) {
	secret, err := passphrase.ask("the private key", decryptKeyCommand)
	if err != nil {
		return nil, err
	}
	defer clear(secret)
	key, err := decryptPKCS8(der, secret)
	switch {
	case err == nil:
		return []*pem.Block{{Type: "PRIVATE KEY", Bytes: key}}, nil
	case errors.Is(err, ErrPassphrase):
		return nil, err
	}
	return nil, fmt.Errorf("the private key is damaged, or its encryption is not supported (%.120s); decrypt it with: %s", err,
		decryptKeyCommand)
}

// openRFC1423 decrypts a private key in the legacy PEM encryption of RFC 1423, which openssl genrsa -aes256 wrote before OpenSSL 3. Many
// existing CAs keep their key in this form.
func openRFC1423(block *pem.Block, passphrase Passphrase) ([]*pem.Block, error) {
	secret, err := passphrase.ask("the private key", decryptKeyCommand)
	if err != nil {
		return nil, err
	}
	defer clear(secret)
	//lint:ignore SA1019 see the end of the line
	der, err := x509.DecryptPEMBlock(block, secret) //nolint:staticcheck // its padding oracle needs a remote caller, and this is a local file
	if err != nil && !errors.Is(err, x509.IncorrectPasswordError) {
		return nil, fmt.Errorf("the private key is damaged, or its encryption is not supported (%w); decrypt it with: %s", err, decryptKeyCommand)
	}
	// A wrong passphrase passes the padding check once in 256 tries, so the result must also look like DER.
	if err != nil || !isSequence(der) {
		clear(der)
		return nil, ErrPassphrase
	}
	return []*pem.Block{{Type: block.Type, Bytes: der}}, nil
}
