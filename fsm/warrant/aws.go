package warrant

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"strings"
)

// An AWS credential is a token whose id and secret are written as Amazon's external key stores demand: an access key id of 20 to 30
// characters from A-Z and 2-7, and a secret access key of 43 to 64 characters from the alphabet of base64.
const (
	accessKeyPrefix            = "CV"
	accessKeyLength            = len(accessKeyPrefix) + 26
	minAWSSecret, maxAWSSecret = 43, 64
)

var unpadded = base32.StdEncoding.WithPadding(base32.NoPadding)

// AccessKeyID returns the access key id of the AWS credential that has a token's id.
func AccessKeyID(tokenID string) string {
	id, _ := hex.DecodeString(tokenID) // ids are hex
	return accessKeyPrefix + unpadded.EncodeToString(id)
}

// ParseAccessKeyID is the inverse of AccessKeyID.
func ParseAccessKeyID(text string) (tokenID string, ok bool) {
	if len(text) != accessKeyLength {
		return "", false
	}
	id, err := unpadded.DecodeString(text[len(accessKeyPrefix):])
	if tokenID = hex.EncodeToString(id); err != nil || !IsTokenID(tokenID) || AccessKeyID(tokenID) != text { // one spelling only
		return "", false
	}
	return tokenID, true
}

// NewAWSSecret makes a secret access key of 256 random bits.
func NewAWSSecret() string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	return unpadded.EncodeToString(random[:])
}

// IsAWSSecret reports whether a text has the form of a secret access key.
func IsAWSSecret(text string) bool {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/="
	return len(text) >= minAWSSecret && len(text) <= maxAWSSecret && strings.Trim(text, alphabet) == ""
}

// HashAWSSecret returns what the warrant of an AWS credential has as its Key.
func HashAWSSecret(secret string) [32]byte {
	return sha256.Sum256(message("conclave/v1/aws-secret", secret))
}
