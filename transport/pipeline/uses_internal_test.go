package pipeline

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TestOnlyKnownCallersAskForAnAnchor, whatever the kind of the refusal.
func TestOnlyKnownCallersAskForAnAnchor(t *testing.T) {
	record, err := usage.Open(usage.Config{Dir: t.TempDir(), Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: "b", Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer record.Close()
	d := &door{record: record, known: func(p policy.Principal) error {
		if p.ID.Name() != "ada" {
			return policy.ErrUnauthenticated
		}
		return nil
	}}
	named := func(name string) *visitor {
		return &visitor{name: name, who: policy.Principal{ID: fsm.ActorOf("c", fsm.RoleAdministrator, name)}, until: time.Now().Add(time.Hour), clock: func() (time.Time, bool) { return time.Now(), true }}
	}
	for v, asks := range map[*visitor]bool{nobody: false, named("mallory"): false, named("ada"): true} {
		_, before := record.Head()
		d.recordRefusal(&call{}, request{visitor: v}, kind.New(kind.Denied, "no", nil))
		if _, quiet := record.Head(); (quiet != before) != asks {
			t.Errorf("%q asks for an anchor: %v", v.name, !asks)
		}
	}
}

// TestARefusedUseHasItsAction, also where the caller did not come as far as its authorization: an auditor who asks who tried to sign must find him.
func TestARefusedUseHasItsAction(t *testing.T) {
	record, err := usage.Open(usage.Config{Dir: t.TempDir(), Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: "b", Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	d := &door{record: record, methods: map[string]Method{vaultpb.Crypto_Sign_FullMethodName: {Action: fsm.OpSign}}}
	d.recordRefusal(&call{}, request{method: vaultpb.Crypto_Sign_FullMethodName, subject: "k", visitor: nobody}, kind.New(kind.Unauthenticated, "it expired", nil))
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := record.Run(ctx); !errors.Is(err, context.Canceled) { // it writes once, and ends
		t.Fatal(err)
	}
	page, err := record.Read(usage.Query{Limit: 10, Filter: usage.Filter{Actions: []string{string(fsm.OpSign)}}})
	if err != nil || len(page.Entries) != 1 {
		t.Errorf("refused signatures: %+v, %v", page.Entries, err)
	}
}
