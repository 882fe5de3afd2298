// Package pgpcert builds the message that the self-signature of an OpenPGP certificate covers (RFC 4880 §5.2.4). A key version
// that is not active yet may sign this message and no other. The command line and the node both use this package, so that the node
// can recognise the message.
package pgpcert

import (
	"bytes"
	"crypto/rsa"
	"crypto/sha1" // RFC 4880 §12.2 defines a key's fingerprint as a SHA-1 hash
	"encoding/binary"
	"math/big"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Scheme is the signature scheme that a request names to ask for an OpenPGP self-signature. The signature itself is RSA
// PKCS #1 v1.5 with SHA-256.
const Scheme = "openpgp-self-signature"

// MaxUserID is the length of the longest user ID in bytes, which is enough for a name and an address.
const MaxUserID = 256

// These values are defined by RFC 4880.
const (
	version4              = 4
	algorithmRSA          = 1
	hashSHA256            = 8
	positiveCertification = 0x13
	keyPrefix             = 0x99
	userIDPrefix          = 0xb4
	userIDHeader          = 5 // bytes before a user ID: userIDPrefix and a four-byte length

	critical          = 0x80
	creationTime      = 2
	issuerKeyID       = 16
	keyFlags          = 27
	issuerFingerprint = 33
	certifyAndSign    = 0x03
)

// ValidUserID reports whether a user ID is one line of text, is not empty, and has at most MaxUserID bytes.
func ValidUserID(id string) bool {
	return id != "" && len(id) <= MaxUserID && utf8.ValidString(id) && !strings.ContainsFunc(id, unicode.IsControl)
}

// Message returns the bytes that a key signs to bind a user ID to itself. The key's creation time also serves as the time of the signature,
// so the message is the same whenever it is built.
func Message(public *rsa.PublicKey, created time.Time, userID string) []byte {
	key := keyPacket(public, created)
	fingerprint := sha1.Sum(key)
	subpackets := slices.Concat(
		subpacket(critical|creationTime, encodeTime(created)),
		subpacket(issuerKeyID, fingerprint[len(fingerprint)-8:]),
		subpacket(critical|keyFlags, []byte{certifyAndSign}),
		subpacket(issuerFingerprint, []byte{version4}, fingerprint[:]),
	)
	signature := slices.Concat([]byte{version4, positiveCertification, algorithmRSA, hashSHA256}, encodeLength16(len(subpackets)), subpackets)
	return slices.Concat(
		key,
		[]byte{userIDPrefix}, encodeLength32(len(userID)), []byte(userID),
		signature,
		[]byte{version4, 0xff}, encodeLength32(len(signature)),
	)
}

// IsMessage reports whether message is exactly what Message returns for this key and some valid user ID.
func IsMessage(message []byte, public *rsa.PublicKey, created time.Time) bool {
	size := len(message) - len(Message(public, created, ""))
	if size <= 0 {
		return false
	}
	userID := string(message[len(keyPacket(public, created))+userIDHeader:][:size])
	return ValidUserID(userID) && bytes.Equal(message, Message(public, created, userID))
}

// keyPacket encodes the public key as OpenPGP does when it hashes the key for a fingerprint or a signature.
func keyPacket(public *rsa.PublicKey, created time.Time) []byte {
	body := slices.Concat([]byte{version4}, encodeTime(created), []byte{algorithmRSA}, mpi(public.N), mpi(big.NewInt(int64(public.E))))
	return slices.Concat([]byte{keyPrefix}, encodeLength16(len(body)), body)
}

func subpacket(kind byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return slices.Concat([]byte{byte(1 + len(body)), kind}, body)
}

func mpi(n *big.Int) []byte { return append(encodeLength16(n.BitLen()), n.Bytes()...) }

func encodeTime(t time.Time) []byte { return binary.BigEndian.AppendUint32(nil, uint32(t.Unix())) }

func encodeLength16(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

func encodeLength32(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
