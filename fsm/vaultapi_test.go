package fsm_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

func clusterAtLevel2(t *testing.T) *stage {
	s := newStage(t)
	first := s.init(true)
	first.FeatureLevel = 2
	s.must(first)
	s.genesis(2, "ada", "bo", "cy")
	return s
}

func aesKey(name string, d fsm.Derivation) fsm.CreateKey {
	return fsm.CreateKey{
		ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "aes-256-gcm", Material: ownMaterial(name), Derivation: d,
	}
}

func (s *stage) nextRotation(name fsm.KeyName) fsm.Time {
	return s.m.State().Schedule().Calendar(s.m.State().KeyRecord(name)).NextRotation
}

func TestDerivedKeys(t *testing.T) {
	cluster(t, true).turnsDown(aesKey("k", fsm.DerivationHKDF), fsm.CodeUnsupported, "feature level 2")
	s := clusterAtLevel2(t)
	s.turnsDown(aesKey("k", fsm.DerivationHKDF), fsm.CodeUnsupported, "need a soft token")
	device := node("n1").Device
	device.Capabilities = []fsm.Capability{{Algorithm: "aes-256-gcm", Operations: []string{fsm.DerivesKeys}}}
	s.must(fsm.DescribeDevice{Node: "n1", Device: device})

	signer, timed := aesKey("k", fsm.DerivationHKDF), aesKey("k", fsm.DerivationConvergent)
	signer.Algorithm, timed.RotateEvery = "ed25519", time.Hour
	s.turnsDown(signer, fsm.CodeInvalid, "only AES")
	s.turnsDown(aesKey("k", 3), fsm.CodeInvalid, "only AES")
	s.turnsDown(timed, fsm.CodeInvalid, "convergent")

	s.must(aesKey("derived", fsm.DerivationHKDF))
	_, events := s.apply(aesKey("index", fsm.DerivationConvergent))
	if len(events) == 0 || !strings.Contains(events[0].Detail, "derived=true convergent=true") {
		t.Fatalf("the log says %v", events)
	}
	s.turnsDown(fsm.UpdateKey{Name: "index", RotateEvery: new(time.Hour)}, fsm.CodeInvalid, "convergent")
	s.must(fsm.RotateKey{Name: "index", ID: fsm.KeyID(uuid("index")), Version: 2, Material: ownMaterial("index", 2)})
	if derived, index := s.nextRotation("derived"), s.nextRotation("index"); derived.IsZero() || !index.IsZero() {
		t.Errorf("the class rotates the derived key at %v, and the convergent one at %v", derived, index)
	}
}

func TestAnImportCanForbidRotation(t *testing.T) {
	s, k, from := clusterAtLevel2(t), aesKey("k", fsm.DerivationNone), "n1/"+uuid("import key")
	k.NoRotation = true
	s.turnsDown(k, fsm.CodeInvalid, "imported")
	timed := k
	timed.RotateEvery = time.Hour
	s.turnsDown(fsm.ImportKey{Key: timed, ImportKey: from}, fsm.CodeInvalid, "does not allow rotation")
	s.must(fsm.ImportKey{Key: k, ImportKey: from})
	next := fsm.RotateKey{Name: "k", ID: k.ID, Version: 2, Material: ownMaterial("k", 2)}
	s.turnsDown(next, fsm.CodeInvalid, "does not allow rotation")
	s.turnsDown(fsm.UpdateKey{Name: "k", RotateEvery: new(time.Hour)}, fsm.CodeInvalid, "does not allow rotation")
	s.must(fsm.ImportVersion{Next: next, ImportKey: from})
	if at := s.nextRotation("k"); !at.IsZero() {
		t.Errorf("it rotates at %v", at)
	}
}

func TestMounts(t *testing.T) {
	shop := fsm.Mount{Folder: "shop", Path: "shop/transit", Description: "cards"}
	cluster(t, true).turnsDown(fsm.SetMount{Mount: shop}, fsm.CodeUnsupported, "feature level 2")
	s := clusterAtLevel2(t)
	for says, m := range map[string]fsm.Mount{
		"key name":   {Folder: "a b", Path: "a b"},
		"its folder": {Folder: "shop", Path: "bank"},
		"lease":      {Folder: "shop", Path: "shop", DefaultLease: time.Hour, MaxLease: time.Minute},
	} {
		s.turnsDown(fsm.SetMount{Mount: m}, fsm.CodeInvalid, says)
	}
	if !s.m.State().Grows(fsm.SetMount{Mount: shop}) {
		t.Error("a new mount takes no room")
	}
	if r := s.must(fsm.SetMount{Mount: shop}); r.Barrier == 0 {
		t.Error("the answer does not wait for the other nodes")
	}
	if _, events := s.apply(fsm.SetMount{Mount: shop}); len(events) != 0 {
		t.Errorf("a repeat is logged: %v", events)
	}
	s.must(fsm.SetMount{Mount: fsm.Mount{Path: "transit"}})

	shop.Disabled = true
	takes := func() bool {
		return slices.Contains(s.m.State().Concerned(fsm.SetMount{Mount: shop}).Also, fsm.ActionSuspend)
	}
	s.must(aesKey("shopping/k", fsm.DerivationNone))
	empty := takes()
	s.must(aesKey("shop/k", fsm.DerivationNone))
	if empty || !takes() {
		t.Errorf("disabling takes key.suspend: %t without keys, %t with one", empty, takes())
	}
	before := s.m.State().KeyRecord("shop/k")
	s.must(fsm.SetMount{Mount: shop})
	if s.m.State().KeyRecord("shop/k") != before {
		t.Error("disabling changed a key")
	}
	if err := s.m.Restore(bytes.NewReader(snapshot(t, s.m.State()))); err != nil {
		t.Fatal(err)
	}
	if all := s.m.State().Mounts(); len(all) != 2 || !reflect.DeepEqual(*all[1], shop) {
		t.Errorf("after a snapshot the mounts are %v", all)
	}
}

// exchange has the holder of a token ask for a child, and returns its id.
func (s *stage) exchange(parent, secret string, want fsm.Code) string {
	s.t.Helper()
	p, c := s.recorded(parent), fsm.ExchangeToken{Key: fingerprint(secret)}
	r, _ := s.applyEntry(fsm.Entry{Command: c, Actor: fsm.ActorOf("demo", p.Role, p.Name), Credential: p.Credential, RequestID: s.requestID()})
	if r.Code != want {
		s.t.Fatalf("exchanging %s: %+v, want %s", parent, r, want)
	}
	return c.Serial()
}

func TestAChildTokenNeverOutlastsItsParent(t *testing.T) {
	s := clusterAtLevel2(t)
	e, parent := s.tokenOrder(fsm.RoleUser, 9*time.Hour,
		warrant.Terms{TTL: 3 * time.Hour, Networks: []string{"10.0.0.0/8"}, Keys: []string{"k"}})
	if r, _ := s.applyEntry(e); r.Code != fsm.CodeOK {
		t.Fatalf("%+v", r)
	}
	first := s.exchange(parent.Serial, "one", fsm.CodeOK)
	child := s.recorded(first)
	if terms := child.Token.Terms; terms.TTL != time.Hour || fmt.Sprint(terms.Networks, terms.Keys) != "[10.0.0.0/8] [k]" ||
		child.Name != "erin" || child.NotAfter != s.recorded(parent.Serial).End() {
		t.Errorf("the child is %+v with %+v", child, child.Token)
	}
	s.exchange(parent.Serial, "one", fsm.CodeInvalid)
	s.exchange(first, "a grandchild", fsm.CodeDenied)
	s.exchange("a1", "of a certificate", fsm.CodeDenied)

	s.clock = s.clock.Add(2 * time.Hour)
	second, third := s.exchange(parent.Serial, "two", fsm.CodeOK), s.exchange(parent.Serial, "three", fsm.CodeOK)
	if s.m.State().CertificateRecord(first) != nil {
		t.Error("an expired child is kept")
	}
	s.must(fsm.RevokeToken{ID: second, Reason: "done"})
	if s.recorded(parent.Serial).RevokedAt != 0 || s.recorded(third).RevokedAt != 0 {
		t.Error("revoking a child revoked more")
	}
	s.must(fsm.RevokeToken{ID: parent.Serial, Reason: "leaked"})
	if s.recorded(third).RevokedAt == 0 {
		t.Error("a child is valid after its parent was revoked")
	}
}

func TestLimitOfChildTokens(t *testing.T) {
	s := clusterAtLevel2(t)
	parent, _ := s.token(fsm.RoleUser)
	child := s.recorded(s.exchange(parent, "one", fsm.CodeOK))
	var more []record
	for i := 1; i < fsm.MaxChildTokens; i++ {
		child.Serial = fmt.Sprintf("%032x", i)
		more = append(more, row(child))
	}
	s.add(more...)
	s.exchange(parent, "one too many", fsm.CodeLimit)
}

func TestAMountsOptions(t *testing.T) {
	s := clusterAtLevel2(t)
	with := func(name, value string) fsm.SetMount {
		return fsm.SetMount{Mount: fsm.Mount{Folder: "shop", Path: "shop", Options: []fsm.Label{{Name: name, Value: value}}}}
	}
	s.turnsDown(with("class", "low"), fsm.CodeUnsupported, "feature level 3")
	s.raiseTo(3)
	s.turnsDown(with("class", "none"), fsm.CodeInvalid, "does not exist")
	s.turnsDown(with("exportable", "yes"), fsm.CodeInvalid, "true or false")
	s.turnsDown(with("team", "a\nb"), fsm.CodeInvalid, "control characters")
	large := with("team", "shop")
	large.Mount.Settings = slices.Repeat([]fsm.Label{{Name: "allowed_response_headers", Value: "X-Team"}}, 100)
	s.turnsDown(large, fsm.CodeInvalid, "in total")
	for name, logged := range map[string]bool{"exportable": true, "team": false} {
		if _, events := s.apply(with(name, "true")); len(events) == 0 || strings.Contains(events[0].Detail, name+"=true") != logged {
			t.Errorf("for the option %s, the log says %v", name, events)
		}
	}

	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name = "manual"
	s.must(fsm.CreateClass{Class: class})
	orphan := with("class", "manual")
	s.must(orphan)
	s.must(fsm.DeleteClass{Name: "manual"})
	orphan.Mount.Disabled = true
	s.must(orphan)
}
