package textfile

import (
	"bytes"
	"crypto"
	"crypto/pbkdf2"
	"crypto/sha1" // SHA-1 is PBKDF2's default hash in RFC 8018, and the only hash of PKCS #12's own encryption
	_ "crypto/sha256"
	_ "crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/scrypt"
)

// This file decrypts a private key without parsing it. The libraries for PKCS #8 and PKCS #12 return only keys that crypto/x509 knows,
// which excludes secp256k1 and RSA-PSS.

// These bounds limit a key derivation to a few seconds of work. Without them, a damaged count in a key file could take days. They are far
// above the counts that real tools write.
const (
	maxIterations = 20_000_000
	maxScryptCost = 1 << 23 // N·r·p, in blocks of 128 bytes
)

const (
	oidPBES2          = "1.2.840.113549.1.5.13"
	oidPBKDF2         = "1.2.840.113549.1.5.12"
	oidScrypt         = "1.3.6.1.4.1.11591.4.11"
	oidPKCS12With3DES = "1.2.840.113549.1.12.1.3"
)

var errParameters = errors.New("its parameters are malformed or too expensive")

// privateKeyInfo is the beginning of a key in PKCS #8 (RFC 5958 §2).
type privateKeyInfo struct {
	Version   int
	Algorithm pkix.AlgorithmIdentifier
	Key       asn1.RawValue // unlike a []byte, it is no copy that would have to be wiped
}

// decryptPKCS8 returns the PKCS #8 in an EncryptedPrivateKeyInfo (RFC 5958 §3). The caller wipes the result.
func decryptPKCS8(der, password []byte) ([]byte, error) {
	var info struct {
		Scheme     pkix.AlgorithmIdentifier
		Ciphertext []byte
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return nil, DERError(err)
	}
	cipher, key, iv, err := deriveCipher(info.Scheme, password)
	if err != nil {
		return nil, err
	}
	defer clear(key)
	if len(iv) != cipher.IVSize() || len(info.Ciphertext)%cipher.IVSize() != 0 {
		return nil, errParameters
	}
	padded, err := cipher.Decrypt(key, iv, info.Ciphertext)
	if err != nil {
		return nil, err
	}
	padding, err := asn1.Unmarshal(padded, new(privateKeyInfo))
	if err != nil || len(padding) == 0 || bytes.Count(padding, []byte{byte(len(padding))}) != len(padding) {
		clear(padded)
		return nil, ErrPassphrase
	}
	return padded[:len(padded)-len(padding)], nil
}

func deriveCipher(scheme pkix.AlgorithmIdentifier, password []byte) (_ pkcs8.Cipher, key, iv []byte, err error) {
	switch scheme.Algorithm.String() {
	case oidPBES2: // RFC 8018 appendix A.4
		var p struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
		if _, err := asn1.Unmarshal(scheme.Parameters.FullBytes, &p); err != nil {
			return nil, nil, nil, errParameters
		}
		for _, cipher := range []pkcs8.Cipher{pkcs8.AES128CBC, pkcs8.AES192CBC, pkcs8.AES256CBC, pkcs8.TripleDESCBC} {
			if cipher.OID().Equal(p.Cipher.Algorithm) {
				key, err := deriveKey(p.Derivation, password, cipher.KeySize())
				return cipher, key, p.Cipher.Parameters.Bytes, err
			}
		}
		return nil, nil, nil, fmt.Errorf("the cipher %s", p.Cipher.Algorithm)
	case oidPKCS12With3DES: // RFC 7292 appendix C; Windows, OpenSSL 1 and Java 8 write it
		var p pkcs12Parameters
		if _, err := asn1.Unmarshal(scheme.Parameters.FullBytes, &p); err != nil || p.Iterations > maxIterations {
			return nil, nil, nil, errParameters
		}
		const forKey, forIV = 1, 2
		cipher := pkcs8.TripleDESCBC
		return cipher, p.derive(password, forKey, cipher.KeySize()), p.derive(password, forIV, cipher.IVSize()), nil
	}
	return nil, nil, nil, fmt.Errorf("the scheme %s", scheme.Algorithm)
}

var prfHashes = map[string]crypto.Hash{
	"": crypto.SHA1, "1.2.840.113549.2.7": crypto.SHA1, "1.2.840.113549.2.8": crypto.SHA224, "1.2.840.113549.2.9": crypto.SHA256,
	"1.2.840.113549.2.10": crypto.SHA384, "1.2.840.113549.2.11": crypto.SHA512,
}

func deriveKey(function pkix.AlgorithmIdentifier, password []byte, size int) ([]byte, error) {
	switch function.Algorithm.String() {
	case oidPBKDF2: // RFC 8018 appendix A.2
		var p struct {
			Salt       []byte
			Iterations int
			KeyLength  int                      `asn1:"optional"`
			PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
		}
		if _, err := asn1.Unmarshal(function.Parameters.FullBytes, &p); err != nil || p.Iterations > maxIterations {
			return nil, errParameters
		}
		hash, known := prfHashes[p.PRF.Algorithm.String()]
		if !known {
			return nil, fmt.Errorf("PBKDF2 with the function %s", p.PRF.Algorithm)
		}
		return pbkdf2.Key(hash.New, string(password), p.Salt, p.Iterations, size)
	case oidScrypt: // RFC 7914 §7.1
		var p struct {
			Salt    []byte
			N, R, P int
		}
		if _, err := asn1.Unmarshal(function.Parameters.FullBytes, &p); err != nil || min(p.R, p.P) < 1 || p.N > maxScryptCost/p.R/p.P {
			return nil, errParameters
		}
		return scrypt.Key(password, p.Salt, p.N, p.R, p.P, size)
	}
	return nil, fmt.Errorf("the key derivation %s", function.Algorithm)
}

type pkcs12Parameters struct {
	Salt       []byte
	Iterations int
}

// derive is the key derivation of RFC 7292 appendix B.2, with SHA-1.
func (p pkcs12Parameters) derive(password []byte, purpose byte, size int) (derived []byte) {
	const block = sha1.BlockSize
	fillBlocks := func(b []byte) []byte { return bytes.Repeat(b, block)[:(len(b)+block-1)/block*block] }
	var wide []byte
	for _, unit := range utf16.Encode([]rune(string(password) + "\x00")) {
		wide = binary.BigEndian.AppendUint16(wide, unit)
	}
	input := slices.Concat(fillBlocks([]byte{purpose}), fillBlocks(p.Salt), fillBlocks(wide))
	defer clear(input)
	for len(derived) < size {
		sum := sha1.Sum(input)
		for range p.Iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		derived = append(derived, sum[:]...)
		for part := range slices.Chunk(input[block:], block) { // each is a number, to which the repeated sum and 1 are added
			carry := 1
			for i := block - 1; i >= 0; i-- {
				carry += int(part[i]) + int(sum[i%len(sum)])
				part[i], carry = byte(carry), carry>>8
			}
		}
	}
	return derived[:size]
}

// keyInPKCS12 returns the PKCS #8 of the only private key in a PKCS #12 file (RFC 7292 §4), whose MAC the caller has verified. It skips
// encrypted contents, in which tools put only certificates. The caller wipes the result.
func keyInPKCS12(der, password []byte) ([]byte, error) {
	const oidData, oidKeyBag, oidShroudedKeyBag = "1.2.840.113549.1.7.1", "1.2.840.113549.1.12.10.1.1", "1.2.840.113549.1.12.10.1.2"
	type typed struct { // both ContentInfo and SafeBag begin so
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue `asn1:"explicit,tag:0"`
	}
	itemsOf := func(content typed) (items []typed) { // none if it is encrypted or malformed
		var data asn1.RawValue
		if _, err := asn1.Unmarshal(content.Value.Bytes, &data); err == nil && content.Type.String() == oidData {
			_, _ = asn1.Unmarshal(data.Bytes, &items)
		}
		return items
	}
	var file struct {
		Version int
		Safe    typed
	}
	if _, err := asn1.Unmarshal(der, &file); err != nil {
		return nil, DERError(err)
	}
	var keys []typed
	for _, content := range itemsOf(file.Safe) {
		for _, bag := range itemsOf(content) {
			if id := bag.Type.String(); id == oidKeyBag || id == oidShroudedKeyBag {
				keys = append(keys, bag)
			}
		}
	}
	switch {
	case len(keys) != 1:
		return nil, fmt.Errorf("it has %d private keys", len(keys))
	case keys[0].Type.String() == oidKeyBag:
		return bytes.Clone(keys[0].Value.Bytes), nil
	}
	return decryptPKCS8(keys[0].Value.Bytes, password)
}
