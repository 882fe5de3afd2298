package approval

import (
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Nodes before release 0.5 report present values only as text. This file reads that text, so that approvers keep their warnings during
// an upgrade.

// printed is a value that a node has sent as text. It is shown unaltered.
type printed string

// printedTerms names the values of the API's field current.
func printedTerms(words []string) (all []fsm.Term) {
	for _, word := range words {
		name, value, _ := strings.Cut(word, ": ")
		if name == "set_labels" {
			name, value, _ = strings.Cut("label "+value, "=")
		}
		all = append(all, fsm.Term{Name: name, Value: printed(value)})
	}
	return all
}

// printedDestruction reads the versions and the wait from the field current. The wait is zero if the node has not told it.
func printedDestruction(r *vaultpb.ChangeRequest) (versions []fsm.Value, wait time.Duration) {
	current := printedTerms(r.GetCurrent())
	if told, err := time.ParseDuration(fsm.FormatValue(fsm.Phrase(valuesOf(current, "after")))); err == nil {
		wait = told
	}
	return valuesOf(current, "version"), wait
}

// splitWhy separates a request's stored notes from the differences of a wallet's rules, which every node appends for older clients.
func splitWhy(r *vaultpb.ChangeRequest) (stored, differences string) {
	stored, differences, _ = strings.Cut(r.GetWhy(), "\n")
	return stored, differences
}

// replacedAddress matches a change of one of the two fields that hold a single address.
var replacedAddress = lazyregexp.New(`^(?:rescue|chains\[(.*?)\]\.tokens\[(.+)\]\.contract) changes from "(\w+)" to "(\w+)"$`)

// printedChanges gives those differences of a wallet's rules their types that deserve a warning. The others stay as they are.
func printedChanges(differences string) (all []fsm.RuleChange) {
	for line := range strings.Lines(differences) {
		line = strings.TrimSpace(line)
		c := fsm.RuleChange{Says: fsm.Phrase{line}}
		if m := replacedAddress.FindStringSubmatch(line); m != nil {
			c = fsm.RuleChange{Path: fsm.RulePath{{Name: "rescue"}}, Was: fsm.Address(m[3]), Now: fsm.Address(m[4])}
			if chain, symbol := m[1], m[2]; symbol != "" {
				c.Path = fsm.RulePath{{Name: "chains", Value: chain}, {Name: "tokens", Value: symbol}, {Name: "contract"}}
			}
		} else if strings.HasPrefix(line, "descriptor changes from unset to ") {
			c = fsm.RuleChange{Path: fsm.RulePath{{Name: "descriptor"}}, Was: ""}
		}
		all = append(all, c)
	}
	return all
}
