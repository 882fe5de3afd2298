package pipeline

import (
	"context"
	"log/slog"
	"testing"

	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/policy"
)

// watched is a context that counts what waits for its end.
type watched struct {
	context.Context
	waiting int
}

// Value hides the context inside: package context would wait for that one.
func (*watched) Value(any) any { return nil }

// AfterFunc is what package context calls for a context made from this one.
func (w *watched) AfterFunc(f func()) func() bool {
	w.waiting++
	return context.AfterFunc(w.Context, f)
}

// TestARefusedCallLeavesNothing: a stranger who fills the places could else make the node keep the headers of every further call for as long as a call may take.
func TestARefusedCallLeavesNothing(t *testing.T) {
	log := refusal.New(slog.New(slog.DiscardHandler), "api")
	defer log.Close()
	f := newInFlight("n1", log, func(policy.Principal) error { return nil })
	f.calls.all = 1
	f.calls.kept = 0
	first, second := &watched{Context: t.Context()}, &watched{Context: t.Context()}
	ctx, err := f.admit(first, "first", Method{})
	if _, bounded := ctx.Deadline(); err != nil || !bounded || first.waiting != 1 {
		t.Fatalf("%v, bounded %t, %d wait", err, bounded, first.waiting)
	}
	if _, err := f.admit(second, "second", Method{}); kind.Of(err) != kind.Limit || second.waiting != 0 {
		t.Errorf("%v, %d wait for the end of a call that was refused", err, second.waiting)
	}
}
