package approval

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// report adds what the node says about the request. It returns the signed terms that are not among the changes.
func (b *Brief) report(r *vaultpb.ChangeRequest, terms []fsm.Term, now time.Time) []fsm.Term {
	why := r.GetWhy()
	b.Reported = notes(b.Command, why, r.GetQuorums())
	for _, text := range r.GetWarnings() {
		b.Reported = append(b.Reported, warning(nodeWarning, text))
	}
	was, err := fsm.DecodeCommand(r.GetCurrentCommand())
	var current []fsm.Term
	if err == nil && reflect.TypeOf(was) == reflect.TypeOf(b.Command) {
		current = termsOf(was)
	}
	switch c := b.Command.(type) {
	case fsm.SetWalletRules:
		if old, typed := was.(fsm.SetWalletRules); typed && err == nil {
			b.Reported = append(b.Reported, changesOfRules(c.Rules.Changes(&old.Rules, chainName))...)
		}
	case fsm.ReleaseWallet:
		if strings.HasPrefix(why, fsm.WhyWalletHeld) { // a wallet that has only stopped has forgotten nothing
			b.Reported = append(b.Reported,
				warning("withdrawals", "the ids that were signed last may be forgotten, and could be paid again; a restore without a later "+
					"log forgets all since its backup, which is up to an hour with automatic backups, and a recovery forgets all that "+
					"were signed while the survivor was absent"),
				fact("check first", "the application has its current database, and no refusal frees a withdrawal that has a stored "+
					"transaction; an application without that rule must mark those withdrawals as signed"))
		}
	case fsm.RetireVersions:
		terms = b.leadWithRetirement(c, terms)
	case fsm.ChangeKey:
		if c.Action == fsm.ActionDestroy && b.open {
			b.Reported = append(b.Reported, destruction(c, r, now)...)
		}
	default:
		if len(current) > 0 {
			b.Changes, terms = compare(current, terms)
		}
	}
	return terms
}

// notes has why the request needs approval, and then what else the node has added.
func notes(command fsm.Command, why string, quorums []*vaultpb.Quorum) []Fact {
	cause, others := fsm.ReadNotes(command, why)
	if _, rules := command.(fsm.SetWalletRules); rules && cause != nil { // the stored text names only the first
		cause = fsm.Phrase{"at least one change allows more: ", cause}
	} else if cause == nil {
		var needs []string
		for _, q := range quorums {
			needs = append(needs, q.GetNeeds())
		}
		cause = fsm.Phrase{"a rule requires ", several(needs, len(needs)), " for this"}
	}
	all := []Fact{fact("why it needs approval", cause)}
	for _, n := range others {
		all = append(all, Fact{Name: "note", Value: n.Text, Warns: n.Warns})
	}
	return all
}

// changesOfRules puts an old address above the new one, because in a sentence nobody sees that one digit differs.
func changesOfRules(changes []fsm.RuleChange) (all []Fact) {
	for _, c := range changes {
		old, _ := c.Was.(fsm.Address)
		switch next, _ := c.Now.(fsm.Address); {
		case slices.ContainsFunc(c.Path, named("descriptor")) && c.Was == "": // the signed terms have its keys
			all = append(all, warning("change", "the wallet gets its descriptor, which can never be changed"))
		case old != "" && next != "":
			what := warning("change", c.Path, " gets another address")
			if strings.EqualFold(Short(string(old)), Short(string(next))) {
				what.write(", which begins and ends like the old one")
			}
			all = append(all, what, fact("old", old), warning("new", next))
		default:
			all = append(all, fact("change", c.Path, c.Says))
		}
	}
	return all
}

// destruction has the versions and the date. The wait begins only when the request is executed.
func destruction(c fsm.ChangeKey, r *vaultpb.ChangeRequest, now time.Time) (all []Fact) {
	const shown = 20
	var versions []fsm.Value
	for _, v := range r.GetDestroysVersions() {
		versions = append(versions, v)
	}
	if len(versions) == 1 {
		all = append(all, fact("destroys", "version ", versions[0]))
	} else if len(versions) > 1 {
		all = append(all, fact("destroys", "versions ", several(versions, shown)))
	}
	wait := cmp.Or(c.After, r.GetDestroysAfter().AsDuration())
	if wait == 0 {
		return append(all, Fact{Name: "date", Value: "after the shortest wait that the key's class allows", Vague: true})
	}
	return append(all, fact("date", plain.Date(now.Add(wait)), " at the earliest, which is ", wait, " after the request is executed"))
}

// compare pairs the present values with the signed ones. It returns the signed terms that stay as they are, so that a node which
// reports wrong values still hides none of them.
func compare(current, signed []fsm.Term) (changes []Change, rest []fsm.Term) {
	var changed []string
	for _, t := range slices.Concat(signed, current) {
		before, after := valuesOf(current, t.Name), valuesOf(signed, t.Name)
		if !reflect.DeepEqual(before, after) && !slices.Contains(changed, t.Name) {
			name := cmp.Or(updateNames[t.Name], label(strings.TrimPrefix(t.Name, "class.")))
			changed, changes = append(changed, t.Name), append(changes, Change{name, list(before), list(after)})
		}
	}
	return changes, slices.DeleteFunc(signed, func(t fsm.Term) bool { return slices.Contains(changed, t.Name) })
}

// list writes one side of a change. It quotes a user's text that could pass for no value, for several, or for both sides.
func list(values []fsm.Value) string {
	const unset = "none"
	unusual := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`,">`, r) }
	for i, v := range values {
		switch v.(type) {
		case string, fsm.Who, fsm.Actor:
			if text := fact("", v).Value; text == unset || strings.ContainsFunc(text, unusual) {
				values[i] = fsm.Quotation{Of: text}
			}
		}
	}
	return cmp.Or(fact("", fsm.JoinValues(values, ", ")).Value, unset)
}
