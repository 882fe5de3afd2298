package node

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// TestTranslate: what the consensus says, in the words on which vault decides whether to try again.
func TestTranslate(t *testing.T) {
	t.Parallel()
	meanings := []error{control.ErrNotLeader, control.ErrOutcomeUnknown, control.ErrUnavailable}
	for _, c := range []struct{ err, want error }{
		{cluster.ErrNotLeader, control.ErrNotLeader},
		{cluster.ErrOutcomeUnknown, control.ErrOutcomeUnknown},
		{errors.Join(cluster.ErrUnreachable, cluster.ErrOutcomeUnknown), control.ErrOutcomeUnknown}, // it had been sent
		{cluster.ErrNoLeader, control.ErrUnavailable},
		{cluster.ErrUnreachable, control.ErrUnavailable},
		{cluster.ErrUnknownNode, control.ErrUnavailable},
		{cluster.ErrStopped, control.ErrUnavailable},
		{cluster.ErrNotMember, control.ErrUnavailable},
		{cluster.ErrBusy, control.ErrUnavailable}, // nothing was done: another try, or another moment
		{cluster.ErrTooLarge, nil},
		{cluster.ErrPeer, nil},
		{cluster.ErrConfig, nil},
		{context.DeadlineExceeded, nil},
		{&cluster.RemoteError{Message: "no"}, nil},
	} {
		wrapped := fmt.Errorf("asking n2: %w", c.err)
		got := translate(wrapped)
		if !errors.Is(got, c.err) {
			t.Errorf("%v lost its cause: %v", c.err, got)
		}
		for _, m := range meanings {
			if is := errors.Is(got, m); is != (m == c.want) {
				t.Errorf("%v is %v: %v", c.err, m, is)
			}
		}
	}
	if translate(nil) != nil {
		t.Error("no error became one")
	}
}

func TestTranslatePending(t *testing.T) {
	t.Parallel()
	var got *control.PendingError
	err := translate(fmt.Errorf("waiting: %w", &cluster.PendingError{Index: 7, Pending: []cluster.NodeID{"n2", "n3"}, Cause: context.DeadlineExceeded}))
	if !errors.As(err, &got) {
		t.Fatalf("it became %v", err)
	}
	if diff := cmp.Diff(&control.PendingError{Index: 7, Pending: []fsm.NodeID{"n2", "n3"}}, got); diff != "" {
		t.Error(diff)
	}
}
