package textfile

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
)

// MaxPEM is the size limit of a credential or a bundle of certificates. The bundle of all public authorities is about 250 KiB.
const MaxPEM = 4 << 20

// MaxPassphrase is the size limit of a file with a passphrase.
const MaxPassphrase = 4 << 10

// ErrTooLarge is returned for a file above its size limit.
var ErrTooLarge = errors.New("too large")

// Opener opens a file for reading, as os.Open does. Its methods are the functions of the same names, for a caller who restricts which
// files are opened.
type Opener func(path string) (*os.File, error)

// Read returns the bytes of a file or pipe. It refuses more than limit bytes without reading the rest.
func Read(path string, limit int) ([]byte, error) { return Opener(os.Open).Read(path, limit) }

// Read is the function Read with this opener.
func (open Opener) Read(path string, limit int) ([]byte, error) {
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var file bytes.Buffer
	if info, err := f.Stat(); err == nil { // a buffer that grows would leave copies of a secret behind
		file.Grow(int(min(info.Size(), int64(limit))) + 1 + bytes.MinRead)
	}
	if _, err = file.ReadFrom(io.LimitReader(f, int64(limit)+1)); err == nil && file.Len() > limit {
		err = fmt.Errorf("%s is %w: at most %d bytes are read", path, ErrTooLarge, limit)
	}
	if err != nil {
		clear(file.Bytes())
		return nil, err
	}
	return file.Bytes(), nil
}

// ReadKeyPair reads a certificate and its private key, as KeyPair does. Both paths may name one PKCS #12 file. passphrasePath names a file
// with the passphrase, and is empty if there is none.
func ReadKeyPair(certPath, keyPath, passphrasePath string) (tls.Certificate, error) {
	return Opener(os.Open).ReadKeyPair(certPath, keyPath, passphrasePath)
}

// ReadKeyPair is the function ReadKeyPair with this opener.
func (open Opener) ReadKeyPair(certPath, keyPath, passphrasePath string) (tls.Certificate, error) {
	var passphrase Passphrase
	if passphrasePath != "" {
		file, err := open.Read(passphrasePath, MaxPassphrase)
		if err != nil {
			return tls.Certificate{}, fmt.Errorf("the passphrase: %w", err)
		}
		secret := Secret(file)
		defer clear(secret)
		passphrase = func() ([]byte, error) { return bytes.Clone(secret), nil }
	}
	cert, err := open.readUnpacked(certPath, passphrase)
	if err != nil {
		return tls.Certificate{}, err
	}
	defer clear(cert)
	key, err := open.readUnpacked(keyPath, passphrase)
	if err != nil {
		return tls.Certificate{}, err
	}
	defer clear(key)
	return KeyPair(cert, key)
}

func (open Opener) readUnpacked(path string, passphrase Passphrase) ([]byte, error) {
	file, err := open.Read(path, MaxPEM)
	if err != nil {
		return nil, err
	}
	defer clear(file)
	plain, err := Unpack(file, passphrase)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return plain, nil
}

// ReadPEM reads a file of certificates or keys of at most MaxPEM bytes, and returns it as CleanPEM does.
func ReadPEM(path string) ([]byte, error) { return Opener(os.Open).ReadPEM(path) }

// ReadPEM is the function ReadPEM with this opener.
func (open Opener) ReadPEM(path string) ([]byte, error) {
	file, err := open.Read(path, MaxPEM)
	if err != nil {
		return nil, err
	}
	defer clear(file)
	return CleanPEM(file), nil
}
