package bitcoin

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/txscript/v2"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// maxSigners keeps a key and a signature of each signer within the entries of a PSBT's section. It is also Electrum's limit.
const maxSigners = 15

// policy is a descriptor wsh(sortedmulti(…)): who can spend a multisig wallet's coins. It is immutable.
type policy struct {
	threshold int
	signers   []signer
}

// signer is one account in a policy.
type signer struct {
	origin   string // "[fingerprint/path]", or empty
	account  *hdkeychain.ExtendedKey
	branches [2]*hdkeychain.ExtendedKey // for receiving and for change
}

var (
	sortedMulti = lazyregexp.New(`^(wsh\(sortedmulti\((\d{1,2}),([^()]*)\)\))(#\w*)?$`)
	rangedKey   = lazyregexp.New(`^(?:\[([0-9a-fA-F]{8})(?:/([^\]]+))?\])?(\w{100,120})/(?:<0;1>|0)/\*$`)
)

// parsePolicy ignores white space, so that a descriptor can have several lines. Errors never quote it, in case it has a private key.
func parsePolicy(n Network, text string) (*policy, error) {
	text = strings.Join(strings.Fields(text), "")
	parts := sortedMulti.FindStringSubmatch(text)
	if parts == nil {
		return nil, invalid("form", "give one descriptor of the form wsh(sortedmulti(2,XPUB/<0;1>/*,XPUB/<0;1>/*,…))")
	}
	p, keys := new(policy), strings.Split(parts[3], ",")
	p.threshold, _ = strconv.Atoi(parts[2]) // it has one or two digits
	if p.threshold < 2 || p.threshold > len(keys) || len(keys) > maxSigners {
		return nil, invalid("threshold", "it needs %d of %d keys, and must need at least 2, of at most %d", p.threshold, len(keys), maxSigners)
	}
	for i, expression := range keys {
		field := fmt.Sprintf("key %d", i+1)
		s, err := parseSigner(field, n, expression)
		if err != nil {
			return nil, err
		}
		// The chain code does not matter: whoever has one of the two private keys has the other.
		if j := slices.IndexFunc(p.signers, func(o signer) bool { return bytes.Equal(compressed(o.account), compressed(s.account)) }); j >= 0 {
			return nil, invalid(field, "it is the same as key %d, whose holder would count twice", j+1)
		}
		p.signers = append(p.signers, s)
	}
	if parts[4] != "" && withChecksum(parts[1]) != text {
		return nil, invalid("checksum", "it does not match the descriptor, so one of them is mistyped")
	}
	return p, nil
}

func parseSigner(field string, n Network, expression string) (s signer, _ error) {
	parts := rangedKey.FindStringSubmatch(expression)
	if parts == nil {
		return s, invalid(field, "it must be XPUB/<0;1>/* or XPUB/0/*, with or without [FINGERPRINT/PATH] before it")
	}
	path, err := hd.ParsePath(parts[2])
	if err != nil {
		return s, invalid(field, "the path in its origin is malformed")
	}
	if parts[1] != "" {
		s.origin = "[" + strings.TrimSuffix(strings.ToLower(parts[1])+"/"+path.String(), "/") + "]"
	}
	key, err := hdkeychain.NewKeyFromString(parts[3])
	if err != nil {
		return s, invalid(field, "its xpub is mistyped or cut short")
	}
	usual, version := n.version(hd.XPub, hd.TPub), hd.Version(binary.BigEndian.Uint32(key.Version()))
	switch {
	case key.IsPrivate():
		return s, invalid(field, "it is a private key, which must stay with its signer: give its xpub")
	case version != usual && version != n.version(hd.MultisigZPub, hd.MultisigVPub):
		return s, invalid(field, "it is for another network or kind of address: mainnet takes an xpub or Zpub, and the others a tpub or Vpub")
	}
	s.account, err = key.CloneWithVersion(binary.BigEndian.AppendUint32(nil, uint32(usual)))
	for branch := uint32(0); branch < uint32(len(s.branches)) && err == nil; branch++ {
		if s.branches[branch], err = s.account.Derive(branch); err == nil {
			_, err = s.branches[branch].Derive(0) // it fails at the greatest depth
		}
	}
	if err != nil {
		return s, invalid(field, "%v", err)
	}
	return s, nil
}

// compressed returns the public key of an extended key, which the library checked when it parsed or derived it.
func compressed(key *hdkeychain.ExtendedKey) []byte {
	public, _ := key.ECPubKey()
	return public.SerializeCompressed()
}

func (s signer) is(a *hd.Account) bool {
	own, err := hdkeychain.NewKeyFromString(a.XPub())
	return err == nil && bytes.Equal(compressed(own), compressed(s.account)) && bytes.Equal(own.ChainCode(), s.account.ChainCode())
}

func (s signer) xpub() string { return s.account.String() }

// descriptor writes the policy for a branch, with the key that a function gives for each signer.
func (p *policy) descriptor(branch string, key func(signer) string) string {
	text := "wsh(sortedmulti(" + strconv.Itoa(p.threshold)
	for _, s := range p.signers {
		text += "," + s.origin + key(s) + "/" + branch + "/*"
	}
	return withChecksum(text + "))")
}

// descriptors are those for receiving and for change; none for a nil policy.
func (p *policy) descriptors(key func(signer) string) []string {
	if p == nil {
		return nil
	}
	return []string{p.descriptor("0", key), p.descriptor("1", key)}
}

// script returns the witness script at a path that hd.Account has checked, and its keys in the order of BIP-67.
func (p *policy) script(path hd.Path) (script []byte, keys [][]byte, _ error) {
	for _, s := range p.signers {
		child, err := s.branches[path[0]].Derive(path[1])
		if err != nil {
			return nil, nil, err
		}
		keys = append(keys, compressed(child))
	}
	slices.SortFunc(keys, bytes.Compare)
	b := txscript.NewScriptBuilder().AddInt64(int64(p.threshold))
	for _, key := range keys {
		b.AddData(key)
	}
	script, err := b.AddInt64(int64(len(keys))).AddOp(txscript.OP_CHECKMULTISIG).Script()
	return script, keys, err
}

var _ chain.DescriptorParser = Chain{}

// ParseDescriptor implements chain.DescriptorParser. The result covers both branches (BIP-389), and has a checksum.
func (Chain) ParseDescriptor(network, text string) (string, error) {
	p, err := parsePolicy(Network(network), text)
	if err != nil {
		return "", err
	}
	return p.descriptor("<0;1>", signer.xpub), nil
}

// Join implements chain.Cosigner.
func (a account) Join(descriptor string) (chain.Account, error) {
	p, err := parsePolicy(a.wallet.Network, descriptor)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(p.signers, func(s signer) bool { return s.is(a.wallet.Account) }) {
		return nil, invalid("descriptor", "it lacks this wallet's own key: create the wallet without a descriptor, and put the key that "+
			"conclave wallet address --xpub prints into it")
	}
	a.wallet.policy = p
	return a, nil
}
