package fsm

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Difference lists what an open request would change in a wallet's rules; nil for any other request. Like Words, it is for people and no
// part of the state, so it is the same at every feature level.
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

// WhyOutdated says what has happened to a wallet so that an open request for the command can no longer be executed; empty: nothing has.
// Only an attempt or its expiry closes the request, and until then people should not spend approvals on it.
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
		if k := ws.state.KeyRecord(w.Key); k.SignsBy() != OpSignTransfer {
			return fmt.Sprintf("the wallet is %s, and signs only a rescue", k.PrimaryVersion().State)
		}
		t = c.Transfer
	case SignRescue:
		t = c.Transfer
	default:
		return ""
	}
	for _, id := range t.withdrawals() { // with a nonce, the request could still replace that transaction
		if used, has := ws.state.withdrawals.Get(inWallet(w.Key, id)); has && used.Spend > r.Index && !w.Account.Chain.Replaces() {
			return fmt.Sprintf("withdrawal %s was signed in transaction %s since it was opened", id, used.Last)
		}
	}
	ofClass := ws.state.Approvals().For(DeedOf(c), ws.state.Classes().Record(ws.state.KeyRecord(w.Key).Class))
	if len(ofClass) == 0 && !reflect.DeepEqual(r.Needs, []Approval{ws.approval(w.Rules.Approvers)}) {
		return otherRules
	}
	return ""
}

// Difference has a line for each value that differs from earlier rules, with both values. It reads the structs themselves, so no field
// can be left out. The order of a list has no meaning, and is ignored.
func (r *WalletRules) Difference(was *WalletRules, f Family) []string {
	d := difference{family: f}
	d.compare("", reflect.ValueOf(*was), reflect.ValueOf(*r))
	for i := range was.Chains {
		if c := r.Chain(was.Chains[i].ChainID); c != nil {
			d.fallbacks(&was.Chains[i], c)
		}
	}
	return d.lines
}

type difference struct {
	family Family
	lines  []string
}

func (d *difference) compare(name string, was, now reflect.Value) {
	switch {
	case now.Kind() == reflect.Struct:
		for i := range now.NumField() {
			d.compare(strings.TrimPrefix(name+"."+fieldWord(now.Type().Field(i)), "."), was.Field(i), now.Field(i))
		}
	case isRuleList(now):
		d.compareLists(name, was, now)
	case ruleValue(was) != ruleValue(now):
		d.lines = append(d.lines, fmt.Sprintf("%s changes from %s to %s", name, ruleValue(was), ruleValue(now)))
	}
}

// compareLists pairs each entry with at most one earlier entry. Those without a partner are added or removed as a whole.
func (d *difference) compareLists(name string, was, now reflect.Value) {
	var earlier []reflect.Value
	for _, entry := range was.Seq2() {
		earlier = append(earlier, entry)
	}
	for _, entry := range now.Seq2() {
		i := slices.IndexFunc(earlier, func(e reflect.Value) bool { return sameSubject(e, entry) })
		if i < 0 {
			d.lines = append(d.lines, name+" adds "+ruleValue(entry))
			continue
		}
		d.compare(name+"["+d.subject(earlier[i])+"]", earlier[i], entry)
		earlier = slices.Delete(earlier, i, i+1)
	}
	for _, entry := range earlier {
		d.lines = append(d.lines, name+" removes "+ruleValue(entry))
	}
}

// fallbacks names the destinations that lose their own limit and can still be paid, because their removal looks like a tightening.
func (d *difference) fallbacks(was, now *ChainRules) {
	for _, before := range was.Limits {
		others := now.limit(before.Asset, ToAny)
		moved := slices.DeleteFunc(slices.Clone(before.To), func(to string) bool { return to == ToAny || now.limit(before.Asset, to) != others })
		if others != nil && len(moved) > 0 {
			d.lines = append(d.lines, fmt.Sprintf("on %s, %s to %s falls under the limit %s", d.family.chainName(now.ChainID), before.Asset,
				strings.Join(moved, ", "), ruleValue(reflect.ValueOf(*others))))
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
func (d *difference) subject(entry reflect.Value) string {
	switch e := entry.Interface().(type) {
	case ChainRules:
		return d.family.chainName(e.ChainID)
	case Asset:
		return e.Symbol
	case CallRule:
		return e.Method + " on " + e.Contract
	case Limit:
		if len(e.To) > 1 {
			return fmt.Sprintf("%s to %s and %d more", e.Asset, e.To[0], len(e.To)-1)
		}
		return e.Asset + " to " + strings.Join(e.To, "")
	}
	return ""
}

func isRuleList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
}

// ruleValue writes a part of the rules on one line, much as a rules file has it.
func ruleValue(v reflect.Value) string {
	var parts []string
	switch {
	case v.Kind() == reflect.Bool:
		return strconv.FormatBool(v.Bool())
	case v.IsZero(), v.Kind() == reflect.Slice && v.Len() == 0:
		return "unset"
	case v.Kind() == reflect.Pointer:
		return ruleValue(v.Elem())
	case v.Kind() == reflect.String:
		return strconv.Quote(v.String())
	case isRuleList(v):
		for _, entry := range v.Seq2() {
			parts = append(parts, ruleValue(entry))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case v.Kind() == reflect.Slice:
		return base64.StdEncoding.EncodeToString(v.Bytes())
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if text := ruleValue(value); text != "unset" {
				parts = append(parts, fieldWord(field)+": "+text)
			}
		}
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return fmt.Sprint(v.Interface())
}
