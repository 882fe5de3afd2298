package keys

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rsa"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

const (
	signatureBlock = "PGP SIGNATURE"
	publicKeyBlock = "PGP PUBLIC KEY BLOCK"
)

// errEarly: verifiers refuse a signature that is older than its key.
var errEarly = errors.New("the signature would be older than its key")

// errNoText: gpgv would not verify this as a text in clear.
var errNoText = errors.New("the input cannot be clearsigned")

// maxLine is the longest line, in bytes, that gpg signs in clear. gpgv cuts what is a little longer, and then checks a part of the line or nothing.
const maxLine = 19995

// openPGPKey is an OpenPGP key of version 4, the newest that gpgv 2.2 reads.
//
// It makes OpenPGP keys and signatures (RFC 4880), armored unless a method says otherwise. It neither reads nor verifies any:
// gpgv does. The digest that is signed depends on the arguments alone, without a clock or salt, so an approver can compute it from
// their own copy of a file.
type openPGPKey struct {
	Public *rsa.PublicKey
	// Created is part of the fingerprint, so it must be the same each time.
	Created time.Time
	// Sign signs a SHA-256 digest by PKCS #1 v1.5. Each method calls it once, and returns its error.
	Sign func(digest []byte) ([]byte, error)
}

// Fingerprint is as gpg prints it, without blanks.
func (k openPGPKey) Fingerprint() string {
	return fmt.Sprintf("%X", packet.NewRSAPublicKey(k.Created, k.Public).Fingerprint)
}

// Export returns the public key with a user ID. It only signs, and does not expire.
func (k openPGPKey) Export(userID string) ([]byte, error) {
	return k.armored(publicKeyBlock, k.Created, func(w io.Writer, key *packet.PrivateKey, cfg *packet.Config) error {
		self := pgpSignature(packet.SigTypePositiveCert, key, cfg)
		self.FlagsValid, self.FlagCertify, self.FlagSign = true, true, true
		if err := self.SignUserId(userID, &key.PublicKey, key, cfg); err != nil {
			return err
		}
		return cmp.Or(key.PublicKey.Serialize(w), (&packet.UserId{Id: userID}).Serialize(w), self.Serialize(w))
	})
}

// Detached returns a signature of a message of any size.
func (k openPGPKey) Detached(message io.Reader, at time.Time) ([]byte, error) {
	return k.armored(signatureBlock, at, func(w io.Writer, key *packet.PrivateKey, cfg *packet.Config) error {
		s, hash := pgpSignature(packet.SigTypeBinary, key, cfg), cfg.Hash().New()
		if _, err := io.Copy(hash, message); err != nil {
			return err
		}
		if err := s.Sign(hash, key, cfg); err != nil {
			return err
		}
		return s.Serialize(w)
	})
}

// Binary is Detached without the armor, which rpmsign does not read.
func (k openPGPKey) Binary(message io.Reader, at time.Time) ([]byte, error) {
	armored, err := k.Detached(message, at)
	if err != nil {
		return nil, err
	}
	block, err := armor.Decode(bytes.NewReader(armored))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(block.Body)
}

// Clear returns a text with its signature below it.
func (k openPGPKey) Clear(text []byte, at time.Time) ([]byte, error) {
	if err := checkText(text); err != nil {
		return nil, err
	}
	var head []byte
	// The library leaves the armor's checksum out, and gpgv 2.2 then misses the end of a signature that needs no padding. So that part is armored anew.
	tail, err := k.armored(signatureBlock, at, func(w io.Writer, key *packet.PrivateKey, cfg *packet.Config) error {
		var whole bytes.Buffer
		plain, err := clearsign.Encode(&whole, key, cfg)
		if err != nil {
			return err
		}
		_, err = plain.Write(bytes.TrimSuffix(text, []byte("\n"))) // the format has a line break of its own there
		if err := cmp.Or(err, plain.Close()); err != nil {
			return err
		}
		head = whole.Next(bytes.LastIndex(whole.Bytes(), []byte("-----BEGIN "+signatureBlock)))
		block, err := armor.Decode(&whole)
		if err == nil {
			_, err = io.Copy(w, block.Body)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return append(head, tail...), nil
}

// checkText refuses what verifiers read otherwise than it was signed. gpgv takes a NUL at the end of a line for a blank.
func checkText(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		switch number++; {
		case bytes.IndexByte(line, 0) >= 0:
			return fmt.Errorf("%w: line %d has a NUL byte", errNoText, number)
		case len(line) > maxLine:
			return fmt.Errorf("%w: line %d is longer than %d bytes", errNoText, number, maxLine)
		}
	}
	return nil
}

func pgpSignature(of packet.SignatureType, key *packet.PrivateKey, cfg *packet.Config) *packet.Signature {
	return &packet.Signature{Version: key.Version, SigType: of, PubKeyAlgo: key.PubKeyAlgo, Hash: cfg.Hash(), CreationTime: cfg.Now(), IssuerKeyId: &key.KeyId}
}

// armored returns the packets that write makes with the key.
func (k openPGPKey) armored(block string, at time.Time, write func(io.Writer, *packet.PrivateKey, *packet.Config) error) ([]byte, error) {
	if at.Unix() < k.Created.Unix() {
		return nil, fmt.Errorf("%w, which was made at %d", errEarly, k.Created.Unix())
	}
	var out bytes.Buffer
	w, err := armor.Encode(&out, block, nil)
	if err != nil {
		return nil, err
	}
	s := &pgpSigner{key: k}
	err = write(w, &packet.PrivateKey{PublicKey: *packet.NewRSAPublicKey(k.Created, k.Public), PrivateKey: s},
		&packet.Config{DefaultHash: crypto.SHA256, Time: func() time.Time { return at }, NonDeterministicSignaturesViaNotation: new(false)})
	if err := cmp.Or(s.err, err, w.Close()); err != nil {
		return nil, err
	}
	return append(out.Bytes(), '\n'), nil
}

// pgpSigner keeps its error, because the library drops that of an RSA key.
type pgpSigner struct {
	key openPGPKey
	err error
}

// Public implements crypto.Signer.
func (s *pgpSigner) Public() crypto.PublicKey { return s.key.Public }

// Sign implements crypto.Signer.
func (s *pgpSigner) Sign(_ io.Reader, digest []byte, _ crypto.SignerOpts) (signature []byte, _ error) {
	if signature, s.err = s.key.Sign(digest); s.err == nil && rsa.VerifyPKCS1v15(s.key.Public, crypto.SHA256, digest, signature) != nil {
		s.err = errors.New("the signature does not match the public key")
	}
	return signature, s.err
}
