package fsm_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func hardwareCluster(t *testing.T) *stage {
	t.Helper()
	s := newStage(t)
	founding := s.init(false)
	founding.Node.Device.HardwareSafe = true
	s.must(founding)
	for _, id := range []string{"n2", "n3"} {
		s.admit(changed(node(id), func(n *fsm.Node) { n.Device.HardwareSafe = true }))
	}
	s.genesis(2, "ada", "bo", "cy")
	s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
	return s
}

func importInto(name, class string) fsm.ImportKey {
	key := issuingKey(name, "")
	key.Class, key.Material.HardwareSafe, key.Material.PublicKey = class, false, []byte(name)
	return fsm.ImportKey{Key: key, ImportKey: "n1/" + uuid("import key")}
}

// wantNeedsCustodians executes a command that needs two custodians, and no fewer.
func (s *stage) wantNeedsCustodians(c fsm.Command) {
	s.t.Helper()
	id := s.asks(c)
	if why := s.m.State().Approvals().Request(id).Why; !strings.Contains(why, "made outside the cluster") {
		s.t.Errorf("the custodians are told: %s", why)
	}
	for _, name := range []string{"ada", "bo"} {
		s.asks(c)
		s.by(custodian(name), fsm.CodeOK, s.verdict(custodian(name), id, true))
	}
	s.must(c)
}

func TestCustodiansAdmitAnImportedKeyToAHardwareOnlyClass(t *testing.T) {
	s := hardwareCluster(t)
	s.must(importInto("old", fsm.ClassStandard))
	move := fsm.SetKeyClass{Name: "old", Class: fsm.ClassCritical}
	s.turnsDown(importInto("root", fsm.ClassPublicTrust), fsm.CodeUnsupported, "without a hardware boundary")
	s.turnsDown(move, fsm.CodeConflict, "without a hardware boundary")

	s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
	root := importInto("root", fsm.ClassPublicTrust)
	s.wantNeedsCustodians(root)
	if v := s.key("root").Versions[0]; !v.Imported || !v.MadeInSoftware || v.MadeBy != "" {
		t.Errorf("the origin is lost: %+v", v)
	}
	s.wantNeedsCustodians(move)
	s.wantNeedsCustodians(fsm.SetKeyClass{Name: "old", Class: fsm.ClassPublicTrust, Reason: "it is a root"})
	next := fsm.RotateKey{Name: "root", ID: root.Key.ID, Version: 2, Material: importInto("next", "").Key.Material}
	s.wantNeedsCustodians(fsm.ImportVersion{Next: next, ImportKey: root.ImportKey})
	s.turnsDown(importInto("soft", fsm.ClassCritical).Key, fsm.CodeUnsupported, "without a hardware boundary")
}

func TestAClassDoesNotBecomeHardwareOnlyAroundAnImportedKey(t *testing.T) {
	s := hardwareCluster(t)
	s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
	change := func(name string, edit func(*fsm.Class)) fsm.UpdateClass {
		class, _ := s.m.State().Classes().Get(name)
		return fsm.UpdateClass{Class: changed(class, edit)}
	}
	for name, from := range map[string]string{"plain": fsm.ClassStandard, "strict": fsm.ClassCritical} {
		class, _ := s.m.State().Classes().Get(from)
		class.Name = name
		s.must(fsm.CreateClass{Class: class})
	}
	s.must(importInto("a", "plain"))
	s.turnsDown(change("plain", func(c *fsm.Class) { c.HardwareOnly = true }), fsm.CodeConflict, "conclave key set-class")
	s.wantNeedsCustodians(importInto("b", "strict"))
	s.must(change("strict", func(c *fsm.Class) { c.Description = "its imported keys stay" }))
}

func TestAnAdmissionNeedsHardwareOnEveryNode(t *testing.T) {
	for dev, want := range map[bool]fsm.Code{false: fsm.CodeUnsupported, true: fsm.CodeOK} {
		s := cluster(t, dev)
		s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
		s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
		if r, _ := s.apply(importInto("root", fsm.ClassCritical)); r.Code != want {
			t.Errorf("dev %t: %s: %s", dev, r.Code, r.Message)
		}
	}
}
