package custodian

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// guidance adapts an appointment or a roster to a guided recovery. The zero value is for a ceremony that stands alone.
type guidance struct {
	active bool
	// since is the roster version with which the epoch began. Earlier appointments were revoked with their epoch.
	since uint32
	// keyQuestion ends the question about the administrator.
	keyQuestion string
	// agreed means that the custodian has confirmed this administrator already.
	agreed bool
	// heard has the questions about nodes that the custodian has confirmed. If joins is set, they are not asked again.
	heard map[string]bool
	joins bool
}

// keyQuestion asks for the comparison of the administrator's key with the person who can vouch for it.
func (r Recovery) keyQuestion() string {
	who := r.Administrator
	switch {
	case r.Request != nil && r.Plan.KeyMaker == epoch.ByOperator:
		return fmt.Sprintf("\nThe request includes the key of %s. %s?", who.Name, wordsQuestion(*r.Request))
	case r.Request != nil:
		return fmt.Sprintf("%sDid %s read you the same words, in person or by telephone?", keyInWords("the key of "+who.Name, who.Key), who.Name)
	case r.Plan.KeyMaker == epoch.ByOperator:
		return keyInDigits(*who, "the operator")
	case r.Plan.KeyMaker == epoch.ByOwner:
		return keyInDigits(*who, who.Name)
	}
	return keyInDigits(*who, "the person who generated it ("+who.Name+", or the operator)")
}

func keyInDigits(who Candidate, reader string) string {
	return fmt.Sprintf("  SHA-256 of the key of %s:%sDid %s read you the same two lines, in person or by telephone?",
		who.Name, spoken(who.Key), reader)
}

// keyInWords also has the digits, which a script passes with --key.
func keyInWords(what string, f fsm.Fingerprint) string {
	return fmt.Sprintf("  Fingerprint: %s\n\nThe verification words for %s are:\n\n  %s\n\n",
		f.Spoken("\n               "), what, ceremony.Words(f, "\n  "))
}

// readByOperator asks about a new node's keys, which the operator reads from that machine.
func (t talk) readByOperator(ctx context.Context, q nodeQuestion) error {
	question := fmt.Sprintf("%sNode %s will receive shares.\n%sDid the operator read you the same words from the machine of %[2]s?",
		q.about, q.node.ID, keyInWords("the keys of node "+string(q.node.ID), q.node.Fingerprint()))
	if t.o.guided.joins && t.o.guided.heard[question] {
		return nil
	}
	if err := t.asks(ctx, question, q.still); err != nil {
		return fmt.Errorf("the keys of node %s: %w", q.node.ID, err)
	}
	t.o.guided.heard[question] = true
	return nil
}
