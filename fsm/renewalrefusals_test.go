package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestWhichParentsAndKeysPreventARenewal(t *testing.T) {
	// under has the order name another parent, so that the CA's own chain stays sound.
	under := func(s renewing, parent fsm.KeyName) *fsm.Key {
		k := s.copyOf("k")
		k.Renewal.Parent = parent
		return k
	}
	for name, c := range map[string]struct {
		prepare func(renewing) *fsm.Key
		says    string
	}{
		"a deactivated version": {func(s renewing) *fsm.Key {
			k := s.copyOf("k")
			k.Versions[0].State = fsm.StateDeactivated
			return k
		}, "version 1 is deactivated"},
		"an owner without credentials": {func(s renewing) *fsm.Key {
			k := s.copyOf("k")
			k.Renewal.Owner = fsm.ActorOf(clusterID, fsm.RoleUser, "nobody")
			return k
		}, "no valid certificate or API token"},
		"too many versions": {func(s renewing) *fsm.Key {
			k := s.copyOf("k")
			k.Versions = slices.Repeat(k.Versions, fsm.MaxVersions)
			return k
		}, "limit of versions"},
		"too many certificates": {func(s renewing) *fsm.Key {
			for range 31 {
				s.rotateByHand("k")
				s.certify("k", "root", 100*aDay)
			}
			s.must(standingOrder)
			return s.copyOf("k")
		}, "limit of versions"},
		"a parent without a certificate": {func(s renewing) *fsm.Key {
			s.must(issuingKey("bare", fsm.IssuesX509))
			return under(s, "bare")
		}, "bare has no certificate"},
		"a destroyed parent": {func(s renewing) *fsm.Key {
			s.destroyed("gone")
			return under(s, "gone")
		}, "not a CA of this cluster"},
		"a revoked parent": {func(s renewing) *fsm.Key {
			s.newCA("middle", "root", 1000*aDay)
			s.must(s.revokeCA("middle", 1))
			return under(s, "middle")
		}, "revoked or compromised"},
		"a compromise above the parent": {func(s renewing) *fsm.Key {
			s.newCA("upper", "root", 1000*aDay)
			s.newCA("middle", "upper", 1000*aDay)
			s.must(theftOf("upper", 0))
			return under(s, "middle")
		}, "revoked or compromised"},
		"a suspended parent, and no move to approve": {func(s renewing) *fsm.Key {
			s.changeClass(func(c *fsm.Class) { c.Approvals = []fsm.Approval{{Operation: "update", Quorum: 2}} })
			s.must(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "r"})
			return s.copyOf("k")
		}, "root cannot sign"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRenewing(t)
			k := c.prepare(s)
			if _, err := s.m.State().Issuers().RenewalParent(k, s.clock); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%v, want %q", err, c.says)
			}
		})
	}
}

// dueRenewal lets the date of the first renewal pass, and returns what a node proposes then.
func (s renewing) dueRenewal() fsm.ExecuteDue {
	s.t.Helper()
	s.pass(52 * aDay)
	c, err := s.command(s.m.State().Schedule().Due(s.clock, 1, func(d fsm.Due) bool { return d.Kind != fsm.DueRenew })[0])
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

func TestReplicasCheckEachPartOfARenewedCertificate(t *testing.T) {
	s := newRenewing(t)
	sound := s.dueRenewal()
	if !s.m.State().Grows(sound) {
		t.Error("a renewal would go ahead on a full disk")
	}
	for _, c := range []struct {
		spoil func(*fsm.Issued)
		code  fsm.Code
		says  string
	}{
		{func(c *fsm.Issued) { c.Version = 2 }, fsm.CodeConflict, "may have changed"},
		{func(c *fsm.Issued) { c.Subject = fingerprint("another") }, fsm.CodeInvalid, "not for the new version"},
		{func(c *fsm.Issued) { c.Certificate = []byte("another") }, fsm.CodeInvalid, "not for the new version"},
		{func(c *fsm.Issued) { c.NotAfter = s.clock.Add(5000 * aDay) }, fsm.CodeInvalid, "outlasts its parent"},
	} {
		spoilt := sound
		spoilt.Renewed = &fsm.Renewed{Checked: s.index, Issued: changed(sound.Renewed.Issued, c.spoil)}
		s.turnsDown(spoilt, c.code, c.says)
	}
	s.turnsDown(changed(sound, func(c *fsm.ExecuteDue) { c.Material.Generation = 9 }), fsm.CodeConflict, "generation 9")
	s.must(sound)
}

func TestARenewalMakesNoChainTooLong(t *testing.T) {
	s := newRenewing(t)
	s.newCA("middle", "root", 1000*aDay)
	s.certify("k", "middle", 100*aDay)
	s.must(standingOrder)
	parent := fsm.KeyName("root")
	for i := range fsm.MaxChain - 2 {
		name := fsm.KeyName(fmt.Sprint("level", i))
		s.newCA(name, parent, 1000*aDay)
		parent = name
	}
	s.certify("middle", parent, 1000*aDay)
	s.turnsDown(s.dueRenewal(), fsm.CodeInvalid, "in a chain of at most")
}

func TestALateRenewalKeepsTheChainThatStillIssues(t *testing.T) {
	s := newRenewing(t)
	s.pass(60 * aDay)
	s.renewOwner()
	s.must(s.dueRenewal())
	if v := s.signing("k").Version; v != 1 {
		t.Errorf("version %d issues before its CRL is published", v)
	}
}

func TestWhenTheNextRenewalIsDue(t *testing.T) {
	s := newRenewing(t)
	usual, near := s.m.State().Schedule().NextRenewal(s.copyOf("k"), s.clock)
	if usual.IsZero() || near {
		t.Fatalf("it is due at %d, near: %t", usual, near)
	}
	endsAfter := func(days int) *fsm.Dates { return &fsm.Dates{DeactivateAt: s.clock.Add(daysOf(days))} }
	for name, c := range map[string]struct {
		change func(*fsm.Key)
		want   fsm.Time
	}{
		"the key ends before its certificate": {func(k *fsm.Key) { k.Versions[0].Dates = endsAfter(60) }, 0},
		"the key ends after its certificate":  {func(k *fsm.Key) { k.Versions[0].Dates = endsAfter(200) }, usual},
		"a rotation period":                   {func(k *fsm.Key) { k.RotateEvery = 20 * aDay }, s.clock.Add(18 * aDay)},
		"a successor without a date to take over": {func(k *fsm.Key) {
			k.Versions = append(k.Versions, fsm.KeyVersion{Version: 2, State: fsm.StatePreActive, Dates: endsAfter(200)})
			k.Renewal.Successor = 2
		}, usual},
	} {
		k := s.copyOf("k")
		c.change(k)
		if at, near := s.m.State().Schedule().NextRenewal(k, s.clock); at != c.want || near {
			t.Errorf("%s: it is due at %d, want %d; near: %t", name, at, c.want, near)
		}
	}
	s.must(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "r"})
	s.wantWait(fsm.DueRenew, fsm.WaitDate) // the obstacle may be gone by then
}

func TestAStandingOrderIsRefusedOrTakenOver(t *testing.T) {
	s := newRenewing(t)
	s.turnsDown(fsm.SetRenewal{Key: "k", Life: fsm.MaxAuthorityLife + aDay}, fsm.CodeInvalid, "at most 30 years")
	s.turnsDown(fsm.EndRenewal{Key: "absent"}, fsm.CodeNotFound, "no key")

	fixed := issuingKey("fixed", fsm.IssuesX509)
	fixed.Material = ownMaterial("fixed")
	fixed.NoRotation = true
	s.must(fsm.ImportKey{Key: fixed, ImportKey: "n1/" + uuid("import")})
	s.certify("fixed", "root", 100*aDay)
	s.turnsDown(fsm.SetRenewal{Key: "fixed", Life: 100 * aDay}, fsm.CodeInvalid, "does not allow rotation")

	bob := s.hire(fsm.RoleAdministrator, "bob", "b1")
	s.by(bob, fsm.CodeOK, standingOrder)
	if owner := s.key("k").Renewal.Owner; owner != bob.id {
		t.Errorf("the owner is %s", owner)
	}
}

func TestWhichChangesAStandingOrderOutlasts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(renewing)
		stands bool
	}{
		"a change without a certificate": {func(s renewing) { s.must(fsm.SetIssuer{Key: "k"}) }, true},
		"another certificate of a CA below": {func(s renewing) {
			s.newCA("below", "k", 30*aDay)
			s.must(fsm.SetRenewal{Key: "below", Life: 30 * aDay})
			s.certify("below", "k", 30*aDay)
		}, true},
		"the compromise of a former version": {func(s renewing) {
			s.run(53)
			s.must(theftOf("k", 1))
		}, false},
		"the compromise of duplicate key material": {func(s renewing) {
			s.must(importing("copy", "ecdsa-p256", keyPair(string(s.key("k").Versions[0].PublicKey))))
			s.must(theftOf("copy", 0))
		}, false},
		"a return to the former version": {func(s renewing) {
			s.run(53)
			s.must(fsm.UpdateKey{Name: "k", Primary: 1})
		}, false},
		"a move from an external parent": {func(s renewing) {
			s.must(fsm.SetIssuer{Key: "k", Chain: new(changed(s.signing("k"), func(c *fsm.Chain) { c.Above = nil }))})
			s.must(standingOrder)
			s.certify("k", "root", 100*aDay)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRenewing(t)
			c.change(s)
			if order := s.key("k").Renewal; (order != nil) != c.stands {
				t.Errorf("the order is %+v", order)
			}
		})
	}
}

func TestOnlyTheSignerOfTheFirstCertificateIsAParent(t *testing.T) {
	s := newRenewing(t)
	chain := s.signing("k")
	chain.Certificates = slices.Concat([][]byte{[]byte("by an external CA")}, chain.Certificates)
	chain.Above = slices.Concat([]string{"forgotten:1"}, chain.Above)
	if parent := s.m.State().Issuers().ParentOf(chain); parent != "" {
		t.Errorf("the parent is %s", parent)
	}
}

func TestARestoreSkipsTheEndOfAnOrderThatItLacks(t *testing.T) {
	s := newRenewing(t)
	_, events := s.apply(fsm.EndRenewal{Key: "k"})
	for name, backup := range map[string]*stage{"the order": s.stage, "the key": cluster(t, true)} {
		if taken, _ := backup.hear(events); !slices.Equal(taken, []fsm.Taken{{}}) {
			t.Errorf("a backup without %s: %+v", name, taken)
		}
	}
}

func TestOnlyTheWaitingSuccessorOfAnX509CASignsStatusEarly(t *testing.T) {
	s := newRenewing(t)
	s.run(51)
	s.must(ofK(fsm.ActionDestroy, 2, ""))
	if s.may(fsm.OpSignStatus, 2) {
		t.Error("a successor that is to be destroyed signs status")
	}
	ssh := renewing{newRolling(t, fsm.IssuesSSH)}
	ssh.live(99)
	if ssh.may(fsm.OpSignStatus, 2) {
		t.Error("the successor of an SSH CA signs status")
	}
}

func TestASuccessorThatWasActivatedByHandGoesOnIssuing(t *testing.T) {
	s := newRenewing(t)
	s.run(51)
	s.must(ofK(fsm.ActionActivate, 2, ""))
	s.rotateByHand("k")
	if v := s.signing("k").Version; v != 2 {
		t.Errorf("version %d issues", v)
	}
}

func TestAnUnsealBesideServingNodesDelaysNoSuccessor(t *testing.T) {
	s := newRenewing(t)
	s.run(52)
	before := s.key("k").Versions[1].Dates.ActivateAt
	s.must(fsm.RecordNodeUnsealed{Node: "n2", Boot: "next", Generation: 1, Seen: s.index})
	start := unsealRequest("u", "nonce", "ada")
	s.must(start)
	s.must(fsm.RecordNodeUnsealed{Node: "n2", Boot: "next", Generation: 1, Ceremony: start.ID, Seen: s.index, Serving: true})
	if at := s.key("k").Versions[1].Dates.ActivateAt; at != before {
		t.Errorf("the successor takes over %s later", at.Sub(before))
	}
}
