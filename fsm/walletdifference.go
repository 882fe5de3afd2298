package fsm

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Difference lists what an open request would change in a wallet's rules. It returns nil for any other request.
// Like Words, its text is only for people and is not part of the state, so it is the same at every feature level.
func (ws Wallets) Difference(r *ChangeRequest) []string {
	command, _ := DecodeCommand(r.Command) // the state machine has encoded it
	set, sets := command.(SetWalletRules)
	switch w := ws.Of(set.Name); {
	case !sets || w == nil || r.Ended != "":
		return nil
	case w.Revision > r.Index:
		return []string{"the wallet's rules were replaced after this request was opened, so it cannot be executed"}
	default:
		return set.Rules.Difference(&w.Rules, w.Account.Chain)
	}
}

// WhyOutdated returns why an open request for a wallet's command can no longer be executed, or "" if no such reason is known. The request
// stays open until someone tries to execute it or it expires, and people should not spend approvals on it in the meantime.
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
	for _, id := range t.walletWithdrawalIDs() { // with a nonce, the request could still replace that transaction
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
	Says     Phrase // what happens there
	Was, Now Value  // only if one value replaces another
}

// RulePath leads to a field of the rules. A step into a list has the subject of the entry as its value.
type RulePath []Term

func (p RulePath) word() string {
	steps := make([]string, len(p))
	for i, step := range p {
		steps[i] = step.Name + Word(optional(step.Value != nil, "[", step.Value, "]"))
	}
	return strings.Join(steps, ".")
}

// Difference prints each of Changes as a line.
func (r *WalletRules) Difference(was *WalletRules, f Family) (lines []string) {
	for _, c := range r.Changes(was, f.chainName) {
		lines = append(lines, Word(Phrase{c.Path, c.Says}))
	}
	return lines
}

// Changes returns each value that differs from the earlier rules. It uses reflection, so no field can be left out.
// The order of a list has no meaning, and is ignored.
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
			d.compare(append(slices.Clip(path), Term{Name: fieldWord(now.Type().Field(i))}), typedField(was, i), typedField(now, i))
		}
	case isRuleList(now):
		d.compareLists(path, was, now)
	case Word(ruleValue(was)) != Word(ruleValue(now)):
		says := Phrase{" changes from ", ruleValue(was), " to ", ruleValue(now)}
		d.changes = append(d.changes, RuleChange{path, says, was.Interface(), now.Interface()})
	}
}

// compareLists pairs each entry with at most one earlier entry. An entry without a partner is reported as added or removed as a whole.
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

// addFallbacks reports the destinations that lose their own limit but can still be paid under ToAny. Without this
// note, their removal would look like a tightening.
func (d *difference) addFallbacks(was, now *ChainRules) {
	for _, before := range was.Limits {
		others := now.limit(before.Asset, ToAny)
		moved := slices.DeleteFunc(slices.Clone(before.To), func(to string) bool { return to == ToAny || now.limit(before.Asset, to) != others })
		if others != nil && len(moved) > 0 {
			d.add(nil, "on ", d.chainName(now.ChainID), ", ", before.Asset, " to ", Separated(Addresses(moved), ", "),
				" falls under the limit ", ruleValue(reflect.ValueOf(*others)))
		}
	}
}

// sameSubject reports whether two entries of a list are rules for the same thing. Entries of other types pair only if they are equal.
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

// subject names an entry of a list by what sameSubject compares.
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

// ruleValue writes a part of the rules on one line, much as a rules file has it.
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
		return Phrase{"[", Separated(parts, ", "), "]"}
	case v.Kind() == reflect.Slice:
		return base64.StdEncoding.EncodeToString(v.Bytes())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if value := ruleValue(typedField(v, i)); value != unset {
				parts = append(parts, Phrase{fieldWord(v.Type().Field(i)), ": ", value})
			}
		}
		return Phrase{"{", Separated(parts, ", "), "}"}
	}
	return v.Interface()
}
