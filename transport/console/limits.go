package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// shownDestinations of one limit; its rules can have hundreds.
	shownDestinations = 3
	// nearlySpent is the percentage from which a bar warns.
	nearlySpent = 80
)

// limitBar is a limit and its use. Only the bar is rounded, and the text is exact.
type limitBar struct {
	Title, Chain, Says, Tone string
	To                       []string
	More                     int    // destinations that To leaves out
	Bar, Mark                string // percentages: what is spent, and where approval begins; empty: none
}

func approximately(decimal string) float64 {
	n, _ := strconv.ParseFloat(decimal, 64) // empty is zero
	return n
}

// fill draws what is spent of a total, with a mark so far beyond it.
func (b *limitBar) fill(spent, total, toMark float64) {
	if b.Tone = "good"; total <= 0 {
		return
	}
	percent := min(100, 100*spent/total)
	b.Bar = fmt.Sprintf("%.1f", percent)
	if toMark > 0 && spent+toMark < total {
		b.Mark = fmt.Sprintf("%.1f", 100*(spent+toMark)/total)
	}
	if percent >= 100 {
		b.Tone = "bad"
	} else if percent >= nearlySpent {
		b.Tone = "warn"
	}
}

func limitBars(w *vaultpb.Wallet) (all []limitBar) {
	for _, l := range w.GetLimits() {
		b := limitBar{Title: l.GetAsset(), Chain: approval.OnChain(l.GetChainId())}
		switch to := l.GetTo(); {
		case slices.Equal(to, []string{"fees"}):
			b.Title = "Fees"
		case slices.Equal(to, []string{fsm.ToAny}):
			b.To = []string{anyAddress(w, l)}
		case slices.Equal(to, []string{fsm.ToOwn}):
			b.To = []string{"its own addresses"}
		default:
			b.To, b.More = to[:min(len(to), shownDestinations)], max(0, len(to)-shownDestinations)
		}
		spent, free := approximately(l.GetSpent()), approximately(l.GetWithoutApproval())
		b.Says = fmt.Sprintf("%s %s spent. ", plain.Amount(l.GetSpent()), l.GetAsset())
		if l.GetPerPeriod() != "" {
			b.Says += fmt.Sprintf("%s of %s remains.", plain.Amount(l.GetRemaining()), plain.Amount(l.GetPerPeriod()))
			b.fill(spent, approximately(l.GetPerPeriod()), free)
		} else {
			b.Says += "The total has no limit."
			b.fill(spent, 0, 0)
		}
		if l.GetWithoutApproval() == "0" {
			b.Says += " Any more needs approval."
		} else if l.GetWithoutApproval() != "" {
			b.Says += fmt.Sprintf(" Approval is needed after another %s", plain.Amount(l.GetWithoutApproval()))
			if b.Mark != "" {
				b.Says += ", at the mark"
			}
			b.Says += "."
		}
		all = append(all, b)
	}
	return all
}

// anyAddress names the lists that narrow a limit, or says "other" if some addresses have a limit of their own.
func anyAddress(w *vaultpb.Wallet, of *vaultpb.LimitUse) string {
	for _, chain := range w.GetRules().GetChains() {
		for _, l := range chain.GetLimits() {
			if chain.GetChainId() == of.GetChainId() && l.GetAsset() == of.GetAsset() && len(l.GetAllowLists()) > 0 {
				return "the addresses in " + strings.Join(l.GetAllowLists(), ", ")
			}
		}
	}
	if slices.ContainsFunc(w.GetLimits(), func(l *vaultpb.LimitUse) bool {
		listed := !slices.ContainsFunc(l.GetTo(), func(to string) bool { return to == "fees" || to == fsm.ToAny || to == fsm.ToOwn })
		return listed && l.GetChainId() == of.GetChainId() && l.GetAsset() == of.GetAsset()
	}) {
		return "any other address"
	}
	return "any address"
}

func rescueBars(w *vaultpb.Wallet) (all []limitBar) {
	for _, budget := range w.GetRescue().GetBudgets() {
		spent := cmp.Or(budget.GetSpent(), "0")
		b := limitBar{Title: "Fees and top-ups", Chain: approval.OnChain(budget.GetChainId())}
		b.Says = fmt.Sprintf("%s of %s spent, in the chain's own coin.", plain.Amount(spent), plain.Amount(budget.GetAmount()))
		b.fill(approximately(spent), approximately(budget.GetAmount()), 0)
		all = append(all, b)
	}
	return all
}
