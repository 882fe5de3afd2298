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
	if j.state == nil || j.mistaken { // the caller was refused before the wallet was found, or the refusal says it all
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
		return rulesWarnings(s, created.Wallet.Account, &created.Wallet.Rules)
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
		return rulesWarnings(s, w.Account, &c.Rules)
	case fsm.SetRescue:
		return append(rulesWarnings(s, w.Account, &w.Rules), leftBehind(w)...)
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

// doubt says why a payment to an address may be lost, as the rest of a sentence about it; empty if nothing suggests that.
func doubt(family fsm.Family, address string) string {
	c, _ := ChainOf(family) // an unknown family has no such check
	if checker, checks := c.(chain.RecipientChecker); checks {
		return checker.Doubt(address)
	}
	return ""
}

// recipientWarnings also names the burns that a wallet does not refuse: those inside a Safe's call, and those that it has signed before.
func recipientWarnings(w *fsm.Wallet, t *fsm.Transfer) (all []string) {
	payments := t.Inner
	if isPlain(t) {
		payments = t.Payments
	}
	for _, burn := range burns(w, t.ChainID, payments) {
		all = append(all, "the recipient "+burn+", and what is paid to it is usually lost")
	}
	var doubted []string
	for _, p := range payments {
		if p.Allowance != fsm.NoAllowance || p.Own || slices.Contains(doubted, p.To) {
			continue
		}
		if why := doubt(w.Account.Chain, p.To); why != "" {
			doubted, all = append(doubted, p.To), append(all, fmt.Sprintf("a recipient %s (%s)", why, p.To))
		}
	}
	return firstRecipients(all)
}

// firstRecipients shortens a list that has one text for each recipient.
func firstRecipients(all []string) []string {
	if len(all) <= namedRecipients {
		return all
	}
	return append(all[:namedRecipients:namedRecipients], fmt.Sprintf("there are %d such recipients in all", len(all)))
}

func rulesWarnings(s *fsm.State, a fsm.Account, rules *fsm.WalletRules) []string {
	if why := whyRescueLoses(s, a, rules); why != "" { // rules that were stored earlier can have such an address
		return []string{why}
	}
	if why := doubt(a.Chain, rules.Rescue); rules.Rescue != "" && why != "" {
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
