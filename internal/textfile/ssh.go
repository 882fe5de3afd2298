package textfile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/ssh"
)

var errKeyMismatch = errors.New("the public key in the file does not match the private key")

// openSSH converts a private key in OpenSSH's format, as ssh-keygen writes it, into an unencrypted PKCS #8 block.
func openSSH(block *pem.Block, passphrase Passphrase) ([]*pem.Block, error) {
	text := pem.EncodeToMemory(block)
	defer clear(text)
	key, err := ssh.ParseRawPrivateKey(text)
	if errors.As(err, new(*ssh.PassphraseMissingError)) {
		secret, unasked := passphrase.ask("the private key", "ssh-keygen -p -N '' -f COPY")
		if unasked != nil {
			return nil, unasked
		}
		defer clear(secret)
		if key, err = ssh.ParseRawPrivateKeyWithPassphrase(text, secret); errors.Is(err, x509.IncorrectPasswordError) {
			return nil, ErrPassphrase
		}
	}
	if err != nil { // err is dropped because it may quote the key file
		return nil, errors.New("the OpenSSH private key cannot be read: it is damaged, belongs to a security key, or has a cipher other " +
			"than aes256-ctr and aes256-cbc; check it with: ssh-keygen -y -f FILE")
	}
	if ed, is := key.(*ed25519.PrivateKey); is {
		if key = *ed; !ed.Equal(ed25519.NewKeyFromSeed(ed.Seed())) {
			return nil, errKeyMismatch
		}
	}
	var outside struct {
		Cipher, KDF, Options string
		Keys                 uint32
		Public               []byte
		Rest                 []byte `ssh:"rest"`
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil || ssh.Unmarshal(bytes.TrimPrefix(block.Bytes, []byte("openssh-key-v1\x00")), &outside) != nil ||
		!bytes.Equal(signer.PublicKey().Marshal(), outside.Public) {
		return nil, errKeyMismatch
	}
	return keyBlock(key)
}

const beginSSH2, endSSH2 = "---- BEGIN SSH2 PUBLIC KEY ----", "---- END SSH2 PUBLIC KEY ----"

// OpenSSHLine converts an SSH public key from the format of RFC 4716 into a line of authorized_keys. PuTTY and commercial servers write
// that format. For any other file, OpenSSHLine returns the result of Unmarked.
func OpenSSHLine(file []byte) ([]byte, error) {
	text := Unmarked(file)
	// A key that was copied from a web page may have non-breaking spaces in place of its spaces.
	before, rest, found := strings.Cut(strings.ReplaceAll(string(text), "\u00a0", " "), beginSSH2)
	if !found {
		return text, nil
	}
	inside, after, ended := strings.Cut(rest, endSSH2)
	if !ended {
		return nil, errors.New("the SSH public key (RFC 4716) is cut off; copy it again, with its BEGIN and END lines")
	}
	if outside := before + after; strings.Contains(outside, "BEGIN ") || strings.Contains(outside, " AAAA") {
		return nil, errors.New("the file must contain one key and nothing else")
	}
	var body strings.Builder
	// Header lines are skipped. A header contains a colon, and continues on the next line if it ends with a backslash (RFC 4716 §3.3).
	continued := false
	for _, line := range strings.FieldsFunc(inside, func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = strings.TrimSpace(line)
		if continued || strings.Contains(line, ":") {
			continued = strings.HasSuffix(line, `\`)
			continue
		}
		body.WriteString(line)
	}
	wire, err := base64.StdEncoding.DecodeString(body.String())
	if err != nil {
		return nil, errors.New("the SSH public key (RFC 4716) is damaged: it is not valid base64")
	}
	key, err := ssh.ParsePublicKey(wire)
	if err != nil {
		return nil, fmt.Errorf("the SSH public key (RFC 4716) cannot be read: %.120q", err)
	}
	return ssh.MarshalAuthorizedKey(key), nil
}
