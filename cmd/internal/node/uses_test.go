package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// durableClass makes a class like standard, whose records are on the disk before the answer.
func (w *world) durableClass(p *process, name string) {
	w.t.Helper()
	class, _ := p.replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.UsageLog, class.Revision = name, fsm.UsageDurable, 0
	_, _, err := p.vault.Classes.Create(w.ctx(), w.admin, request(), class)
	w.must(err)
}

// listUses reads a node's usage log through another node, page by page, as operations of request ids.
func (w *world) listUses(p *process, f uses.UseFilter) (all []string) {
	w.t.Helper()
	for token := ""; ; {
		page, err := p.vault.Uses.List(w.ctx(), w.admin, f, token, 2)
		w.must(err)
		for _, u := range page.Uses {
			if fsm.Action(u.Action) != fsm.OpCertify { // by which nodes got their certificates
				all = append(all, fsm.Action(u.Action).Verb()+" "+u.RequestID)
			}
		}
		if token = page.Next; token == "" {
			return all
		}
	}
}

// TestUsesAreListedFromAnyNode: those of all nodes by their times, or one's own, across restarts, for administrators alone. Who does not answer is named.
func TestUsesAreListedFromAnyNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		first := w.unsealed(3)
		w.durableClass(first, "dear")
		for _, name := range []fsm.KeyName{"a", "b"} {
			_, _, err := first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: name, Class: "dear", Algorithm: hsm.Ed25519})
			w.must(err)
		}
		sign := func(p *process, name fsm.KeyName, id string) {
			t.Helper()
			_, err := p.vault.Crypto.Sign(usage.WithCall(w.ctx(), &usage.Call{RequestID: id}), w.admin, name, 0, message(1))
			w.must(err)
		}
		for i := range 3 {
			sign(first, "a", fmt.Sprintf("r%d", i))
		}
		sign(first, "b", "r3")
		w.stop(first.id)
		first = w.start(first.id)
		w.serving(3)
		w.within(waitTime, "it signs again", func() bool { return !first.sealed() && w.signs(first, "b") })
		sign(first, "a", "r4")
		other := w.node("n2")
		sign(other, "a", "elsewhere")
		want := func(p *process, f uses.UseFilter, want ...string) {
			t.Helper()
			if got := w.listUses(p, f); !slices.Equal(got, want) {
				t.Errorf("%+v: %q, want %q", f, got, want)
			}
		}
		want(other, uses.UseFilter{}, "sign r0", "sign r1", "sign r2", "sign r3", "sign ", "sign r4", "sign elsewhere")
		want(first, uses.UseFilter{Node: "n2"}, "sign elsewhere")
		want(other, uses.UseFilter{Node: first.id, Key: "a"}, "sign r0", "sign r1", "sign r2", "sign r4")
		want(other, uses.UseFilter{Node: first.id, Since: w.usesOf(first.id)[3].Time, Key: "b"}, "sign r3", "sign ")
		w.refusesToList(other)
		page, err := other.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{}, "", 3)
		w.must(err)
		w.isolate("n3")
		for range 2 { // the second page knows it from the first
			page, err = other.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{}, page.Next, 2)
			w.must(err)
			if len(page.Uses) != 2 || len(page.Unanswered) != 1 || page.Unanswered[0].Node != "n3" {
				t.Errorf("%+v", page)
			}
			w.rejoin("n3")
		}
		w.must(w.reorder(w.ctx(), other, first.id, members.NodeRemove))
		for _, f := range []uses.UseFilter{{}, {Key: "a"}} { // its uses went with it, and an empty list would say that there were none
			page, err = other.vault.Uses.List(w.ctx(), w.admin, f, "", 10)
			w.must(err)
			if len(page.Unanswered) != 1 || page.Unanswered[0].Node != first.id || !strings.Contains(page.Unanswered[0].Err.Error(), "it left the cluster on ") {
				t.Errorf("%+v", page)
			}
		}
		_, err = other.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{Node: first.id}, "", 10)
		if !errors.Is(err, guard.ErrNotFound) || !strings.Contains(err.Error(), "it left") {
			t.Error(err)
		}
		w.stop(first.id)
	})
}

// TestAnAnswerNamesWhatANodeLacks: files that were moved away, and what a crash may have taken.
func TestAnAnswerNamesWhatANodeLacks(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		p := w.unsealed(1)
		w.stop(p.id)
		dir := filepath.Join(w.config(p.id).DataDir, datadir.UsageDir)
		l, err := usage.Open(usage.Config{Dir: dir, Key: p.rest.Logs, Node: string(p.id), Boot: "killed", Now: time.Now, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 1})
		w.must(err)
		ctx, end := context.WithCancel(w.ctx())
		ended := make(chan error, 1)
		go func() { ended <- l.Run(ctx) }()
		w.must(l.Settle(ctx, &usage.Entry{Time: time.Now(), Outcome: usage.Done}))
		before, err := filepath.Glob(filepath.Join(dir, "*.seg"))
		w.must(err)
		end()
		<-ended
		all, err := filepath.Glob(filepath.Join(dir, "*.seg"))
		w.must(err)
		for i, path := range all {
			if i != len(before)-1 { // those before it are in an archive, and the one after it, with the end in good order, was never written
				w.must(os.Remove(path))
			}
		}
		began := time.Now()
		time.Sleep(time.Second)
		p = w.start(p.id)
		page, err := p.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{}, "", 10)
		w.must(err)
		if len(page.Unanswered) != 1 || page.Unanswered[0].Node != p.id || !strings.Contains(page.Unanswered[0].Err.Error(), "its usage log begins on "+began.UTC().Format(time.RFC3339)) {
			t.Errorf("%+v", page.Unanswered)
		}
		if !slices.ContainsFunc(page.Uses, func(u uses.Use) bool { return u.Kind == usage.KindCrash }) {
			t.Errorf("no word of the crash: %+v", page.Uses)
		}
		page, err = p.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{Since: began.Add(time.Millisecond)}, "", 10)
		w.must(err)
		if len(page.Unanswered) != 0 {
			t.Errorf("all that was asked for is here: %+v", page.Unanswered)
		}
	})
}

// refusesToList tries what nobody may read, and what is not there.
func (w *world) refusesToList(p *process) {
	w.t.Helper()
	bob := w.employ(p, fsm.RoleUser, "bob")
	for _, c := range []struct {
		who   policy.Principal
		f     uses.UseFilter
		token string
		limit int
		want  error
	}{
		{who: bob, want: policy.ErrDenied},
		{who: w.admin, f: uses.UseFilter{Node: "n9"}, want: guard.ErrNotFound},
		{who: w.admin, f: uses.UseFilter{Key: "none"}, want: guard.ErrNotFound},
		{who: w.admin, token: "x", want: control.ErrInvalid}, {who: w.admin, limit: 1001, want: control.ErrInvalid}, {who: w.admin, limit: -1, want: control.ErrInvalid},
	} {
		if _, err := p.vault.Uses.List(w.ctx(), c.who, c.f, c.token, c.limit); !errors.Is(err, c.want) {
			w.t.Errorf("%+v: %v", c, err)
		}
	}
}
