package hd

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/decred/dcrd/dcrec/secp256k1/v4"

	"github.com/conclave-vault/conclave/hsm"
)

// Version is the first four bytes of an extended key, which decide its first letters.
type Version uint32

// The versions of BIP-32, and those of SLIP-132 by which Electrum recognises a P2WPKH account.
const (
	XPub, XPrv Version = 0x0488b21e, 0x0488ade4
	TPub, TPrv Version = 0x043587cf, 0x04358394
	ZPub, ZPrv Version = 0x04b24746, 0x04b2430c
	VPub, VPrv Version = 0x045f1cf6, 0x045f18bc
)

// The versions of SLIP-132 for an account in a P2WSH multisig wallet, which begin with a capital Z or V.
const (
	MultisigZPub, MultisigZPrv Version = 0x02aa7ed3, 0x02aa7a99
	MultisigVPub, MultisigVPrv Version = 0x02575483, 0x02575048
)

// MaxExtended bounds the stored form of an extended key, in bytes.
const MaxExtended = 256

// branches are those of BIP-44: 0 for receiving, and 1 for change.
const branches = 2

// Account is the public side of a wallet's key. It is immutable.
type Account struct {
	key *secp256k1.PublicKey

	// The rest is zero for a single key.
	origin    origin
	chainCode [32]byte
	addresses uint32
}

// origin says where an account lies in its tree.
type origin struct {
	master, parent [4]byte // fingerprints; zero for a generated account
	path           Path
}

// Child is the key of one address.
type Child struct {
	Path      Path // from the account; nil for a single key
	PublicKey *secp256k1.PublicKey
	chainCode [32]byte // of the account
}

// Signing asks the token for this child's signature.
func (c Child) Signing(digest [32]byte) hsm.ChildInput {
	return hsm.ChildInput{ChainCode: c.chainCode, Path: c.Path, Digest: digest}
}

// ECDSAInput asks for this child's ECDSA signature, and names the public key that must verify it.
func (c Child) ECDSAInput(digest [32]byte) hsm.WalletInput {
	return c.Signing(digest).ForWallet(c.PublicKey.SerializeUncompressed())
}

// Extend makes an account of a newly generated key by drawing a chain code, and returns its stored form.
func Extend(spki []byte, account Path) (string, error) {
	a, err := NewAccount(spki, "", 0)
	if err != nil {
		return "", err
	}
	a.origin.path = account
	if _, err := rand.Read(a.chainCode[:]); err != nil {
		return "", err
	}
	return a.stored(), nil
}

// NewAccount joins a key's SubjectPublicKeyInfo with its stored extended key, which is empty for a single key. The declared range is
// the indexes below addresses, in both branches.
func NewAccount(spki []byte, extended string, addresses uint32) (*Account, error) {
	point, err := hsm.ParsePublicKey(hsm.ECDSASecp256k1, spki)
	if err != nil {
		return nil, fmt.Errorf("%w: a wallet needs a key on secp256k1", ErrInvalid)
	}
	a := new(Account)
	if a.key, err = secp256k1.ParsePubKey(point); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if extended == "" {
		return a, nil
	}
	if addresses == 0 || addresses > Hardened {
		return nil, fmt.Errorf("%w: an HD wallet has 1 to 2^31 addresses, not %d", ErrInvalid, addresses)
	}
	a.addresses = addresses
	if !a.read(extended) {
		return nil, fmt.Errorf("%w: the extended key must be [fingerprint/path]xpub, and belong to the wallet's public key", ErrInvalid)
	}
	return a, nil
}

// read accepts exactly what stored writes for a's public key.
func (a *Account) read(extended string) bool {
	if len(extended) > MaxExtended {
		return false
	}
	source, xpub, _ := strings.Cut(strings.TrimPrefix(extended, "["), "]")
	fingerprint, path, _ := strings.Cut(source, "/")
	master, err := hex.DecodeString(fingerprint)
	if err != nil {
		return false
	}
	key, err := hdkeychain.NewKeyFromString(xpub)
	if err != nil {
		return false
	}
	if a.origin.path, err = ParsePath(path); err != nil {
		return false
	}
	copy(a.origin.master[:], master)
	binary.BigEndian.PutUint32(a.origin.parent[:], key.ParentFingerprint())
	copy(a.chainCode[:], key.ChainCode())
	return a.stored() == extended
}

func (a *Account) stored() string { return a.origin.String() + a.XPub() }

func (o origin) String() string {
	return "[" + strings.TrimSuffix(fmt.Sprintf("%x/%s", o.master, o.path), "/") + "]"
}

// HD reports whether the account has children, rather than being a single key.
func (a *Account) HD() bool { return a.addresses != 0 }

// PublicKey returns the account's own key.
func (a *Account) PublicKey() *secp256k1.PublicKey { return a.key }

// Origin returns "[fingerprint/path]" for an imported account whose master key is known, and otherwise the empty string.
func (a *Account) Origin() string {
	if a.origin.master == [4]byte{} {
		return ""
	}
	return a.origin.String()
}

// XPub returns the extended public key, or the empty string for a single key.
func (a *Account) XPub() string { return a.Extended(XPub) }

// Extended is XPub with another version.
func (a *Account) Extended(v Version) string {
	if a.chainCode == [32]byte{} {
		return ""
	}
	return a.extended(v, a.key.SerializeCompressed(), false).String()
}

func (a *Account) extended(v Version, key []byte, private bool) *hdkeychain.ExtendedKey {
	var index uint32
	depth := len(a.origin.path)
	if depth > 0 {
		index = a.origin.path[depth-1]
	}
	version := binary.BigEndian.AppendUint32(nil, uint32(v))
	return hdkeychain.NewExtendedKey(version, key, a.chainCode[:], a.origin.parent[:], uint8(depth), index, private)
}

// Child returns the key at a path, which is given from the master key or from the account. The empty path means the single key, or
// the first receiving address.
func (a *Account) Child(text string) (Child, error) {
	path, err := ParsePath(text)
	if err != nil {
		return Child{}, err
	}
	if len(path) == 0 && a.HD() {
		path = Path{0, 0}
	}
	return a.At(path)
}

// At is Child for a parsed path.
func (a *Account) At(path Path) (Child, error) {
	if !a.HD() {
		if len(path) != 0 {
			return Child{}, fmt.Errorf("%w: the wallet has a single key, so it has no path %s", ErrInvalid, path)
		}
		return Child{PublicKey: a.key}, nil
	}
	below := path
	if depth := len(a.origin.path); len(path) == depth+2 && slices.Equal(path[:depth], a.origin.path) {
		below = path[depth:]
	}
	if len(below) != 2 || below[0] >= branches || below[1] >= a.addresses {
		return Child{}, fmt.Errorf("%w: path %s is outside the wallet's range, which is 0/N and 1/N for N up to %d, below m/%s",
			ErrInvalid, path, a.addresses-1, a.origin.path)
	}
	key := a.extended(XPub, a.key.SerializeCompressed(), false)
	for _, index := range below {
		var err error
		if key, err = key.Derive(index); err != nil {
			return Child{}, fmt.Errorf("%w: path %s: %w", ErrInvalid, path, err)
		}
	}
	public, err := key.ECPubKey()
	return Child{Path: slices.Clone(below), PublicKey: public, chainCode: a.chainCode}, err
}
