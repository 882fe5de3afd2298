package transport_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func TestASignatureThatMayBeAnAttackersNeedsAReason(t *testing.T) {
	const (
		suspend    = vaultpb.KeyAction_KEY_ACTION_SUSPEND
		resume     = vaultpb.KeyAction_KEY_ACTION_RESUME
		deactivate = vaultpb.KeyAction_KEY_ACTION_DEACTIVATE
		compromise = vaultpb.KeyAction_KEY_ACTION_COMPROMISE
		destroy    = vaultpb.KeyAction_KEY_ACTION_DESTROY
	)
	w := newWatched(t, "n1")
	ctx, app := t.Context(), clientAs(w.c, fsm.RoleUser, "app")
	for _, c := range []struct {
		key     string
		prepare func(key string)
		refusal string // empty: it verifies
	}{
		{"deactivated", func(k string) { w.change(k, 1, deactivate) }, ""},
		{"retired", func(k string) { w.change(k, 1, deactivate, destroy) }, ""},
		{"resumed", func(k string) { w.change(k, 1, deactivate); w.change(k, 0, suspend, resume) }, ""},
		{"suspended", func(k string) { w.change(k, 0, suspend) }, "is suspended"},
		{"paused", func(k string) { w.change(k, 1, deactivate); w.change(k, 0, suspend) }, "is suspended"},
		{"compromised", func(k string) { w.change(k, 1, compromise) }, "is compromised"},
		{"doomed", func(k string) { w.change(k, 1, compromise, destroy) }, "is compromised"},
		{"locked", func(string) {
			w.c.Propose(fsm.StartLockdown{Selector: fsm.Selector{Class: fsm.ClassStandard}, Reason: "drill"})
		}, "lockdown"},
	} {
		w.key(c.key, "ed25519", "app")
		signed, err := app.Sign(ctx, &vaultpb.SignRequest{Name: c.key, Data: []byte("m")})
		must(t, err)
		w.ok(w.admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: c.key}))
		c.prepare(c.key)

		q := &vaultpb.VerifyRequest{Name: c.key, Data: []byte("m"), Signature: signed.GetSignature(), Reason: " "}
		batch, err := app.Batch(ctx, itemsOf(q))
		must(t, err)
		_, alone := app.Verify(ctx, q)
		for _, err := range []error{alone, batch.GetItems()[0].Err()} {
			refused := kind.Of(err) == kind.KeyState && strings.Contains(err.Error(), c.refusal)
			if (c.refusal == "" && err != nil) || (c.refusal != "" && !refused) {
				t.Errorf("%s: got %v, want the refusal %q", c.key, err, c.refusal)
			}
		}
		q.Reason = "audit of " + c.key
		if reply, err := app.Verify(ctx, q); err != nil || !strings.Contains(reply.GetWarning(), c.refusal) {
			t.Errorf("%s with a reason: %v, %v", c.key, reply, err)
		}
		page, err := w.c.Node("n1").Uses.Log().Read(usage.Query{Limit: 1000, Filter: usage.Filter{Principal: "user/app"}})
		must(t, err)
		if e := page.Entries[len(page.Entries)-1]; e.Reason != q.GetReason() || e.Outcome != usage.Done || e.Version != 1 {
			t.Errorf("%s: the last record is %+v", c.key, e)
		}
		q.Data, q.Reason = []byte("another message"), ""
		if _, err := app.Verify(ctx, q); kind.Of(err) != kind.NotVerified {
			t.Errorf("%s with a wrong signature: %v", c.key, err)
		}
	}
}
