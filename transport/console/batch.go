package console

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/approval"
)

// signedTerms divides the terms of a request into those that its page shows, and the payments that it folds.
type signedTerms struct{ Shown, Folded []approval.Fact }

// Terms folds the payments that follow a batch's largest ones, so that the verdict stays within reach on a phone. The headline has their
// total, and the report warns of new recipients. No other term is folded, because nothing else on the page accounts for it.
func (r request) Terms() (terms signedTerms) {
	c, _ := r.Brief.Command.(fsm.SignTransfer)
	all := c.Transfer.Payments
	unlike := func(p fsm.Payment) bool { return p.Token != all[0].Token || p.Allowance != fsm.NoAllowance || p.Own }
	folds := len(all) > 0 && !slices.ContainsFunc(all, unlike) // otherwise the largest amounts need not matter most
	for _, f := range r.Brief.Terms {
		if folds && f.Name == "pays" {
			terms.Folded = append(terms.Folded, f)
		} else {
			terms.Shown = append(terms.Shown, f)
		}
	}
	return terms
}
