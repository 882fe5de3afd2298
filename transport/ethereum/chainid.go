package ethereum

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxCompared bounds the wallets whose rules one eth_chainId reads. Some libraries call it before every signature.
const maxCompared = 100

// chainID answers with a chain from the rules of the named wallet, or else of all that the caller may sign with. It is the one that the
// URL chooses, or the only one.
func (s *Server) chainID(ctx context.Context, _ []json.RawMessage, o options) (_ json.RawMessage, err error) {
	wallets := []*vaultpb.Wallet{{Name: o.Wallet}}
	if o.Wallet == "" {
		if wallets, err = s.signable(ctx); err != nil {
			return nil, err
		}
	}
	const name = "name one in the URL, as in " + endpoint + "/NAME"
	if len(wallets) > maxCompared {
		return nil, badParams("you have more than %d wallets: %s", maxCompared, name)
	}
	var ids []uint64
	for _, w := range wallets {
		reply, err := s.wallets.GetWallet(ctx, &vaultpb.GetWalletRequest{Name: w.GetName()})
		if err != nil {
			return nil, err
		}
		for _, c := range reply.GetWallet().GetRules().GetChains() {
			if reply.GetWallet().GetChain() == family && !slices.Contains(ids, c.GetChainId()) {
				ids = append(ids, c.GetChainId())
			}
		}
	}
	switch slices.Sort(ids); {
	case len(ids) == 0:
		return nil, kind.New(kind.NotFound, "there is no chain id: this needs an Ethereum wallet of yours whose rules list a chain", nil)
	case slices.Contains(ids, o.chain):
		return fmt.Appendf(nil, `"0x%x"`, o.chain), nil
	case o.chain != 0:
		return nil, badParams("the URL has chain_id=%d, but the rules list only the chains %d", o.chain, ids)
	case len(ids) == 1:
		return fmt.Appendf(nil, `"0x%x"`, ids[0]), nil
	case len(wallets) > 1:
		return nil, badParams("the chain is ambiguous, because your wallets have the chains %d: %s, or add ?chain_id=%d", ids, name, ids[0])
	}
	return nil, badParams("the chain is ambiguous, because wallet %s has the chains %d: choose one in the URL, as in ?chain_id=%d",
		wallets[0].GetName(), ids, ids[0])
}

// checkChain refuses to sign for any chain but the URL's. It also refuses an id that it cannot read, so nothing passes because the
// wallet's parser accepts more. That parser refuses repeated members, so both read the same one.
func (o options) checkChain(field string, id json.RawMessage) error {
	if o.chain != 0 && parseChainID(string(unquoted(id))) != o.chain {
		return badParams("%s: it must be %d, which is the chain_id in the URL", field, o.chain)
	}
	return nil
}

// parseChainID reads decimal digits, or hex digits after 0x. It returns 0, which is no chain's id, for anything else.
func parseChainID(text string) uint64 {
	digits, isHex := strings.CutPrefix(text, "0x")
	base := 10
	if isHex {
		base = 16
	}
	id, err := strconv.ParseUint(digits, base, 64)
	if err != nil {
		return 0
	}
	return id
}

// member returns an object's member, or nil. It decodes into a map, because a struct would match the name in any case.
func member(object json.RawMessage, name string) json.RawMessage {
	var members map[string]json.RawMessage
	if json.Unmarshal(object, &members) != nil {
		return nil
	}
	return members[name]
}

// unquoted returns the content of a JSON string, and any other value as it is.
func unquoted(value json.RawMessage) json.RawMessage {
	var text string
	if json.Unmarshal(value, &text) != nil {
		return value
	}
	return json.RawMessage(text)
}
