package vault_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestANodeShowsKeysByItself: while it holds a lease it asks nobody, and so no change of a key is acknowledged before it has it.
func TestANodeShowsKeysByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that only the frozen node uses up the deadline, never a busy machine
		c := vaulttest.Start(t, "n1", "n2")
		leader, other := c.Node("n1"), c.Node("n2")
		if _, _, err := leader.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "k", Algorithm: hsm.Ed25519}); err != nil {
			t.Fatal(err)
		}
		shows := func(want fsm.Version) {
			t.Helper()
			if k, _, err := other.Control.Key(t.Context(), c.Admin, "k"); err != nil || k.Primary != want {
				t.Errorf("it shows version %d, %v; want %d", k.Primary, err, want)
			}
		}
		c.Freeze("n2")
		shows(1)
		if _, _, err := other.Control.Key(t.Context(), c.Admin, "none"); !errors.Is(err, control.ErrUnavailable) {
			t.Errorf("a key that it does not know, and nobody to ask: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		id := vaulttest.Request()
		var pending *control.PendingError
		if _, _, err := leader.Keys.Rotate(ctx, c.Admin, id, "k", time.Time{}, false); !errors.As(err, &pending) {
			t.Errorf("a rotation that a node with a lease does not know of: %v", err)
		}
		shows(1)
		c.Up("n2")
		if k, _, err := leader.Keys.Rotate(t.Context(), c.Admin, id, "k", time.Time{}, false); err != nil || k.Primary != 2 {
			t.Errorf("the same request: version %d, %v", k.Primary, err)
		}
		shows(2)
		c.Down("n2")
		if _, _, err := other.Control.Key(t.Context(), c.Admin, "k"); !errors.Is(err, control.ErrUnavailable) && !errors.Is(err, guard.ErrUnavailable) {
			t.Errorf("without a lease, and nobody to ask: %v", err)
		}
	})
}

// TestAPageTokenTellsNothing: ids of keys stand in ciphertexts, and whoever has one must not learn by it that the key exists, or where its name sorts.
func TestAPageTokenTellsNothing(t *testing.T) {
	defer vault.LookAtMost(3)() // as among a hundred thousand keys
	c := vaulttest.Start(t)
	n, ada := c.Node("n1"), c.Client(fsm.RoleUser, "ada")
	users := []fsm.Label{{Name: fsm.UsersLabel, Value: "ada"}}
	var hidden fsm.Key
	for _, name := range []fsm.KeyName{"a", "b1", "b2", "b3", "b4", "b5", "c", "d", "e1", "e2", "e3", "e4"} {
		k := vault.NewKey{Name: name, Algorithm: hsm.HMACSHA256}
		if len(name) == 1 {
			k.Labels = users
		}
		made, _, err := n.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), k)
		if err != nil {
			t.Fatal(err)
		}
		if name == "b2" {
			hidden = made
		}
	}
	for _, token := range []string{string(hidden.ID), "019b3c7e-0000-7000-8000-000000000000", "nonsense", "after:", "after:no name"} {
		if page, err := n.Keys.List(t.Context(), ada, vault.KeyFilter{}, token, 0); !errors.Is(err, control.ErrInvalid) || len(page.Keys) != 0 {
			t.Errorf("token %s: %v, %v", token, page, err)
		}
	}
	list := func(who policy.Principal, f vault.KeyFilter, size int, between func()) (names []fsm.KeyName) {
		for token := ""; ; between() {
			page, err := n.Keys.List(t.Context(), who, f, token, size)
			if err != nil {
				t.Fatal(err)
			}
			for _, k := range page.Keys {
				names = append(names, k.Name)
			}
			if token = page.Next; token == "" {
				return names
			}
			if name := strings.TrimPrefix(token, "after:"); who == ada && len(name) != 1 {
				t.Errorf("the token %q names a key that is not ada's", token)
			}
		}
	}
	if got := list(ada, vault.KeyFilter{}, 1, func() {}); !slices.Equal(got, []fsm.KeyName{"a", "c", "d"}) {
		t.Errorf("ada has %v", got)
	}
	if got := list(c.Admin, vault.KeyFilter{Labels: []string{"users=ada"}}, 2, func() {}); !slices.Equal(got, []fsm.KeyName{"a", "c", "d"}) {
		t.Errorf("a filter finds %v", got)
	}
	// What was taken from her since goes on being a place in the list.
	took := false
	got := list(ada, vault.KeyFilter{}, 1, func() {
		if !took {
			took = true
			if _, _, _, err := n.Keys.Update(t.Context(), c.Admin, vaulttest.Request(), fsm.UpdateKey{Name: "a", RemoveLabels: []string{fsm.UsersLabel}}); err != nil {
				t.Fatal(err)
			}
		}
	})
	if !slices.Equal(got, []fsm.KeyName{"a", "c", "d"}) {
		t.Errorf("while a key is taken from her, ada lists %v", got)
	}
}
