// Package pgpcert builds the message that the self-signature of an OpenPGP certificate covers (RFC 4880 §5.2.4). A node and the
// command line both use it, so that the node can recognise the only message that a pre-active key version may sign.
package pgpcert

import (
	"bytes"
	"crypto/rsa"
	"crypto/sha1" // RFC 4880 §12.2 defines a fingerprint with it
	"encoding/binary"
	"math/big"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Scheme is the scheme of a request to sign such a message. The signature is RSA PKCS #1 v1.5 with SHA-256.
const Scheme = "openpgp-self-signature"

// MaxUserID is the length of the longest user ID in bytes, which is enough for a name and an address.
const MaxUserID = 256

// Values of RFC 4880.
const (
	version4              = 4
	algorithmRSA          = 1
	hashSHA256            = 8
	positiveCertification = 0x13
	keyPrefix             = 0x99
	userIDPrefix          = 0xb4
	userIDHeader          = 5 // the prefix and a length of four bytes

	critical          = 0x80
	creationTime      = 2
	issuerKeyID       = 16
	keyFlags          = 27
	issuerFingerprint = 33
	certifyAndSign    = 0x03
)

// ValidUserID reports whether a user ID is one line of text within the limit.
func ValidUserID(id string) bool {
	return id != "" && len(id) <= MaxUserID && utf8.ValidString(id) && !strings.ContainsFunc(id, unicode.IsControl)
}

// Message returns what a key signs to bind a user ID to itself. The signature has the key's creation time, so it never changes.
func Message(public *rsa.PublicKey, created time.Time, userID string) []byte {
	key := keyPacket(public, created)
	fingerprint := sha1.Sum(key)
	subpackets := slices.Concat(
		subpacket(critical|creationTime, seconds(created)),
		subpacket(issuerKeyID, fingerprint[len(fingerprint)-8:]),
		subpacket(critical|keyFlags, []byte{certifyAndSign}),
		subpacket(issuerFingerprint, []byte{version4}, fingerprint[:]),
	)
	signature := slices.Concat([]byte{version4, positiveCertification, algorithmRSA, hashSHA256}, length16(len(subpackets)), subpackets)
	return slices.Concat(
		key,
		[]byte{userIDPrefix}, length32(len(userID)), []byte(userID),
		signature,
		[]byte{version4, 0xff}, length32(len(signature)),
	)
}

// IsMessage reports whether the bytes are exactly the key's Message for some valid user ID.
func IsMessage(message []byte, public *rsa.PublicKey, created time.Time) bool {
	size := len(message) - len(Message(public, created, ""))
	if size <= 0 {
		return false
	}
	userID := string(message[len(keyPacket(public, created))+userIDHeader:][:size])
	return ValidUserID(userID) && bytes.Equal(message, Message(public, created, userID))
}

// keyPacket returns the public key in the form in which it is hashed.
func keyPacket(public *rsa.PublicKey, created time.Time) []byte {
	body := slices.Concat([]byte{version4}, seconds(created), []byte{algorithmRSA}, mpi(public.N), mpi(big.NewInt(int64(public.E))))
	return slices.Concat([]byte{keyPrefix}, length16(len(body)), body)
}

func subpacket(kind byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return slices.Concat([]byte{byte(1 + len(body)), kind}, body)
}

func mpi(n *big.Int) []byte { return append(length16(n.BitLen()), n.Bytes()...) }

func seconds(t time.Time) []byte { return binary.BigEndian.AppendUint32(nil, uint32(t.Unix())) }

func length16(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

func length32(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
