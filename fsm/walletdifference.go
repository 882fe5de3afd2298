package fsm

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// WhyOutdated returns the reason why an open request for approval of a wallet's command can no longer be executed, or "" if no reason is
// known. An outdated request stays open until someone tries to execute it or it expires. The reason tells people not to spend approvals on
// it in the meantime.
func (ws Wallets) WhyOutdated(r *ChangeRequest, c Command) string {
	const otherRules = "the wallet's rules have changed since it was opened"
	w := ws.Of(KeyOf(c))
	if w == nil {
		return ""
	}
	var t Transfer
	switch c := c.(type) {
	case SetWalletRules, SetRescue:
		if w.Revision > r.Index {
			return otherRules
		}
		return ""
	case SignTransfer:
		if k := ws.state.KeyRecord(w.Key); k.SigningAction() != OpSignTransfer {
			return fmt.Sprintf("the wallet is %s, and signs only a rescue", k.PrimaryVersion().State)
		}
		t = c.Transfer
	case SignRescue:
		t = c.Transfer
	default:
		return ""
	}
	// A withdrawal that was signed after the request was opened makes the request outdated. The exception is a chain on which transactions
	// can replace each other, for example by a nonce: there the request could still replace the signed transaction.
	for _, id := range t.walletWithdrawalIDs() {
		if used, has := ws.state.withdrawals.Get(walletRecordID(w.Key, id)); has && used.Spend > r.Index && !w.Account.Chain.Replaces() {
			return fmt.Sprintf("withdrawal %s was signed in transaction %s since it was opened", id, used.Last)
		}
	}
	ofClass := ws.state.Approvals().For(DeedOf(c), ws.state.Classes().Record(ws.state.KeyRecord(w.Key).Class))
	if len(ofClass) == 0 && !reflect.DeepEqual(r.Needs, []Approval{ws.approvalRule(w.Rules.Approvers)}) {
		return otherRules
	}
	return ""
}

// RuleChange is one difference between two sets of a wallet's rules.
type RuleChange struct {
	Path     RulePath
	Says     Phrase // describes the change to the field at Path
	Was, Now Value  // the old and the new value; set only if one value replaces another
}

// RulePath locates a field in a wallet's rules, with one Term for each level of nesting. If a level is a list, the Term's value identifies
// the entry of that list, such as a token by its symbol.
type RulePath []Term

func (p RulePath) word() string {
	steps := make([]string, len(p))
	for i, step := range p {
		steps[i] = step.Name + FormatValue(optional(step.Value != nil, "[", step.Value, "]"))
	}
	return strings.Join(steps, ".")
}

// Difference describes how the rules r differ from the earlier rules was. It returns one line of text for each result of Changes.
func (r *WalletRules) Difference(was *WalletRules, f Family) (lines []string) {
	for _, c := range r.Changes(was, f.chainName) {
		lines = append(lines, FormatValue(Phrase{c.Path, c.Says}))
	}
	return lines
}

// Changes returns every difference between the rules r and the earlier rules was. It walks the rules by reflection, so that no field can be
// left out. It ignores the order of a list, which has no meaning.
func (r *WalletRules) Changes(was *WalletRules, chainName func(id uint64) string) []RuleChange {
	d := difference{chainName: chainName}
	d.compare(nil, reflect.ValueOf(*was), reflect.ValueOf(*r))
	for i := range was.Chains {
		if c := r.Chain(was.Chains[i].ChainID); c != nil {
			d.addFallbacks(&was.Chains[i], c)
		}
	}
	return d.changes
}

type difference struct {
	chainName func(id uint64) string
	changes   []RuleChange
}

func (d *difference) add(path RulePath, says ...Value) {
	d.changes = append(d.changes, RuleChange{Path: path, Says: says})
}

func (d *difference) compare(path RulePath, was, now reflect.Value) {
	switch {
	case now.Kind() == reflect.Struct:
		for i := range now.NumField() {
			d.compare(append(slices.Clip(path), Term{Name: snakeCaseName(now.Type().Field(i))}), typedField(was, i), typedField(now, i))
		}
	case isRuleList(now):
		d.compareLists(path, was, now)
	case FormatValue(ruleValue(was)) != FormatValue(ruleValue(now)):
		says := Phrase{" changes from ", ruleValue(was), " to ", ruleValue(now)}
		d.changes = append(d.changes, RuleChange{path, says, was.Interface(), now.Interface()})
	}
}

// compareLists records the differences between an old and a new list of rules. It pairs each new entry with at most one old entry, and
// compares the two. An entry without a partner is reported as a whole, as added or removed.
func (d *difference) compareLists(path RulePath, was, now reflect.Value) {
	var earlier []reflect.Value
	for _, entry := range was.Seq2() {
		earlier = append(earlier, entry)
	}
	for _, entry := range now.Seq2() {
		i := slices.IndexFunc(earlier, func(e reflect.Value) bool { return sameSubject(e, entry) })
		if i < 0 {
			d.add(path, " adds ", ruleValue(entry))
			continue
		}
		inner := slices.Clone(path)
		inner[len(inner)-1].Value = d.subject(earlier[i])
		d.compare(inner, earlier[i], entry)
		earlier = slices.Delete(earlier, i, i+1)
	}
	for _, entry := range earlier {
		d.add(path, " removes ", ruleValue(entry))
	}
}

// addFallbacks reports the destinations that lose their own limit but can still be paid, because the limit for any address (ToAny) now
// applies to them. Without this report, removing such a destination would look like a tightening of the rules.
func (d *difference) addFallbacks(was, now *ChainRules) {
	for _, before := range was.Limits {
		others := now.limit(before.Asset, ToAny)
		moved := slices.DeleteFunc(slices.Clone(before.To), func(to string) bool { return to == ToAny || now.limit(before.Asset, to) != others })
		if others != nil && len(moved) > 0 {
			d.add(nil, "on ", d.chainName(now.ChainID), ", ", before.Asset, " to ", JoinValues(Addresses(moved), ", "),
				" falls under the limit ", ruleValue(reflect.ValueOf(*others)))
		}
	}
}

// sameSubject reports whether two entries of a list are rules for the same thing, such as the same chain or the same token. Entries of a
// type that is not handled below match only if they are equal.
func sameSubject(was, now reflect.Value) bool {
	switch a := was.Interface().(type) {
	case ChainRules:
		return a.ChainID == now.Interface().(ChainRules).ChainID
	case Asset:
		return a.Symbol == now.Interface().(Asset).Symbol
	case CallRule:
		b := now.Interface().(CallRule)
		return a.Contract == b.Contract && a.Method == b.Method
	case Limit:
		b := now.Interface().(Limit)
		return a.Asset == b.Asset && slices.ContainsFunc(a.To, func(to string) bool { return slices.Contains(b.To, to) })
	}
	return reflect.DeepEqual(was.Interface(), now.Interface())
}

// subject returns a name for an entry in a list of rules, such as a token's symbol. The name is built from the fields that sameSubject
// compares.
func (d *difference) subject(entry reflect.Value) Value {
	switch e := entry.Interface().(type) {
	case ChainRules:
		return d.chainName(e.ChainID)
	case Asset:
		return e.Symbol
	case CallRule:
		return Phrase{e.Method, " on ", Address(e.Contract)}
	case Limit:
		return Phrase{e.Asset, " to ", Address(e.To[0]), optional(len(e.To) > 1, " and ", len(e.To)-1, " more")}
	}
	return ""
}

func isRuleList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
}

// ruleValue formats a part of a wallet's rules on one line, in nearly the syntax of a rules file.
func ruleValue(v reflect.Value) Value {
	const unset = Unset("unset")
	var parts []Value
	switch {
	case v.Kind() == reflect.Bool:
		return v.Bool()
	case v.IsZero(), v.Kind() == reflect.Slice && v.Len() == 0:
		return unset
	case v.Kind() == reflect.Pointer:
		return ruleValue(v.Elem())
	case v.Kind() == reflect.String:
		return Quotation{v.Interface()}
	case isRuleList(v):
		for _, entry := range v.Seq2() {
			parts = append(parts, ruleValue(entry))
		}
		return Phrase{"[", JoinValues(parts, ", "), "]"}
	case v.Kind() == reflect.Slice:
		return base64.StdEncoding.EncodeToString(v.Bytes())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if value := ruleValue(typedField(v, i)); value != unset {
				parts = append(parts, Phrase{snakeCaseName(v.Type().Field(i)), ": ", value})
			}
		}
		return Phrase{"{", JoinValues(parts, ", "), "}"}
	}
	return v.Interface()
}
