package approval

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// OnChain names the chain of an ID: "on Ethereum". It is empty for 0.
func OnChain(id uint64) string {
	if id == 0 {
		return ""
	}
	return "on " + chainName(id)
}

func chainName(id uint64) string {
	if id == 0 {
		return "its chain"
	}
	return cmp.Or(chains[id], fmt.Sprintf("chain %d", id))
}

func transferOf(command fsm.Command) (fsm.SignTransfer, bool) {
	if rescue, is := command.(fsm.SignRescue); is {
		return fsm.SignTransfer(rescue), true
	}
	c, is := command.(fsm.SignTransfer)
	return c, is
}

// ExpiresWithBlock reports whether a request is for a transfer whose transaction is unlikely to outlast the wait for approvers. Its
// requester must be told to rebuild the transaction, and not to repeat their command.
func ExpiresWithBlock(r *vaultpb.ChangeRequest) bool {
	command, err := fsm.DecodeCommand(r.GetCommand())
	c, pays := transferOf(command)
	return err == nil && pays && c.Terms.Family != "" && !c.Terms.Family.Replaces()
}

func walletAct(command fsm.Command, terms []fsm.Term) string {
	switch c := command.(type) {
	case fsm.SignTransfer:
		return transferAct(c, terms) + feeClause(command)
	case fsm.SignRescue:
		return "rescue funds: " + transferAct(fsm.SignTransfer(c), terms) + feeClause(command)
	case fsm.SetWalletRules:
		if s := signersOf(c); len(s.keys) > 0 {
			return fmt.Sprintf("change the rules of wallet %s, whose funds %s keys can spend", c.Name, s.threshold)
		}
		return "change the rules of wallet " + string(c.Name)
	case fsm.ChangeAddressList:
		return listChange(c)
	case fsm.ReleaseWallet:
		return "let wallet " + string(c.Name) + " sign again"
	case fsm.SetRescue:
		if p := c.Plan; p != nil {
			return fmt.Sprintf("let %s move the funds of wallet %s to %s, for %s", p.By, c.Name, Short(p.To), plain.Duration(p.For))
		}
	}
	return ""
}

// unboundFee returns the highest fee of a transaction that may exceed the rules' limit on fees, because it may have to outbid an
// attacker: a rescue, a cancellation, or the revocation of an allowance. For any other request, the fee is nil.
func unboundFee(command fsm.Command) (fee *big.Rat, coin fsm.Asset) {
	c, _ := transferOf(command)
	t := c.Transfer
	_, rescues := command.(fsm.SignRescue)
	revokes := t.Kind == fsm.KindTransfer && len(t.Payments) > 0 && !slices.ContainsFunc(t.Payments, func(p fsm.Payment) bool {
		return p.Allowance == fsm.NoAllowance || p.Amount != ""
	})
	mayOutbid := rescues || revokes || t.Kind == fsm.KindCancellation
	if !mayOutbid || c.Terms.FeeCeiling == "" { // a message has no fee
		return nil, coin
	}
	coin, listed := assetOf(c.Terms, "")
	if !listed {
		coin.Symbol = "units"
	}
	return inUnits(c.Terms.FeeCeiling.Int(), coin), coin
}

// feeClause ends the headline of a request whose fee can be the largest amount in it.
func feeClause(command fsm.Command) string {
	fee, coin := unboundFee(command)
	if fee == nil {
		return ""
	}
	return ", for a fee of up to " + decimal(fee, coin) + " " + coin.Symbol
}

func listChange(c fsm.ChangeAddressList) string {
	list, what := "allow list "+c.Name, plain.Number(len(c.Addresses)+int(c.Count))+" addresses"
	if c.Kind.Deny {
		list = "deny list " + c.Name
	}
	if len(c.Addresses) == 1 && c.Count == 0 {
		what = Short(c.Addresses[0])
	}
	switch {
	case c.Delete:
		return "delete " + list
	case c.Remove:
		return "remove " + what + " from " + list
	}
	return "add " + what + " to " + list
}

func transferAct(c fsm.SignTransfer, terms []fsm.Term) string {
	t, on := c.Transfer, OnChain(c.Transfer.ChainID)
	for _, term := range terms {
		if n, is := term.Value.(fsm.Network); is {
			if on = "on " + capital(string(n.Family)); n.Name != "mainnet" {
				on = phrase(on, n.Name)
			}
		}
	}
	if t.BySafe {
		on = phrase("from Safe", Short(t.From), on)
	}
	var parts []string
	switch t.Kind {
	case fsm.KindTransfer, fsm.KindBatch:
		if len(t.Payments) == 0 && len(t.Details) == 1 { // a rescue frees the wallet's own funds, such as a stake
			return phrase(t.Details[0], on)
		}
		act := cmp.Or(payments(c.Terms, t.Payments, on), phrase("sign a transaction", on, "that pays only a fee"))
		if owner := t.Owner(); owner != "" {
			act += ", from the tokens of " + Short(owner)
		}
		return act
	case fsm.KindMessage:
		text := fmt.Sprintf("%.60s", t.Data)
		if text != string(t.Data) {
			text += "…"
		}
		return fmt.Sprintf("sign the message %q", text)
	case fsm.KindCancellation:
		parts = []string{phrase("cancel a transaction", on)}
	case fsm.KindDelegation, fsm.KindUndelegation:
		verb, preposition := "lend", "to"
		if t.Kind == fsm.KindUndelegation {
			verb, preposition = "take back", "from"
		}
		staked := totals(c.Terms, []fsm.Payment{{Amount: t.Delegation.Staked}})
		return phrase(verb, "the energy of", staked, on, preposition, "its own address", Short(t.Delegation.To))
	case fsm.KindCall:
		parts = []string{phrase("call", t.Method, "at contract", Short(t.Contract), on)}
	case fsm.KindTypedData:
		parts = []string{phrase("sign a", t.Method, "message for contract", Short(t.Contract), on)}
	case fsm.KindSafe:
		parts = []string{phrase("sign a transaction of Safe", Short(t.Contract), on)}
		if inner := payments(c.Terms, t.Inner, ""); inner != "" {
			parts[0] += ": " + inner
		}
	default:
		parts = []string{phrase("sign a transaction of the kind", string(t.Kind), on)}
	}
	if own := payments(c.Terms, t.Payments, ""); own != "" {
		parts = append(parts, own)
	}
	return strings.Join(parts, ", and ")
}

// phrase joins the words that are not empty.
func phrase(words ...string) string {
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}

// payments sums up what leaves, and what others may take. It names the chain once.
func payments(terms fsm.Terms, all []fsm.Payment, on string) string {
	var paid, allowed, revoked []fsm.Payment
	for _, p := range all {
		switch {
		case p.Allowance == fsm.NoAllowance:
			paid = append(paid, p)
		case p.Amount == "" && p.Allowance != fsm.AddsAllowance:
			revoked = append(revoked, p)
		default:
			allowed = append(allowed, p)
		}
	}
	var parts []string
	if len(paid) > 0 {
		parts, on = append(parts, phrase("pay", totals(terms, paid), on, "to", recipients(paid))), ""
	}
	if len(allowed) > 0 {
		parts, on = append(parts, phrase("let", recipients(allowed), "take", totals(terms, allowed), on)), ""
	}
	if len(revoked) > 0 {
		parts = append(parts, phrase("revoke the allowance of", recipients(revoked), on))
	}
	return strings.Join(parts, ", and ")
}

func recipients(all []fsm.Payment) string {
	switch to := destinations(all); {
	case len(to) > 1:
		return plain.Number(len(to)) + " addresses"
	case all[0].Own:
		return "its own address " + Short(to[0])
	default:
		return Short(to[0])
	}
}

// larger puts large payments first, so that none hides at the end of a batch. A batch has one asset.
func larger(p, q fsm.Payment) int { return q.Amount.Int().Cmp(p.Amount.Int()) }

// destinations lists each address once.
func destinations(all []fsm.Payment) (to []string) {
	for _, p := range all {
		if !slices.Contains(to, p.To) {
			to = append(to, p.To)
		}
	}
	return to
}

// unlimitedBits: tokens take an allowance near the largest number of 256 bits for one without a limit.
const unlimitedBits = 255

// totals adds up each asset: "12 ETH and 300 USDC".
func totals(terms fsm.Terms, all []fsm.Payment) string {
	var tokens, texts []string
	sums := map[string]*big.Int{}
	for _, p := range all {
		if sums[p.Token] == nil {
			tokens, sums[p.Token] = append(tokens, p.Token), new(big.Int)
		}
		sums[p.Token].Add(sums[p.Token], p.Amount.Int())
	}
	for _, token := range tokens {
		switch a, listed := assetOf(terms, token); {
		case !listed:
			texts = append(texts, plain.Amount(sums[token].String())+" units of the unlisted token "+Short(token))
		case sums[token].BitLen() >= unlimitedBits:
			texts = append(texts, "any amount of "+a.Symbol)
		default:
			texts = append(texts, decimal(inUnits(sums[token], a), a)+" "+a.Symbol)
		}
	}
	return some(texts, inHeadline)
}

func assetOf(terms fsm.Terms, token string) (fsm.Asset, bool) {
	if i := slices.IndexFunc(terms.Assets, func(a fsm.Asset) bool { return a.Contract == token }); i >= 0 {
		return terms.Assets[i], true
	}
	return fsm.Asset{}, false
}

// maxDecimals is the most that fsm accepts. A forged request with more must not cost the approver's memory.
const maxDecimals = 77

func inUnits(smallest *big.Int, a fsm.Asset) *big.Rat {
	return new(big.Rat).SetFrac(smallest, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(min(a.Decimals, maxDecimals))), nil))
}

// decimal writes an amount exactly, without trailing zeros.
func decimal(n *big.Rat, a fsm.Asset) string {
	text := n.FloatString(int(min(a.Decimals, maxDecimals)))
	if strings.Contains(text, ".") {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return plain.Amount(text)
}
