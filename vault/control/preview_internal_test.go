package control

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// faultyCommand dereferences nil when it is applied.
type faultyCommand struct{ *fsm.KeepTime }

func TestOnlyAPanicKeepsACommandOutOfTheLog(t *testing.T) {
	log, ctx := newLog(t), t.Context()
	if _, err := log.ReadIndex(ctx); err != nil {
		t.Fatal(err)
	}
	var written strings.Builder
	p := New(Config{Node: "n1", Replica: log.replica, Proposer: log, Logger: slog.New(slog.NewTextHandler(&written, nil))})
	e := fsm.Entry{Command: faultyCommand{}, Actor: "spiffe://demo/administrator/alice", RequestID: "00000000-0001-7000-8000-000000000001"}
	_, err := p.proposeEncoded(ctx, e, make([]byte, 8), 1)
	if !errors.Is(err, ErrBug) || log.proposed != 0 || !strings.Contains(written.String(), "stack=") {
		t.Fatalf("a command that panics: %v, %d entries proposed, and the log has: %s", err, log.proposed, &written)
	}
	if err := toFault(err).toError(); !errors.Is(err, ErrBug) || unanswered(err) {
		t.Errorf("at the node that forwarded it: %v", err)
	}
	e.Command = fsm.ChangeKey{Name: "missing", Action: fsm.ActionSuspend, Reason: "its creation is not applied yet"}
	if _, err := p.proposeEncoded(ctx, e, make([]byte, 8), 1); err != nil || log.proposed != 1 {
		t.Errorf("a command that the preview refuses: %v, %d entries proposed", err, log.proposed)
	}
}
