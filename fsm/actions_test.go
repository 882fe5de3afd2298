package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// TestEveryActionIsWhole: a row that lacks a word, a right or a kind of object would leave somebody else to guess it.
func TestEveryActionIsWhole(t *testing.T) {
	objects := []string{"cluster", "node", "certificate", "token", "authority", "ceremony", "roster", "master", "class", "key", "log", "usage", "barrier", "grant", "group", "approval", "request", "factor"}
	objects = append(objects, "passkey")
	for d := range fsm.Deeds() {
		if !slices.Contains(objects, d.Action.On()) || d.Action.Verb() == "" || strings.ToLower(string(d.Action)) != string(d.Action) {
			t.Errorf("%q does not say what is done to what", d.Action)
		}
		if d.Does == "" || d.Who == fsm.ByItself && (d.Writes() || d.Uses() ||
			d.Traits&^(fsm.Level2|fsm.Level3|fsm.Level5|fsm.Level6|fsm.Level7|fsm.RestoreTraits) != 0) {
			t.Errorf("%s needs words for people, and nobody asks for what follows by itself", d.Action)
		}
		if d.Who == fsm.Members != (d.Has(fsm.Reported) && d.Who != fsm.Leaders) {
			t.Errorf("%s: what nodes say of themselves is reported, and nothing else is", d.Action)
		}
		if d.Has(fsm.Restricts) && !d.Writes() {
			t.Errorf("%s restricts, and writes nothing", d.Action)
		}
		if d.Uses() && d.Action.On() != "key" {
			t.Errorf("%s uses a key", d.Action)
		}
		uncounted := []string{"verify-mac", "seal-factor", "open-factor", "sign-status", "seal-credential", "open-credential", "tang-advertise"}
		if secret := d.Uses() && d.Has(fsm.NeedsMaster) && !slices.Contains(uncounted, d.Action.Verb()); secret != d.Has(fsm.Counted) {
			t.Errorf("%s: what uses the secret half counts against the budget, and nothing else does", d.Action)
		}
		if d.Action.Deed() != d {
			t.Errorf("%s is not found by its name", d.Action)
		}
	}
	if d := fsm.Action("key.frobnicate").Deed(); d.Who != fsm.ByItself || d.Uses() || d.Writes() {
		t.Errorf("nobody may do what is not in the table: %+v", d)
	}
}

// TestRestrictionsCanBeAppliedAgain: whoever goes on from an older state takes away again what the log says was taken away since.
func TestRestrictionsCanBeAppliedAgain(t *testing.T) {
	before := cluster(t, false)
	before.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Labels: []fsm.Label{{Name: "users", Value: "ada,bob"}}, Material: material(1)})
	after := cluster(t, false)
	after.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Labels: []fsm.Label{{Name: "users", Value: "ada,bob"}}, Material: material(1)})
	var told []fsm.Event
	for _, c := range []fsm.Command{
		fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "ada"}}},
		fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "a thief"},
		fsm.DrainNode{Node: "n2", Reason: "stolen"},
	} {
		r, events := after.apply(c)
		if r.Code != fsm.CodeOK || len(events) == 0 {
			t.Fatalf("%T: %s %s", c, r.Code, r.Message)
		}
		told = append(told, events[0])
	}
	for _, e := range told {
		e, err := fsm.DecodeEvent(e.Encode()) // as the journal gives it back
		if err != nil {
			t.Fatal(err)
		}
		c, err := fsm.DecodeCommand(e.Command)
		if err != nil {
			t.Fatalf("%s: %v", e.Action, err)
		}
		before.must(c)
	}
	is, was := before.key("k"), after.key("k")
	if is.MayUse("bob") || is.Versions[0].State != fsm.StateSuspended || before.m.State().DrainedAt("n2") == 0 {
		t.Errorf("something is still allowed (-log +applied again):\n%s", cmp.Diff(was, is))
	}
}

func TestDecodeCommandIsTotal(t *testing.T) {
	for what, data := range map[string][]byte{"nothing": nil, "no CBOR": {0xff}, "no type": {0xa0}, "too much": make([]byte, 1<<20)} {
		if c, err := fsm.DecodeCommand(data); err == nil {
			t.Errorf("%s: %+v", what, c)
		}
	}
}
