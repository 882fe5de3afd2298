package warrant

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"time"
)

// Terms limit an API token. Its issuer signs them, and they never change.
type Terms struct {
	TTL       time.Duration `cbor:"1,keyasint,omitempty"` // how long it lasts after it was made or renewed
	Networks  []string      `cbor:"2,keyasint,omitempty"` // in CIDR notation, from which it is accepted; none: from anywhere
	Keys      []string      `cbor:"3,keyasint,omitempty"` // names of the only keys of the vault that it reaches; none: all that its holder may use
	ClientKey [32]byte      `cbor:"4,keyasint,omitzero"`  // SHA-256 of the SubjectPublicKeyInfo that the TLS handshake must prove (as in RFC 8705); zero: none
	// AWS makes it an AWS credential: its secret signs requests (SigV4), and is not accepted as a token.
	AWS bool `cbor:"90,keyasint,omitempty" level:"2"`
}

// fields are what the terms add to a warrant's message. Each list follows its length.
func (t *Terms) fields() []string {
	if t == nil {
		return nil
	}
	all := []string{"token", strconv.FormatInt(int64(t.TTL), 10), hex.EncodeToString(t.ClientKey[:])}
	for _, list := range [][]string{t.Networks, t.Keys} {
		all = append(append(all, strconv.Itoa(len(list))), list...)
	}
	if t.AWS {
		all = append(all, "aws")
	}
	return all
}

// An API token is written cvt_ID_SECRET, or cvb_ID_SECRET if it is bound to a client's key. ID is the warrant's serial number and no secret. SECRET is 256 random bits, the seed
// of an Ed25519 key, and the cluster records the SHA-256 of that key's SubjectPublicKeyInfo. So a holder may send the secret, or prove the key in the TLS handshake and send only the id.
const (
	tokenPrefix  = "cvt_"
	boundPrefix  = "cvb_"
	idDigits     = 32
	secretDigits = 2 * ed25519.SeedSize
)

// ErrToken does not quote the text, which may be a secret with a typing error.
var ErrToken = errors.New("this is not an API token: those begin with cvt_ or cvb_ and have 101 characters")

// NewSecret makes the secret of a token. The cluster gets only its hash, as Warrant.Key.
func NewSecret() (secret string, hash [32]byte) {
	var random [ed25519.SeedSize]byte
	_, _ = rand.Read(random[:]) // never fails
	secret = hex.EncodeToString(random[:])
	return secret, hashOf(secret)
}

// keyOf takes a secret whose form was checked.
func keyOf(secret string) ed25519.PrivateKey {
	seed, _ := hex.DecodeString(secret)
	return ed25519.NewKeyFromSeed(seed)
}

// hashOf needs no salt and no slow function: nobody guesses 256 random bits.
func hashOf(secret string) [32]byte {
	return sha256.Sum256(append([]byte(ed25519Prefix), keyOf(secret).Public().(ed25519.PublicKey)...))
}

// FormatToken writes a token as its holder keeps it.
func FormatToken(id, secret string, bound bool) string {
	if bound {
		return boundPrefix + id + "_" + secret
	}
	return tokenPrefix + id + "_" + secret
}

// LooksLikeToken reports whether a text begins as a token does, up to its secret.
func LooksLikeToken(text string) bool {
	const id = len(tokenPrefix)
	return len(text) > id+idDigits && (text[:id] == tokenPrefix || text[:id] == boundPrefix) && IsTokenID(text[id:id+idDigits]) && text[id+idDigits] == '_'
}

// ParseToken returns a token's id and the hash of its secret, or ErrToken.
func ParseToken(text string) (id string, hash [32]byte, err error) {
	if LooksLikeToken(text) {
		if id, secret, _ := strings.Cut(text[len(tokenPrefix):], "_"); isHex(secret, secretDigits) {
			return id, hashOf(secret), nil
		}
	}
	return "", hash, ErrToken
}

// TokenKey returns the key by which a handshake proves a token. It is nil for what is no token, and for a bound one, whose handshake proves the client's own key.
func TokenKey(text string) (id string, key ed25519.PrivateKey) {
	id, _, err := ParseToken(text)
	if err != nil || strings.HasPrefix(text, boundPrefix) {
		return id, nil
	}
	return id, keyOf(text[len(text)-secretDigits:])
}

// IsTokenID reports whether a text has the form of a token's id.
func IsTokenID(text string) bool { return isHex(text, idDigits) }

func isHex(text string, digits int) bool {
	return len(text) == digits && strings.Trim(text, "0123456789abcdef") == ""
}
