package compliance

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// class makes one that is like standard, but for the usage log.
func (a *audit) class(name, usageLog string) {
	class := must(a.admin.GetClass(a.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn, class.UsageLog = name, false, usageLog
	must(a.admin.CreateClass(a.Context(), &vaultpb.CreateClassRequest{Class: class}))
}

func TestGrantsOnClassesCanReachEveryKey(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	a.cluster.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	a.cluster.Issue(fsm.RoleUser, "carl", time.Hour, 0)
	a.class("gold", "durable")
	a.key(&vaultpb.CreateKeyRequest{Name: "pay/a", Algorithm: "ed25519"})
	a.key(&vaultpb.CreateKeyRequest{Name: "shop/a", Algorithm: "ed25519"})
	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{"sign"}, Path: "class:standard"})
	a.finds(a.look(""), "grants-narrow", NotMet, "bob on class:standard")

	a.key(&vaultpb.CreateKeyRequest{Name: "vip/a", Algorithm: "ed25519", Class: "gold"})
	a.grant(&vaultpb.Grant{Who: "carl", Actions: []string{"sign"}, Path: "class:gold"})
	a.finds(a.look("pay/"), "grants-narrow", Met, "grants: 2") // the prefix does not hide vip/a from it

	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{"sign"}, Path: "class:gold"})
	a.finds(a.look(""), "grants-narrow", NotMet, "bob on class:gold")

	a.grant(&vaultpb.Grant{Who: "auditor/audrey", Deny: true, Actions: []string{"key.get"}, Path: "vip"})
	a.finds(a.look(""), "grants-narrow", NotChecked, "sees 2 of 3")
}

// What is about the whole cluster can only be granted on '*'.
func TestAGrantThatReachesNoKeyIsNarrow(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	a.cluster.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{string(fsm.ReadLog)}, Path: "*"})
	a.finds(a.look(""), "grants-narrow", Met, "grants: 1")
	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{"user"}, Path: "*"})
	a.finds(a.look(""), "grants-narrow", NotMet, "bob on *")
}

// TestAWellRunClusterMeetsControls, and it is no more than these that any cluster can meet.
func TestAWellRunClusterMeetsControls(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	says := func(f *facts, name, id string, want Verdict) {
		t.Helper()
		var got Control
		for _, c := range assess(must(loadProfile(name)), f, "test").Controls {
			if c.ID == id {
				got = c
			} else if len(c.Findings) > 0 && c.Unchecked == "" && c.Outside == "" {
				t.Errorf("%s %s can be met, and has no test", name, c.ID)
			}
		}
		if got.Verdict != want {
			t.Errorf("%s %s: want %s: %+v", name, id, want, got)
		}
	}
	a.class("gold", "durable")
	a.key(&vaultpb.CreateKeyRequest{Name: "cards/a", Algorithm: "aes-256-gcm", Class: "gold"})
	a.key(&vaultpb.CreateKeyRequest{Name: "cards/b", Algorithm: "rsa-2048", Class: "gold"})
	f := a.look("")
	f.now = time.Date(2030, 12, 31, 23, 0, 0, 0, time.UTC)
	says(f, "pci-dss-4", "10.2.1", Met)
	says(f, "nist-800-57", "5.6.3", Met)
	says(f, "iso-27001", "A.8.15", PartMet) // somebody has to read the logs
	says(f, "ccss", "2.02", PartMet)
	says(later(f, time.Hour), "nist-800-57", "5.6.3", NotMet) // 112 bits end with 2030

	cut := a.altered(func(reply any) error {
		if s, ok := reply.(*vaultpb.StatusReply); ok {
			s.GetNodes()[0].AnchorTrouble = "the usage log is behind its anchor"
		}
		return nil
	})
	says(cut, "pci-dss-4", "10.2.1", NotMet)

	a.key(&vaultpb.CreateKeyRequest{Name: "coins/a", Algorithm: "ecdsa-secp256k1"})
	f = a.look("")
	says(f, "pci-dss-4", "10.2.1", NotMet)
	says(f, "nist-800-57", "5.6.3", NotMet)
}
