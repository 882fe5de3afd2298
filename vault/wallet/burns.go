package wallet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// whyBurnt says why whatever is paid to an address is lost, as the rest of a sentence about the address. It returns "" for any other.
func whyBurnt(a fsm.Account, tokens []fsm.Asset, address string) string {
	if i := slices.IndexFunc(tokens, func(t fsm.Asset) bool { return t.Contract == address }); i >= 0 {
		return "is the contract or mint of " + tokens[i].Symbol + " itself"
	}
	if c, err := ChainOf(a.Chain); err == nil && c.IsZeroAddress(a.Network, address) {
		return "is the zero address"
	}
	return ""
}

// burns describes each of the payments whose money would be lost, unless a limit for its asset names the recipient.
func burns(w *fsm.Wallet, chainID uint64, payments []fsm.Payment) (all []string) {
	rules := cmp.Or(w.Rules.Chain(chainID), &fsm.ChainRules{})
	for _, p := range payments {
		if p.Allowance != fsm.NoAllowance || p.Amount.Int().Sign() == 0 { // many clients cancel by paying nothing to the zero address
			continue
		}
		tokens := rules.Tokens
		if p.To == p.Token { // a rescue also moves tokens that the rules do not list
			tokens = append(slices.Clip(tokens), fsm.Asset{Symbol: "the token", Contract: p.Token})
		}
		why := whyBurnt(w.Account, tokens, p.To)
		if why == "" || namesRecipient(rules, p) {
			continue
		}
		if p.Withdrawal != "" {
			why = "(withdrawal " + p.Withdrawal + ") " + why
		}
		all = append(all, p.To+" "+why)
	}
	return all
}

// namesRecipient ignores the limits of other assets: ether that is paid to a wrapping contract comes back as tokens, and tokens do not.
func namesRecipient(rules *fsm.ChainRules, p fsm.Payment) bool {
	return slices.ContainsFunc(rules.Limits, func(l fsm.Limit) bool {
		contract := "" // the chain's own coin
		if i := slices.IndexFunc(rules.Tokens, func(t fsm.Asset) bool { return t.Symbol == l.Asset }); i >= 0 {
			contract = rules.Tokens[i].Contract
		}
		return contract == p.Token && slices.Contains(l.To, p.To)
	})
}

// isPlain reports whether a transfer only pays. A call can pay a token's contract on purpose, such as to wrap coins.
func isPlain(t *fsm.Transfer) bool { return t.Kind == fsm.KindTransfer || t.Kind == fsm.KindBatch }

// whyRescueLoses says why the funds would be lost at the rescue address of the rules, or returns "". A development cluster accepts any
// address, so that the manual's examples run there.
func whyRescueLoses(s *fsm.State, a fsm.Account, rules *fsm.WalletRules) string {
	if rules.Rescue == "" || s.Cluster().Dev {
		return ""
	}
	var tokens []fsm.Asset
	for _, c := range rules.Chains {
		tokens = append(tokens, c.Tokens...)
	}
	why := whyBurnt(a, tokens, rules.Rescue)
	if c, err := ChainOf(a.Chain); err == nil && c.SampleAddress() == rules.Rescue {
		why = "is a sample from the manual"
	}
	if why == "" {
		return ""
	}
	return fmt.Sprintf("the rescue address %s %s, so a rescue would lose the funds: set rescue to an address whose key you keep offline",
		rules.Rescue, why)
}

func checkRescueAddress(s *fsm.State, a fsm.Account, rules *fsm.WalletRules) error {
	if why := whyRescueLoses(s, a, rules); why != "" {
		return invalid("the rules: %s", why)
	}
	return nil
}

// CheckRescueAddress refuses a normal spec whose rescue address would lose the funds.
func (s Spec) CheckRescueAddress(state *fsm.State) error {
	return checkRescueAddress(state, fsm.Account{Chain: s.Chain, Network: s.Network}, &s.Rules)
}

// WithUnsafeRescue lists the wallets whose rescue address would lose their funds.
func WithUnsafeRescue(s *fsm.State) (names []fsm.KeyName) {
	for w := range s.Wallets().All("") {
		if whyRescueLoses(s, w.Account, &w.Rules) != "" {
			names = append(names, w.Key)
		}
	}
	return names
}

// mistake returns the refusal of a transaction that the rules may allow, but that the node knows to be wrong. It has CodeOK otherwise.
func (j job) mistake(w *fsm.Wallet) fsm.Result {
	t := &j.Command.Transfer
	switch {
	case j.Contradiction != "":
		return fsm.Result{Code: fsm.CodeInvalid, Message: j.Contradiction}
	case !isPlain(t):
		return fsm.Result{}
	case j.use.Op == fsm.OpSignRescue && slices.ContainsFunc(t.Payments, func(p fsm.Payment) bool { return p.To == w.Rules.Rescue }):
		if why := whyRescueLoses(j.state, w.Account, &w.Rules); why != "" {
			return fsm.Result{Code: fsm.CodeDenied, Message: fmt.Sprintf("wallet %s: %s (conclave wallet set-rules)", w.Key, why)}
		}
	}
	all := burns(w, t.ChainID, t.Payments)
	if len(all) == 0 {
		return fsm.Result{}
	}
	return fsm.Result{Code: fsm.CodeDenied, Message: fmt.Sprintf("wallet %s refuses this, because the money would be lost: %s; "+
		"to pay such an address on purpose, name it in a limit of that asset", w.Key, strings.Join(firstRecipients(all), "; "))}
}

// refuseMistake turns the assessment of a mistake into a refusal. The refusal is routine, because a customer can cause it by giving an
// address. A transfer that was signed before stays signable, since its caller may have lost the answer.
func (j *job) refuseMistake(w *fsm.Wallet) {
	a := &j.assessment
	// The caller should not wait for a limit in vain. Any other refusal of the rules or of the wallet's state comes first.
	waitsForLimit := a.Refusal == fsm.RefusedLater && (a.Result.Code == fsm.CodeBudget || a.Result.Code == fsm.CodeLimit)
	if a.Result.Code != fsm.CodeOK && !waitsForLimit || a.RepeatsTransfer() {
		return
	}
	if refusal := j.mistake(w); refusal.Code != fsm.CodeOK {
		a.Result, a.Refusal, a.Routine, a.Approval, j.mistaken = refusal, fsm.RefusedNever, true, "", true
	}
}
