package access

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Past describes recorded uses of a key. Their encryption context is never known, nor are an address or a time that is zero.
type Past struct {
	policy.Call
	Who    fsm.Actor
	Action fsm.Action
	Key    fsm.KeyName

	Factor, FactorKnown bool
}

// Verdict is what a state would decide about past uses.
type Verdict struct {
	Grants []*fsm.Grant // those that allow the uses, or may

	refused  string  // why the uses are certainly refused
	approval string  // the approval that they need
	allowed  bool    // a role, a label or a grant certainly allows them, unless they are denied
	grants   []doubt // the grants that may apply
	denies   []doubt // the deny rules that may apply
}

// doubt is a rule with conditions that the record cannot settle.
type doubt struct{ rule, dependsOn string }

// Judge evaluates the uses in a state.
func (p Past) Judge(s *fsm.State) Verdict {
	q := policy.Question{
		ID: p.Who, Groups: knownGroups(s, fsm.WhoOf(p.Who)), Call: p.Call, Factor: p.Factor,
		Deed: p.Action.Deed(), On: s.OfKey(p.Key),
	}
	var v Verdict
	var missed string
	answer := q.Ask(s, func(g *fsm.Grant, unmet string) {
		known, unknown := p.split(g.Rule)
		if unknown != "" {
			unmet = q.UnmetCondition(known)
		}
		switch {
		case unmet != "" && g.Deny:
		case unmet != "":
			missed = cmp.Or(missed, "grant "+g.ID()+": "+unmet)
		case g.Deny && unknown != "":
			v.denies = append(v.denies, doubt{"deny " + g.ID(), unknown})
		case g.Deny:
			v.refused = "deny " + g.ID()
		case unknown != "":
			v.Grants = append(v.Grants, g)
			v.grants = append(v.grants, doubt{"grant " + g.ID(), unknown})
		default:
			v.Grants = append(v.Grants, g)
			v.allowed = true
		}
	})
	v.allowed = v.allowed || answer.Through != ""
	if !v.allowed && len(v.grants) == 0 {
		v.refused = cmp.Or(v.refused, missed, "no grant")
	}
	if k := q.On.Key; k != nil && !k.Destroyed() {
		if rules := s.Approvals().For(q.Deed, s.Classes().Record(k.Class)); len(rules) > 0 {
			v.approval = rules[0].Quota()
		}
	}
	return v
}

// split returns a rule without the conditions that the record cannot settle, and the names of those conditions.
func (p Past) split(r fsm.Rule) (known fsm.Rule, unknown string) {
	var names []string
	if len(r.From) > 0 && !p.From.IsValid() {
		r.From = nil
		names = append(names, "the address")
	}
	if r.Hours != "" && p.At.IsZero() {
		r.Hours = ""
		names = append(names, "the time")
	}
	deniesEveryContext := r.Deny && p.Action.Deed().AnyContext()
	if len(r.Context) > 0 && !deniesEveryContext {
		r.Context = nil
		names = append(names, "the context")
	}
	if r.Factor && !p.FactorKnown {
		r.Factor = false
		names = append(names, "the second factor")
	}
	return r, strings.Join(names, " and ")
}

// Doubtful reports whether a rule had a condition that the record could not settle.
func (v Verdict) Doubtful() bool { return len(v.grants)+len(v.denies) > 0 }

// NewRefusal says why this verdict stops uses, or may, that an earlier one let through. It is empty if it stops none.
func (v Verdict) NewRefusal(before Verdict) string {
	switch {
	case before.refused != "":
		return ""
	case v.refused != "":
		return v.refused
	case v.approval != "" && before.approval == "":
		return "it needs approval by " + v.approval
	}
	for _, d := range v.denies {
		if !slices.Contains(before.denies, d) {
			return d.String()
		}
	}
	removed := func(d doubt) bool { return !slices.Contains(v.grants, d) }
	if !v.allowed && (before.allowed || slices.ContainsFunc(before.grants, removed)) {
		return v.grants[0].String()
	}
	return ""
}

func (d doubt) String() string { return "perhaps: " + d.rule + " depends on " + d.dependsOn }
