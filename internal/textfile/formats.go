package textfile

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// CleanPEM returns a copy of a file in the form that the standard library reads. Certificates and private keys in DER become PEM, and so do
// the containers that Unpack opens without a passphrase. Anything else is only converted to UTF-8.
func CleanPEM(file []byte) []byte {
	if plain, err := Unpack(file, nil); err == nil { // the caller's parser reports a damaged or locked file
		file = plain
		defer clear(plain)
	}
	blocks, _ := PEM(file)
	defer wipe(blocks)
	if all, err := x509.ParseCertificates(file); err == nil {
		for _, c := range all {
			blocks = append(blocks, &pem.Block{Type: "CERTIFICATE", Bytes: bytes.Clone(c.Raw)})
		}
	} else if _, label := parsePrivate(file); label != "" {
		return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: file})
	}
	if len(blocks) == 0 {
		return Unmarked(file)
	}
	return encode(blocks)
}

// parsePrivate returns a private key in DER with its PEM label, or nil and "" for other data.
func parsePrivate(der []byte) (key crypto.PrivateKey, label string) {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, "PRIVATE KEY"
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, "EC PRIVATE KEY"
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, "RSA PRIVATE KEY"
	}
	return nil, ""
}

// PrivateKey returns the first signing key in a file: PKCS #8, SEC 1 or PKCS #1, in PEM or DER, or in a container without a passphrase.
func PrivateKey(file []byte) (crypto.Signer, error) {
	plain, err := Unpack(file, nil)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	text := CleanPEM(plain)
	defer clear(text)
	blocks, err := PEM(text)
	if err != nil {
		return nil, fmt.Errorf("the private key: %w", err)
	}
	defer wipe(blocks)
	for _, block := range blocks {
		key, _ := parsePrivate(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
	}
	if Format(text) == privateFormat {
		return nil, errors.New("the private key is damaged, is restricted to RSA-PSS, " +
			"or is not RSA, Ed25519 or ECDSA on a named NIST curve")
	}
	return nil, Missing("usable private key", text, "; RSA, ECDSA and Ed25519 keys are read, in PEM or DER")
}

const privateFormat = "a private key"

// formats are matched in order against the start of a file in hexadecimal (der), or against its text.
var formats = []struct {
	der     bool
	pattern *lazyregexp.Regexp
	name    string
}{
	{true, startPKCS12, "a PKCS #12 bundle"},
	{true, startPKCS7, "certificates in PKCS #7"},
	{true, startEncrypted, "an encrypted private key"},
	{true, lazyregexp.New(`^(feedfeed|cececece)0000000[12]`), "a Java keystore; convert it with: keytool -importkeystore"},
	{false, lazyregexp.New(`BEGIN ENCRYPTED PRIVATE|Proc-Type: 4,ENC`), "an encrypted private key"},
	{false, lazyregexp.New(`BEGIN OPENSSH PRIVATE`), "an OpenSSH private key"},
	{false, lazyregexp.New(`^PuTTY-User-Key-File`), "a PuTTY key; convert it with: puttygen FILE -O private-openssh -o OUT"},
	{false, lazyregexp.New(`(?m)^(ssh-|ecdsa-sha2-)\S+ AAAA`), "an OpenSSH public key"},
	{false, lazyregexp.New(`BEGIN SSH2 PUBLIC`), "an SSH public key in the format of RFC 4716"},
	{false, lazyregexp.New(`BEGIN PKCS7`), "certificates in PKCS #7"},
	{false, lazyregexp.New(`BEGIN PGP `), "OpenPGP data"},
	{false, lazyregexp.New(`BEGIN X509 CRL`), "a certificate revocation list"},
	{false, lazyregexp.New(`"kty"\s*:`), "a JSON Web Key"},
	{false, lazyregexp.New(`BEGIN (RSA |EC )?PRIVATE KEY`), privateFormat},
	{false, lazyregexp.New(`BEGIN (RSA )?PUBLIC KEY`), "a public key"},
	{false, lazyregexp.New(`BEGIN (NEW )?CERTIFICATE REQUEST`), "a certificate request"},
	{false, lazyregexp.New(`BEGIN CERTIFICATE-`), "a certificate"},
}

// Format names what a file holds, with the conversion to PEM if there is one. It returns "" for an unknown format,
// and never quotes the file.
func Format(file []byte) string {
	head, text := hex.AppendEncode(nil, file[:min(len(file), 32)]), Unmarked(file)
	defer clear(head)
	defer clear(text)
	for _, f := range formats {
		if f.der && f.pattern.Match(head) || !f.der && f.pattern.Match(text) {
			return f.name
		}
	}
	if _, err := x509.ParseCertificate(file); err == nil {
		return "a certificate"
	}
	if _, err := x509.ParsePKIXPublicKey(file); err == nil {
		return "a public key"
	}
	if isRequest(file) {
		return "a certificate request"
	}
	return ""
}

// bareBase64 matches DER in base64, as web forms show it.
var bareBase64 = lazyregexp.New(`^\s*M[A-Za-z0-9+/\s]{56,}=*\s*$`)

// Missing is the error for a file that lacks what is needed. It names the file's format, or ends with otherwise if that is unknown.
func Missing(what string, file []byte, otherwise string) error {
	if format := Format(file); format != "" {
		return fmt.Errorf("there is no %s: the file holds %s", what, format)
	}
	text := Unmarked(file)
	defer clear(text)
	if bareBase64.Match(text) {
		otherwise = ": the file holds base64 without BEGIN and END lines; convert it with: openssl base64 -d -in FILE"
	}
	return errors.New("there is no " + what + otherwise)
}

// Pool returns the authorities in a file, PEM or DER. Like crypto/x509, it skips unreadable certificates if others remain.
func Pool(file []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if pool.AppendCertsFromPEM(CleanPEM(file)) {
		return pool, nil
	}
	if _, err := Certificates(file); err != nil {
		return nil, err
	}
	return nil, Missing("PEM certificate", file, "")
}

// KeyPair is tls.X509KeyPair for files as users save them, PEM or DER. Its errors name the format of a wrong file.
func KeyPair(certFile, keyFile []byte) (tls.Certificate, error) {
	cert, key := CleanPEM(certFile), CleanPEM(keyFile)
	defer clear(cert) // one file may hold both
	defer clear(key)
	pair, err := tls.X509KeyPair(cert, key)
	if err == nil {
		return pair, nil
	}
	if _, err := Certificates(certFile); err != nil {
		return pair, err
	}
	if _, err := PrivateKey(keyFile); err != nil {
		return pair, err
	}
	return pair, err
}

// minSignature is below the length of every supported signature. Binary data this long is never valid hexadecimal or base64 by chance.
const minSignature = 48

// Signature decodes a binary signature that was saved in hexadecimal or base64. It returns any other file unchanged.
func Signature(file []byte) []byte {
	text := string(WithoutSpace(Unmarked(file)))
	decoders := []func(string) ([]byte, error){hex.DecodeString, base64.RawStdEncoding.DecodeString, base64.RawURLEncoding.DecodeString}
	for _, decode := range decoders {
		if raw, err := decode(strings.TrimRight(text, "=")); err == nil && len(raw) >= minSignature {
			return raw
		}
	}
	return file
}
