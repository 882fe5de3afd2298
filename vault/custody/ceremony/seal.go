package ceremony

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hpke"
	"crypto/mlkem"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
)

// Purpose says what is sealed to a node, so that a value of one kind never opens as another.
type Purpose string

const (
	PurposeShare      Purpose = "share"       // a custodian's share, for an unseal or for new shares
	PurposeEntropy    Purpose = "entropy"     // a custodian's contribution, for a genesis
	PurposeGossipKey  Purpose = "gossip-key"  // from node to node
	PurposeAuthority  Purpose = "authority"   // the key of the founder's passing authority, for itself
	PurposeRestart    Purpose = "restart"     // a node's master, for itself
	PurposeRestartKey Purpose = "restart-key" // from node to node
)

// Info is the context that a sealed value is bound to: it opens only under the same Info. Share and entropy need every field;
// what nodes keep or give each other has neither Ceremony nor Custodian.
type Info struct {
	ClusterID string
	Ceremony  fsm.CeremonyID
	Node      fsm.NodeID
	Custodian fsm.CustodianName
	Purpose   Purpose
	// SealMode is the seal setting that the node has shown to the custodian who gives it a share; empty if it has shown none.
	SealMode string
}

func (i Info) complete() bool {
	ceremony := i.Ceremony != "" && i.Custodian != ""
	switch i.Purpose {
	case PurposeShare, PurposeEntropy:
		return i.ClusterID != "" && i.Node != "" && ceremony
	case PurposeGossipKey, PurposeAuthority, PurposeRestart, PurposeRestartKey:
		return i.ClusterID != "" && i.Node != "" && i.Ceremony == "" && i.Custodian == ""
	default:
		return false
	}
}

func (i Info) frame() frame {
	f := newFrame("conclave/v1/ceremony/hpke").text(string(i.Purpose)).text(i.ClusterID).text(string(i.Ceremony)).
		text(string(i.Node)).text(string(i.Custodian))
	if i.SealMode != "" { // releases up to 0.3 have no such field
		f = f.text(i.SealMode)
	}
	return f
}

// SealModeMessage is what a node signs with its identity key to state its seal setting; nonce is the custodian's.
func SealModeMessage(clusterID string, nonce []byte, node fsm.NodeID, mode string) []byte {
	return newFrame("conclave/v1/ceremony/seal-mode").text(clusterID).bytes(nonce).text(string(node)).text(mode)
}

const (
	// maxSealedPlaintextBytes is far above the largest value (a private key), and keeps a hostile bundle small.
	maxSealedPlaintextBytes = 16 << 10
	exchangeKeySize         = 65 // uncompressed P-256 point; also HPKE's encapsulated key
	aeadTagSize             = 16
	sealedOverhead          = exchangeKeySize + aeadTagSize
	hybridKeySize           = mlkem.EncapsulationKeySize768 + exchangeKeySize
	hybridOverhead          = mlkem.CiphertextSize768 + sealedOverhead
)

// The suite is what a token-held P-256 key can take part in (an HSM has no X25519 agreement that all vendors offer), with
// FIPS-approved parts only: DHKEM(P-256, HKDF-SHA256), HKDF-SHA256, AES-256-GCM (RFC 9180).
func suite() (hpke.KEM, hpke.KDF, hpke.AEAD) {
	return hpke.DHKEM(ecdh.P256()), hpke.HKDFSHA256(), hpke.AES256GCM()
}

// SealToNode encrypts plaintext to a node's exchange key (65 bytes, an uncompressed P-256 point) or to its hybrid key (see
// NodeKey), bound to info. It does not say who sealed: a bundle's signature does that.
func SealToNode(exchangeKey []byte, info Info, plaintext []byte) ([]byte, error) {
	if !info.complete() {
		return nil, fmt.Errorf("%w: the context is incomplete", ErrSeal)
	}
	if len(plaintext) == 0 || len(plaintext) > maxSealedPlaintextBytes {
		return nil, fmt.Errorf("%w: %d bytes, 1 to %d can be sealed", ErrSeal, len(plaintext), maxSealedPlaintextBytes)
	}
	kem, kdf, aead := suite()
	if len(exchangeKey) == hybridKeySize {
		kem = hpke.MLKEM768P256()
	} else if len(exchangeKey) != exchangeKeySize {
		return nil, fmt.Errorf("%w: an exchange key of %d bytes", ErrSeal, len(exchangeKey))
	}
	key, err := kem.NewPublicKey(exchangeKey)
	if err != nil {
		return nil, fmt.Errorf("%w: the exchange key of node %s: %w", ErrSeal, info.Node, err)
	}
	sealed, err := hpke.Seal(key, kdf, aead, info.frame(), plaintext)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return sealed, nil
}

// OpenAtNode decrypts what SealToNode sealed under the same info. ErrOpen for every failure. The caller wipes the result.
func OpenAtNode(key ecdh.KeyExchanger, info Info, sealed []byte) ([]byte, error) {
	if !info.complete() || len(sealed) <= sealedOverhead || len(sealed) > maxSealedPlaintextBytes+hybridOverhead {
		return nil, ErrOpen
	}
	private, err := hpke.NewDHKEMPrivateKey(key)
	if hybrid, is := key.(hybridExchange); is {
		private, err = hpke.NewHybridPrivateKey(hybrid.mlkem, hybrid.KeyExchanger)
	}
	if err != nil || key.Curve() != ecdh.P256() {
		return nil, ErrOpen
	}
	_, kdf, aead := suite()
	plaintext, err := hpke.Open(private, kdf, aead, info.frame(), sealed)
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}

// maxSealedShareBytes bounds what a custodian's program accepts as its share: an age file with one X25519 stanza around the
// framed share takes about 500 bytes, and with a hybrid stanza about 1900.
const maxSealedShareBytes = 4 << 10

// shareLabel is the text in front of a share at rest. age authenticates its content but has no associated data, so the context
// lies inside: a share of one cluster, ceremony or custodian cannot be passed off as another's.
func shareLabel(info Info) frame {
	return newFrame("conclave/v1/ceremony/share-at-rest").text(info.ClusterID).text(string(info.Ceremony)).text(string(info.Custodian))
}

// SealShareToCustodian encrypts a share to a custodian's age recipient (age1… or age1pq…). Of info it binds ClusterID, Ceremony and
// Custodian, which must not be empty; Node and Purpose do not matter. Any program that speaks age opens the result.
func SealShareToCustodian(recipient string, share Share, info Info) ([]byte, error) {
	if info.ClusterID == "" || info.Ceremony == "" || info.Custodian == "" || share.value == nil {
		return nil, fmt.Errorf("%w: the context is incomplete", ErrSeal)
	}
	to, err := parseRecipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("%w: the recipient of custodian %s: %w", ErrSeal, info.Custodian, err)
	}
	plaintext := append(shareLabel(info), share.Encode()...)
	defer clear(plaintext)
	sealed, err := encrypt(plaintext, to)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return sealed, nil
}

func parseRecipient(recipient string) (age.Recipient, error) {
	if strings.HasPrefix(recipient, "age1pq1") { // Bech32 has no 1 after its separator, so no X25519 recipient begins so
		return age.ParseHybridRecipient(recipient)
	}
	//lint:ignore SA1019 shares of a classical master key are encrypted to this key; the others use HybridRecipient
	return age.ParseX25519Recipient(recipient)
}

// SealedPostQuantum reports whether a share at rest is under hybrid encryption and nothing else. age does not mix that with other kinds.
func SealedPostQuantum(sealed []byte) bool {
	return bytes.HasPrefix(sealed, []byte("age-encryption.org/v1\n-> mlkem768x25519 "))
}

func encrypt(plaintext []byte, to age.Recipient) ([]byte, error) {
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(plaintext); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// openShare is the reverse, with the custodian's private key. ErrOpen for every failure.
func openShare(key age.Identity, sealed []byte, info Info) (Share, error) {
	if len(sealed) > maxSealedShareBytes {
		return Share{}, ErrOpen
	}
	r, err := age.Decrypt(bytes.NewReader(sealed), key)
	if err != nil {
		return Share{}, ErrOpen
	}
	plaintext, err := io.ReadAll(io.LimitReader(r, maxSealedShareBytes))
	defer clear(plaintext)
	if err != nil {
		return Share{}, ErrOpen
	}
	encoded, ok := bytes.CutPrefix(plaintext, shareLabel(info))
	if !ok {
		return Share{}, ErrOpen
	}
	share, err := DecodeShare(encoded)
	if err != nil {
		return Share{}, ErrOpen
	}
	return share, nil
}

// NodeShare is one custodian's share, sealed to one node.
type NodeShare struct {
	Node   fsm.NodeID
	Sealed []byte
}

// BundleMessage is what a custodian signs when it hands over its share for every node: the relaying node can then neither add,
// drop, swap nor keep a part for another ceremony without being seen by the nodes that get theirs. The order counts.
func BundleMessage(c fsm.CeremonyID, who fsm.CustodianName, shares []NodeShare) []byte {
	f := newFrame("conclave/v1/ceremony/bundle").text(string(c)).text(string(who)).number(len(shares))
	for _, s := range shares {
		f = f.text(string(s.Node)).bytes(s.Sealed)
	}
	return f
}

// VerifyBundle checks a bundle's signature with the custodian's signing key of the roster. ErrSignature.
func VerifyBundle(signingKey []byte, c fsm.CeremonyID, who fsm.CustodianName, shares []NodeShare, signature []byte) error {
	if err := VerifySignature(signingKey, BundleMessage(c, who, shares), signature); err != nil {
		return fmt.Errorf("the bundle of custodian %s: %w", who, err)
	}
	return nil
}

// RevealMessage is what a custodian signs when it sends its contribution to the dealing node: without it anybody could send junk
// in its name, and have the ceremony aborted and the custodian blamed.
func RevealMessage(c fsm.CeremonyID, nonce []byte, who fsm.CustodianName, sealed []byte) []byte {
	return newFrame("conclave/v1/ceremony/reveal").text(string(c)).bytes(nonce).text(string(who)).bytes(sealed)
}

// VerifySignature checks a custodian's Ed25519 signature. A key of the wrong size is a failure, not a panic. ErrSignature.
func VerifySignature(signingKey, message, signature []byte) error {
	if len(signingKey) != ed25519.PublicKeySize || !ed25519.Verify(signingKey, message, signature) {
		return ErrSignature
	}
	return nil
}
