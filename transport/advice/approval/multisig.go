package approval

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	// multisig matches a descriptor in the one spelling that nodes store. Any other text is shown as it is.
	multisig = lazyregexp.New(`^wsh\(sortedmulti\((\d{1,2})((?:,(?:\[[0-9a-fh'/]+\])?[xt]pub\w{107}/<0;1>/\*)+)\)\)#\w{8}$`)

	// electrumVersions turn an xpub into a Zpub, and a tpub into a Vpub (SLIP-132).
	electrumVersions = map[string]string{"\x04\x88\xb2\x1e": "\x02\xaa\x7e\xd3", "\x04\x35\x87\xcf": "\x02\x57\x54\x83"}
)

// signers is who can spend the funds of a multisig wallet.
type signers struct {
	threshold string   // "2 of 3"
	keys      []string // each after its origin, if it has one
}

// signersOf reads the descriptor in a wallet's new rules. The result has no keys for any other command.
func signersOf(command fsm.Command) (s signers) {
	c, _ := command.(fsm.SetWalletRules)
	if m := multisig.FindStringSubmatch(c.Rules.Descriptor); m != nil {
		s.keys = strings.Split(strings.ReplaceAll(m[2], "/<0;1>/*", ""), ",")[1:]
		s.threshold = fmt.Sprintf("%s of %d", m[1], len(s.keys))
	}
	return s
}

// facts has each key on a line of its own, and again in the form that its holder sees in Electrum.
func (s signers) facts() []Fact {
	all := []Fact{{Name: "signers", Value: s.threshold}}
	for i, key := range s.keys {
		all = append(all, Fact{Name: fmt.Sprintf("key %d", i+1), Value: key})
		const rest = 3 // bytes of the version after the first
		b, first, err := base58.CheckDecode(key[strings.Index(key, "]")+1:])
		if err != nil || len(b) < rest {
			continue
		}
		if v := electrumVersions[string(append([]byte{first}, b[:rest]...))]; v != "" {
			all = append(all, Fact{Name: "in Electrum", Value: base58.CheckEncode(append([]byte(v[1:]), b[rest:]...), v[0])})
		}
	}
	return all
}

// ownKey says which of the signers is the wallet itself.
func (ws *Wallets) ownKey(ctx context.Context, name fsm.KeyName, s signers) Fact {
	const title = "own key"
	err := ws.mayRead(ctx, string(name))
	var reply *vaultpb.WalletAddressReply
	if err == nil {
		reply, err = ws.client.GetWalletAddress(ctx, &vaultpb.GetWalletAddressRequest{Name: string(name), ForRescue: true})
	}
	if err != nil {
		return Fact{Name: title, Value: notKnown(err)}
	}
	i := slices.IndexFunc(s.keys, func(key string) bool { return key[strings.Index(key, "]")+1:] == reply.GetXpub() })
	if i < 0 {
		return Fact{Name: title, Value: "no key is written like this cluster's, which is " + reply.GetXpub(), Warns: true}
	}
	return Fact{Name: title, Value: fmt.Sprintf("key %d is this cluster's; get each other key from its holder, and compare", i+1)}
}
