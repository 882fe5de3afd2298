package record_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// cluster has two nodes and two keys, a and b; bob may use b.
func cluster(t *testing.T) (c *vaulttest.Cluster, bob policy.Principal) {
	t.Helper()
	c = vaulttest.Start(t, "n1", "n2")
	bob = c.Client(fsm.RoleUser, "bob")
	for _, k := range []vault.NewKey{{Name: "a", Algorithm: hsm.Ed25519}, {Name: "b", Algorithm: hsm.Ed25519, Labels: []fsm.Label{{Name: "users", Value: "bob"}}}} {
		if _, _, err := c.Node("n1").Keys.Create(t.Context(), c.Admin, vaulttest.Request(), k); err != nil {
			t.Fatal(err)
		}
	}
	return c, bob
}

// all reads the whole log in pages.
func all(t *testing.T, k *record.Keeper, who policy.Principal, size int) (events []fsm.Event) {
	t.Helper()
	for token := ""; ; {
		page, err := k.Events(t.Context(), who, record.EventQuery{}, token, size)
		if err != nil {
			t.Fatal(err)
		}
		if events = append(events, page.Events...); page.Next == "" {
			return events
		}
		if len(page.Events) != size {
			t.Fatalf("a page of %d events, and there are more", len(page.Events))
		}
		token = page.Next
	}
}

// TestEveryNodeTellsTheSame, whatever the size of the pages, and to administrators only.
func TestEveryNodeTellsTheSame(t *testing.T) {
	c, bob := cluster(t)
	whole := all(t, c.Node("n1").Record, c.Admin, 1000)
	if len(whole) < 10 || whole[len(whole)-1].Subject != "key/b" {
		t.Fatalf("%d events", len(whole))
	}
	if diff := cmp.Diff(whole, all(t, c.Node("n2").Record, c.Admin, 3)); diff != "" {
		t.Error(diff)
	}
	heads, err := c.Node("n2").Record.Heads(t.Context(), c.Admin)
	if err != nil || len(heads) != 2 || heads[0].Size != uint64(len(whole)) || string(heads[0].Root) != string(heads[1].Root) {
		t.Errorf("the heads are %+v, %v", heads, err)
	}
	if _, err := c.Node("n1").Record.Events(t.Context(), bob, record.EventQuery{}, "", 0); !errors.Is(err, policy.ErrDenied) {
		t.Errorf("a user reads the log: %v", err)
	}
	if _, err := c.Node("n1").Record.Events(t.Context(), c.Admin, record.EventQuery{}, "seven", 0); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("a page token that is none: %v", err)
	}
}

// TestTheLogIsSearched by actor, action and time, in pages of any size, with a subject and without.
func TestTheLogIsSearched(t *testing.T) {
	c, _ := cluster(t)
	k := c.Node("n2").Record
	whole := all(t, k, c.Admin, 1000)
	created := whole[slices.IndexFunc(whole, func(e fsm.Event) bool { return e.Subject == "key/b" })].Time.Time()
	for name, q := range map[string]record.EventQuery{
		"all":                     {},
		"an action":               {Actions: []string{"key.create"}},
		"all of a kind":           {Actions: []string{"key.", "node.admit"}},
		"no such action":          {Actions: []string{"key"}},
		"a name":                  {Actor: "n1"},
		"a role and name":         {Actor: "node/n1"},
		"an identity":             {Actor: string(whole[0].Actor)},
		"a part of a name":        {Actor: "1"},
		"since":                   {Since: created},
		"since a moment too late": {Since: created.Add(time.Hour)},
		"until":                   {Until: created},
		"a subject":               {Subject: "key/b", Actions: []string{"key.activate"}},
		"a subject, before it":    {Subject: "key/b", Until: created},
		"all but some":            {Except: []string{"key.create", "node."}},
		"together":                {Actor: "n1", Actions: []string{"node."}, Since: whole[2].Time.Time(), Until: created},
	} {
		var want []fsm.Event
		for _, e := range whole {
			at, actor := e.Time.Time(), string(e.Actor)
			kind, _, _ := strings.Cut(string(e.Action), ".")
			if (q.Subject == "" || q.Subject == e.Subject) && !at.Before(q.Since) && (q.Until.IsZero() || at.Before(q.Until)) &&
				(q.Actor == "" || slices.Contains([]string{actor, path.Base(actor), path.Base(path.Dir(actor)) + "/" + path.Base(actor)}, q.Actor)) &&
				!slices.Contains(q.Except, string(e.Action)) && !slices.Contains(q.Except, kind+".") &&
				(q.Actions == nil || slices.Contains(q.Actions, string(e.Action)) || slices.Contains(q.Actions, kind+".")) {
				want = append(want, e)
			}
		}
		for i, size := range []int{1, 1, 2, 2, 1000, 1000} {
			q.NewestFirst = i%2 == 1
			var got []fsm.Event
			for token := ""; ; {
				page, err := k.Events(t.Context(), c.Admin, q, token, size)
				if err != nil {
					t.Fatal(err)
				}
				if got = append(got, page.Events...); page.Next == "" {
					break
				}
				token = page.Next
			}
			if q.NewestFirst {
				slices.Reverse(got)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s, pages of %d, newest first %t: %s", name, size, q.NewestFirst, diff)
			}
		}
	}
	for name, q := range map[string]record.EventQuery{"a thousand actions": {Actions: make([]string, 1000)}, "a name without its kind": {Subject: "payments/eu"}} {
		if _, err := k.Events(t.Context(), c.Admin, q, "", 0); !errors.Is(err, control.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestAProofLeadsToTheRoot that the checkpoint beside it names.
func TestAProofLeadsToTheRoot(t *testing.T) {
	c, bob := cluster(t)
	page, err := c.Node("n2").Record.Prove(t.Context(), bob, "b", 0, "", 0)
	if err != nil || len(page.Events) == 0 {
		t.Fatalf("%d events, %v", len(page.Events), err)
	}
	if want := fmt.Sprintf("/key-events\nb\n%d\n%d\n", len(page.Events), page.Size); !strings.Contains(page.Count, want) {
		t.Errorf("the count says %q, not %q", page.Count, want)
	}
	if short, err := c.Node("n2").Record.Prove(t.Context(), bob, "b", 0, "", 1); err != nil || !strings.Contains(short.Count, fmt.Sprintf("b\n%d\n", len(page.Events))) {
		t.Errorf("the count of a first page with one event: %q, %v", short.Count, err)
	}
	for _, e := range page.Events {
		if err := tlog.CheckRecord(e.Path, int64(page.Size), tlog.Hash(page.Checkpoint.Root), int64(e.Leaf), tlog.RecordHash(e.Data)); err != nil {
			t.Errorf("leaf %d: %v", e.Leaf, err)
		}
	}
	if _, err := c.Node("n2").Record.Prove(t.Context(), bob, "a", 0, "", 0); !errors.Is(err, policy.ErrDenied) {
		t.Errorf("somebody else's key: %v", err)
	}
}

// TestAWatchShowsWhatOneMaySee, and goes on where another ended.
func TestAWatchShowsWhatOneMaySee(t *testing.T) {
	c, bob := cluster(t)
	seen := func(who policy.Principal, q record.WatchQuery) (subjects []string, next uint64) {
		ctx, end := context.WithCancel(t.Context())
		defer end()
		err := c.Node("n2").Record.Watch(ctx, who, q, func(b record.WatchBatch) error {
			for _, e := range b.Events {
				if !strings.HasPrefix(e.Subject, "key/"+fsm.OwnKeys) {
					subjects = append(subjects, e.Subject)
				}
			}
			if next = b.Next; next == c.Node("n2").Replica.State().Tree().Size {
				end()
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return slices.Compact(subjects), next // a creation is more than one event
	}
	if got, _ := seen(bob, record.WatchQuery{}); !cmp.Equal(got, []string{"key/b"}) {
		t.Errorf("bob sees %q", got)
	}
	keys, next := seen(c.Admin, record.WatchQuery{Prefix: "key/"})
	if !cmp.Equal(keys, []string{"key/a", "key/b"}) {
		t.Errorf("an administrator sees %q", keys)
	}
	if again, _ := seen(c.Admin, record.WatchQuery{From: next}); len(again) != 0 {
		t.Errorf("heard twice: %q", again)
	}
}
