package fsm

import (
	"slices"
	"strings"
	"testing"
)

// PermitFor is State.Permit for a key and a class that are in no state, so without duplicates, lockdowns and holds.
func PermitFor(op Action, c Class, k *Key, v KeyVersion, reason string) Permission {
	class := &c
	if c.Name == "" {
		class = nil
	}
	a := newAttempt(op, class, k, &v, reason)
	return a.decide()
}

// Permit is PermitFor with a key that is made for the operation, so that only the class and the version decide.
func Permit(op Action, c Class, v KeyVersion, reason string) Permission {
	var k Key
	if slices.Contains(issuerUses, op) && op != OpVerify {
		k.Issues = IssuesX509
	}
	if op == OpSignTransfer || op == OpSignRescue {
		k.Wallet = "ethereum"
	}
	if op.ServesTang() {
		k.Tang = &Tang{}
	}
	if op == OpTangAdvertise {
		k.Algorithm = tangSignerAlgorithm
	}
	return PermitFor(op, c, &k, v, reason)
}

// With every reason present at once, the answer names the first one. Removing that reason uncovers the next.
func TestTheOrderOfStops(t *testing.T) {
	s := newState()
	s.classes.Set("c", &Class{Name: "c", Export: true})
	s.tainted.Set(string(materialHash([]byte("public"), nil)), reports{secret: 1})
	s.cluster.Lockdowns, s.cluster.Hold = []Lockdown{{Selector: Selector{Class: "c"}}}, &Hold{Index: 1, Since: 100}
	k := Key{Name: "k", Class: "lost", Primary: 2, PublicOnly: true, NeverExportable: true, HeldAt: 2, Versions: []KeyVersion{
		{Version: 1, State: StateDestroyed, Exportable: true, PublicKey: []byte("public"), Suspension: &Suspension{Index: 3}},
		{Version: 2, State: StateDestroyed, ChangedIndex: 3},
	}}
	v, primary := &k.Versions[0], &k.Versions[1]
	for _, step := range []struct {
		says   string
		remove func()
	}{
		{"not even its public key remains", func() { v.State, primary.State = StateDeactivated, StateSuspended }},
		{"only the public key", func() { k.PublicOnly = false }},
		{"class is not known", func() { k.Class = "c" }},
		{"version is suspended", func() { v.State, v.Suspension = StateCompromised, nil }},
		{"version is compromised", func() { v.State = StatePreActive }},
		{"the key is suspended:", func() { primary.State = StateActive }},
		{"permanently forbidden", func() { k.NeverExportable = false }},
		{"under another name", func() { v.PublicKey = []byte("other") }},
		{"by a lockdown", func() { s.cluster.Lockdowns = nil }},
		{"could not be replayed", func() { k.HeldAt = 0 }},
		{"lost its latest entries", func() { s.cluster.Hold = nil }},
	} {
		if p := s.Permit(OpExport, &k, *v, ""); p.Allowed || !strings.Contains(p.Message, step.says) {
			t.Fatalf("want a refusal with %q, got %+v", step.says, p)
		}
		step.remove()
	}
	if p := s.Permit(OpExport, &k, *v, ""); !p.Allowed {
		t.Errorf("no reason is left, but: %s", p.Message)
	}
}
