package wallet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// namedRecipients bounds the warnings of one batch, which may have to fit into an error.
const namedRecipients = 4

// warnings names what the rules allow, but the caller hardly wants.
func (j job) warnings() (all []string) {
	if j.state == nil { // the caller was refused before the wallet was found
		return nil
	}
	if j.untimely != "" {
		all = append(all, j.untimely)
	}
	return slices.Concat(all, j.Warnings, recipientWarnings(j.state.Wallets().Of(j.use.Name), &j.Command.Transfer))
}

// RequestWarnings returns what the approvers of an open request must know beside its command. It is empty unless the request is about
// a wallet.
func RequestWarnings(s *fsm.State, r *fsm.ChangeRequest, c fsm.Command) []string {
	return slices.Concat(r.Warnings, commandWarnings(s, c))
}

// commandWarnings are derived whenever a request is read, so they are the same at every feature level.
func commandWarnings(s *fsm.State, c fsm.Command) []string {
	if imported, is := c.(fsm.ImportKey); is {
		c = imported.Key
	}
	if created, is := c.(fsm.CreateKey); is && created.Wallet != nil {
		return rulesWarnings(created.Wallet.Account.Chain, &created.Wallet.Rules)
	}
	w := s.Wallets().Of(fsm.KeyOf(c))
	if w == nil {
		return nil
	}
	switch c := c.(type) {
	case fsm.SignTransfer:
		return recipientWarnings(w, &c.Transfer)
	case fsm.SignRescue:
		return append(recipientWarnings(w, &c.Transfer), leftBehind(w)...)
	case fsm.SetWalletRules:
		return rulesWarnings(w.Account.Chain, &c.Rules)
	case fsm.SetRescue:
		return append(rulesWarnings(w.Account.Chain, &w.Rules), leftBehind(w)...)
	}
	return nil
}

// withWarnings adds warnings to the answer that approvers must agree first, because the caller can still withdraw the request then.
// It returns any other error as it is.
func withWarnings(err error, warnings func() []string) error {
	waits, is := errors.AsType[*control.Refused](err)
	if !is || waits.Code != fsm.CodeNeedsApproval {
		return err
	}
	for _, warning := range warnings() {
		err = fmt.Errorf("%w; warning: %s", err, warning)
	}
	return err
}

// doubt says why a payment to an address is probably lost, as the rest of a sentence about it; empty if nothing suggests that.
func doubt(family fsm.Family, tokens []fsm.Asset, address string) string {
	if i := slices.IndexFunc(tokens, func(a fsm.Asset) bool { return a.Contract == address }); i >= 0 {
		return "is the contract or mint of " + tokens[i].Symbol + " itself, and what is paid to it is usually lost"
	}
	c, _ := ChainOf(family) // an unknown family has no such check
	if checker, checks := c.(chain.RecipientChecker); checks {
		return checker.Doubt(address)
	}
	return ""
}

func recipientWarnings(w *fsm.Wallet, t *fsm.Transfer) (all []string) {
	var listed []fsm.Asset
	if rules := w.Rules.Chain(t.ChainID); rules != nil {
		listed = rules.Tokens
	}
	payments := t.Inner
	if t.Kind == fsm.KindTransfer || t.Kind == fsm.KindBatch { // a call can pay a token's contract on purpose, such as to wrap coins
		payments = t.Payments
	}
	var doubted []string
	for _, p := range payments {
		if p.Allowance != fsm.NoAllowance || p.Own || slices.Contains(doubted, p.To) {
			continue
		}
		tokens := listed
		if p.To == p.Token { // a rescue also moves tokens that the rules do not list
			tokens = append(slices.Clip(listed), fsm.Asset{Symbol: "the token", Contract: p.Token})
		}
		if why := doubt(w.Account.Chain, tokens, p.To); why != "" {
			doubted, all = append(doubted, p.To), append(all, fmt.Sprintf("a recipient %s (%s)", why, p.To))
		}
	}
	if len(all) > namedRecipients {
		all = append(all[:namedRecipients], fmt.Sprintf("there are such warnings for %d recipients in all", len(doubted)))
	}
	return all
}

func rulesWarnings(family fsm.Family, rules *fsm.WalletRules) []string {
	if rules.Rescue == "" {
		return nil
	}
	var tokens []fsm.Asset
	for _, c := range rules.Chains {
		tokens = append(tokens, c.Tokens...)
	}
	if why := doubt(family, tokens, rules.Rescue); why != "" {
		return []string{"the rescue address " + why}
	}
	return nil
}

// leftBehind names what a rescue cannot move. The node contacts no chain, so it cannot know whether the wallet has any of it.
func leftBehind(w *fsm.Wallet) []string {
	c, _ := ChainOf(w.Account.Chain) // an unknown family names nothing
	partial, is := c.(chain.PartialRescuer)
	if !is {
		return nil
	}
	return []string{"a rescue cannot move " + partial.LeftBehind() + ". If the wallet has any, recover its key from a backup " +
		"(conclave wallet recover)"}
}
