package api

import (
	"cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// The functions of this file read messages as a node would, so that a client can compare a description with what a cluster has.

// ClassOf converts a class, so that fsm can check and compare it.
func ClassOf(c *vaultpb.Class) fsm.Class { return classFromPB(c) }

// ApprovalOf converts an approval rule.
func ApprovalOf(a *vaultpb.Approval) fsm.Approval { return approvalFromPB(a) }

// RuleOf checks the rule of a grant, and returns its normal form. Names are not looked up.
func RuleOf(g *vaultpb.Grant) (fsm.Rule, error) {
	r := changeOfGrants(&vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{g}}).Add[0].Rule
	r.Who, r.From = fsm.ShortName(g.GetWho()), policy.NormalNetworks(r.From)
	r, err := r.Normal()
	if err != nil {
		return r, err
	}
	return r, policy.CheckRule(r)
}

// NormalAuthority checks a provider or an external CA, and returns it as ListTrusted would, without secrets and denials.
func NormalAuthority(given *vaultpb.ForeignAuthority) (_ *vaultpb.ForeignAuthority, err error) {
	a := foreignFromPB(given)
	if a.Provider != nil {
		err = oidc.Complete(&a)
	} else {
		a.MaxLife = cmp.Or(a.MaxLife, foreign.DefaultLife)
		err = foreign.Check(a, "")
	}
	return foreignToPB(a), err
}

// NormalTemplate checks a template of a CA in the given class, and returns it as GetIssuer would.
func NormalTemplate(given *vaultpb.Template, issues string, class *vaultpb.Class) (*vaultpb.Template, error) {
	t, err := issuer.NormalTemplate(templateFromPB(given), fsm.Issues(issues), classFromPB(class).LongestCertificate())
	return templateToPB(t), err
}

// NormalRules checks rules for a wallet, and returns them as replicas compare them.
func NormalRules(w *vaultpb.Wallet, given *vaultpb.WalletRules) (fsm.WalletRules, error) {
	rules, err := rulesFromPB(given)
	if err != nil {
		return rules, err
	}
	account := fsm.Account{Chain: fsm.Family(w.GetChain()), Network: w.GetNetwork(), Script: w.GetScript()}
	if w.GetHd() {
		account.Extended = "not needed" // the rules depend only on whether there is one
	}
	return wallet.NormalRules(account, rules)
}
