package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// Declaration is what a custodian says of himself on his card. Nobody checks it but the other custodians, who sign it with the roster. It may be empty.
type Declaration struct {
	Person       string `cbor:"1,keyasint,omitempty" json:"person,omitempty"` // full name
	Organisation string `cbor:"2,keyasint,omitempty" json:"organisation,omitempty"`
	Superior     string `cbor:"3,keyasint,omitempty" json:"superior,omitempty"` // full name; empty: nobody
}

// maxDeclared bounds each part of it, and maxException the reason of an exception, in bytes: custodians read them on one screen.
const maxDeclared, maxException = 64, 150

// Valid accepts what a card can say.
func (d Declaration) Valid() error {
	for _, text := range []string{d.Person, d.Organisation, d.Superior} {
		if validText("", text, maxDeclared) != nil {
			return invalid("a custodian's full name, organisation and superior must each be one line of at most %d bytes", maxDeclared)
		}
	}
	return nil
}

// spelling is a person's name without what differs from one hand to another: capitals, punctuation, and the order of its parts.
func spelling(name string) string {
	parts := strings.FieldsFunc(strings.Map(lower, name), func(r rune) bool { return strings.ContainsRune(" .,-_", r) })
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

// lower knows only the letters of Latin-1: Unicode's tables change with Go's releases, and replicas must agree.
func lower(r rune) rune {
	if 'A' <= r && r <= 'Z' || 'À' <= r && r <= 'Þ' {
		return r + 'a' - 'A'
	}
	return r
}

// Dependence says who, by the custodians' own words, has two shares or commands as many as the threshold; empty if nobody does. A superior commands his own share,
// and those of everybody below him. Organisations are not counted: most clusters belong to one.
func (r Roster) Dependence() string {
	for i, c := range r.Custodians {
		for _, other := range r.Custodians[:i] {
			if name := spelling(c.Declared.Person); name != "" && name == spelling(other.Declared.Person) {
				return fmt.Sprintf("%s would have two shares, as %s and as %s", c.Declared.Person, other.Name, c.Name)
			}
		}
	}
	for _, c := range r.Custodians {
		if under := r.commandedBy(c.Declared.Superior); len(under) >= max(2, int(r.Threshold)) {
			return fmt.Sprintf("by their cards, %[2]s are all under %[1]s, directly or through one another, and %[3]d custodians open the cluster", c.Declared.Superior, strings.ReplaceAll(joined(under), ",", ", "), r.Threshold)
		}
	}
	return ""
}

func (r Roster) commandedBy(superior string) (under []CustodianName) {
	if spelling(superior) == "" {
		return nil
	}
	people := []string{spelling(superior)}
	among := func(name string) bool { return spelling(name) != "" && slices.Contains(people, spelling(name)) }
	for range r.Custodians { // no chain is longer
		for _, c := range r.Custodians {
			if (among(c.Declared.Superior) || among(c.Declared.Person) || among(string(c.Name))) && !slices.Contains(under, c.Name) {
				under, people = append(under, c.Name), append(people, spelling(c.Declared.Person), spelling(string(c.Name)))
			}
		}
	}
	return under
}

// independent refuses a roster with a dependence that no reason excuses, and a reason that excuses nothing.
func (r Roster) independent() error {
	switch why := r.Dependence(); {
	case why != "" && strings.TrimSpace(r.Exception) == "":
		return refuse(CodeConflict, "%s. Choose other people or a higher threshold, or give a justification for the custodians and the log: "+
			"--exception TEXT", why)
	case why == "" && r.Exception != "":
		return invalid("these custodians need no exception: omit --exception")
	}
	return nil
}

// excused is the end of the event by which a ceremony begins.
func (r Roster) excused() string {
	if r.Exception == "" {
		return ""
	}
	return " exception=" + quote(r.Exception)
}
