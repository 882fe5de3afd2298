package hd

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"

	"github.com/conclave-vault/conclave/hsm/k256"
)

// Import says which extended private keys a new wallet accepts, and where its account is.
type Import struct {
	Versions []Version
	Usual    Path   // the account's path by the chain's convention
	Chosen   string // the account's path by the caller's word; empty: none
	Exact    bool   // the text leads all the way to the account, even if it is only a master key
}

var privateVersions = map[Version]string{XPrv: "xprv", TPrv: "tprv", ZPrv: "zprv", VPrv: "vprv", MultisigZPrv: "Zprv", MultisigVPrv: "Vprv"}

// FromExtended is FromPhrase for a key expression of BIP-380, "[fingerprint/path]xprv…/steps", in which only the key is required. The
// account is derived from a master key, and any other key is the account itself. Errors never quote the text.
func (m Import) FromExtended(text []byte) (pkcs8 []byte, extended string, err error) {
	source, expression := "", string(bytes.TrimSpace(text))
	if strings.ContainsAny(expression, `"{`) || strings.HasPrefix(expression, "'") {
		return nil, "", fmt.Errorf("%w: the extended key is in quotes or in JSON: give only the key, as jq -r prints it", ErrInvalid)
	}
	if inner, has := strings.CutPrefix(expression, "["); has {
		source, expression, _ = strings.Cut(inner, "]")
	}
	encoded, steps, _ := strings.Cut(expression, "/")
	key, err := m.parse(encoded)
	if err != nil {
		return nil, "", err
	}
	defer key.Zero()
	at, err := m.locate(key, source, steps)
	if err != nil {
		return nil, "", err
	}
	parsed, err := key.ECPrivKey()
	if err != nil {
		return nil, "", err
	}
	defer parsed.Zero()
	scalar := parsed.Serialize()
	defer clear(scalar)
	private, err := k256.NewPrivateKey(scalar)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if key.Depth() == 0 {
		at.master = fingerprint(private)
	}
	binary.BigEndian.PutUint32(at.parent[:], key.ParentFingerprint())
	return deriveAccount(private, [32]byte(key.ChainCode()), at, at.path[key.Depth():])
}

func (m Import) parse(encoded string) (*hdkeychain.ExtendedKey, error) {
	key, err := hdkeychain.NewKeyFromString(encoded)
	if err != nil {
		return nil, fmt.Errorf("%w: the extended key is mistyped, cut short, or has other text around it", ErrInvalid)
	}
	var accepted []string
	for _, v := range m.Versions {
		accepted = append(accepted, privateVersions[v])
	}
	switch masterWithParent := key.Depth() == 0 && key.ParentFingerprint()|key.ChildIndex() != 0; {
	case !key.IsPrivate():
		err = fmt.Errorf("%w: this is an extended public key, and a wallet needs the private one", ErrInvalid)
	case !slices.Contains(m.Versions, Version(binary.BigEndian.Uint32(key.Version()))):
		err = fmt.Errorf("%w: the extended key is for another network or kind of address: this wallet needs one that begins with %s",
			ErrInvalid, strings.Join(accepted, " or "))
	case masterWithParent, [32]byte(key.ChainCode()) == [32]byte{}:
		err = fmt.Errorf("%w: the extended key is malformed: it has no chain code, or is a master key with a parent", ErrInvalid)
	default:
		return key, nil
	}
	key.Zero()
	return nil, err
}

// locate finds the origin of the account, whose path leads through the key. A key records only its depth and its last step. If nothing
// else names the steps before it, they are taken to be the usual ones, which changes no address.
func (m Import) locate(key *hdkeychain.ExtendedKey, source, steps string) (at origin, _ error) {
	chosen, err := ParsePath(m.Chosen)
	if err != nil {
		return at, err
	}
	fingerprint, above, _ := strings.Cut(source, "/")
	master, masterErr := hex.DecodeString(fingerprint)
	own, ownErr := ParsePath(above)
	below, belowErr := ParsePath(steps)
	if masterErr != nil || ownErr != nil || belowErr != nil || source != "" && len(master) != len(at.master) {
		return at, fmt.Errorf("%w: the origin before the extended key, or the path after it, is malformed", ErrInvalid)
	}
	copy(at.master[:], master)
	depth := int(key.Depth())
	switch {
	case source != "" || depth == 0:
	case m.Chosen != "":
		own = chosen[:min(depth, len(chosen))]
	case depth == len(m.Usual) || depth == 1:
		own = append(slices.Clone(m.Usual[:depth-1]), key.ChildIndex())
	default: // perhaps the key of one address, whose children are addresses that nobody expects
		return at, fmt.Errorf("%w: the extended key has depth %d, so it is neither a master key nor a usual account: if its children 0/N "+
			"are your addresses, give its account path", ErrInvalid, depth)
	}
	switch {
	case m.Exact || steps != "":
	case m.Chosen != "":
		below = chosen[min(depth, len(chosen)):]
	case depth == 0:
		below = m.Usual
	}
	switch at.path = slices.Concat(own, below); {
	case len(own) != depth || depth > 0 && own[depth-1] != key.ChildIndex(), m.Chosen != "" && !slices.Equal(at.path, chosen):
		return at, fmt.Errorf("%w: the account path or the origin does not fit the extended key, which has depth %d and the index %s",
			ErrInvalid, depth, Path{key.ChildIndex()})
	case len(at.path) > maxDepth:
		return at, fmt.Errorf("%w: the account's path has more than %d steps", ErrInvalid, maxDepth)
	}
	return at, nil
}
