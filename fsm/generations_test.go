package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// newGenerations is newRenewing at the level that stops a revoked CA.
func newGenerations(t *testing.T) renewing {
	s := newRenewing(t)
	s.raiseTo(fsm.GenerationsLevel)
	return s
}

// revoke revokes the certificate of a version at its parent. No time passes, so only the order of entries counts.
func (s renewing) revoke(name fsm.KeyName, v fsm.Version, cause fsm.Cause) []fsm.Event {
	s.t.Helper()
	issuers := s.m.State().Issuers()
	chain, _ := issuers.Of(name).Chain(v)
	parent, serial, _ := strings.Cut(chain.Above[0], ":")
	r, events := s.apply(revocationOf(*issuers.Issued(fsm.KeyName(parent), serial), cause))
	if r.Code != fsm.CodeOK {
		s.t.Fatal(r)
	}
	return events
}

// issuing returns the versions of a CA under which replicas record a certificate.
func (s renewing) issuing(name fsm.KeyName) (all []fsm.Version) {
	for _, c := range s.m.State().Issuers().Of(name).Chains {
		if r, _ := s.apply(fsm.IssueCA{Issued: s.signed(name, c.Version, []byte{byte(s.index)}, s.clock.Add(aDay))}); r.Code == fsm.CodeOK {
			all = append(all, c.Version)
		}
	}
	return all
}

func (s renewing) wantIssuingVersions(name fsm.KeyName, want ...fsm.Version) {
	s.t.Helper()
	if got := s.issuing(name); !slices.Equal(got, want) {
		s.t.Fatalf("versions %v of %s issue, want %v", got, name, want)
	}
}

// chainFor has a parent sign for the primary version of k, and returns the chain without installing it.
func (s renewing) chainFor(parent fsm.KeyName) *fsm.Chain {
	v := s.m.State().KeyRecord("k").PrimaryVersion()
	above := s.signing(parent)
	c := s.signed(parent, above.Version, v.PublicKey, s.clock.Add(100*aDay))
	s.must(fsm.IssueCA{Issued: c})
	return &fsm.Chain{
		Version: v.Version, NotAfter: c.NotAfter,
		Certificates: slices.Concat([][]byte{c.Certificate}, above.Certificates), Above: slices.Concat([]string{c.ID()}, above.Above),
	}
}

func TestARevokedCAStaysStopped(t *testing.T) {
	for name, c := range map[string]struct {
		days   int // on day 51, version 2 waits, and on day 54 it issues
		escape func(renewing)
	}{
		"activate":    {51, func(s renewing) { s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionActivate, Version: 2}) }},
		"set-primary": {54, func(s renewing) { s.must(fsm.UpdateKey{Name: "k", Primary: 1}) }},
		"a date": {51, func(s renewing) {
			s.must(fsm.UpdateKey{Name: "k", Version: 2, ActivateAt: new(s.clock.Add(time.Hour))})
			s.run(1)
		}},
		"rotate": {51, func(s renewing) {
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionActivate, Version: 2})
			s.rotateByHand("k")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newGenerations(t)
			s.run(c.days - 1)
			s.must(fsm.IssueCA{Issued: s.signed("k", 1, []byte("leaf"), s.clock.Add(20*aDay))}) // so version 1 stays active
			s.run(1)
			revoked := s.signing("k").Version
			s.revoke("k", revoked, "privilege-withdrawn")
			c.escape(s)
			if s.signing("k").Version == revoked {
				t.Fatal("the command has not moved the CA to its other certificate")
			}
			s.wantIssuingVersions("k")
			if !s.m.State().Issuers().Distrusted("k") {
				t.Error("the alert has cleared")
			}
			s.turnsDown(standingOrder, fsm.CodeState, "was revoked after")

			s.rotateByHand("k")
			s.certify("k", "root", 100*aDay)
			s.wantIssuingVersions("k", s.key("k").Primary)
		})
	}
}

func TestWhichRevocationsLeaveACAInService(t *testing.T) {
	replaced := func() renewing {
		s := newGenerations(t)
		s.rotateByHand("k")
		s.certify("k", "root", 100*aDay)
		return s
	}
	s := replaced()
	s.revoke("k", 1, fsm.CauseCACompromise)
	s.wantIssuingVersions("k", 2)
	s.must(fsm.UpdateKey{Name: "k", Primary: 1}) // by mistake
	s.newCA("other", "root", 100*aDay)
	s.revoke("other", 1, fsm.CauseCACompromise)
	s.wantIssuingVersions("k", 2)

	s = replaced()
	s.revoke("k", 2, "superseded")
	s.wantIssuingVersions("k", 1)
	s.revoke("k", 2, fsm.CauseKeyCompromise)
	s.wantIssuingVersions("k")
}

func TestAStopReachesTheCAsBelow(t *testing.T) {
	s := newGenerations(t)
	s.newCA("middle", "root", 500*aDay)
	s.certify("k", "middle", 100*aDay)
	s.rotateByHand("middle")
	s.certify("middle", "root", 500*aDay)
	s.rotateByHand("k")
	s.certify("k", "middle", 100*aDay)
	s.revoke("middle", 2, fsm.CauseCACompromise)
	s.wantIssuingVersions("middle")
	s.wantIssuingVersions("k")
}

func TestOnlyALaterSignatureOfAParentEndsAStop(t *testing.T) {
	s := newGenerations(t)
	s.rotateByHand("k")
	external := &fsm.Chain{
		Version: 2, NotAfter: s.clock.Add(90 * aDay), Certificates: [][]byte{s.key("k").PrimaryVersion().PublicKey, []byte("external")},
	}
	s.must(fsm.SetIssuer{Key: "k", Chain: external})
	s.must(fsm.UpdateKey{Name: "k", Primary: 1})
	s.rotateByHand("k")
	spare := s.chainFor("root")
	s.must(fsm.UpdateKey{Name: "k", Primary: 1})
	s.revoke("k", 1, "unspecified")

	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: spare}, fsm.CodeState, "was signed before")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: external}, fsm.CodeState, "was signed before")
	s.must(fsm.UpdateKey{Name: "k", Primary: 2})
	own := changed(*external, func(c *fsm.Chain) { c.Certificates = [][]byte{append([]byte("own "), c.Certificates[0]...)} })
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: &own}, fsm.CodeState, "cannot sign its own")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: new(s.signing("k"))}, fsm.CodeInvalid, "only the cluster")
	s.turnsDown(fsm.StopIssuing{Key: "root"}, fsm.CodeInvalid, "only the revocation")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: s.chainFor("root")}, fsm.CodeState, "another parent")

	// Version 3 has a certificate of the root, although none is installed.
	s.must(fsm.UpdateKey{Name: "k", Primary: 3})
	s.newCA("own", "own", 500*aDay)
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: s.chainFor("own")}, fsm.CodeState, "another parent")
	s.wantIssuingVersions("k")
	s.must(fsm.SetIssuer{Key: "k", Chain: s.chainFor("root")})
	s.wantIssuingVersions("k", 3)
}

func TestTheRaiseStopsARevokedCA(t *testing.T) {
	s := newRenewing(t)
	s.rotateByHand("k")
	s.certify("k", "root", 100*aDay)
	s.revoke("k", 2, fsm.CauseCACompromise)
	s.wantIssuingVersions("k", 1)
	s.raiseTo(fsm.GenerationsLevel)
	s.wantIssuingVersions("k")
	s.wantIssuingVersions("root", 1)
}

func TestARestoreStopsACAWhoseRevokedVersionIsLost(t *testing.T) {
	for cause, stopped := range map[fsm.Cause]bool{"superseded": false, "cessation-of-operation": true} {
		s := newGenerations(t)
		backup := fsm.Continue(s.m.State())
		s.run(54)
		events := s.revoke("k", 2, cause)
		if _, _, err := backup.Replay(s.clock, alice, fsm.LostLog{Events: events}); err != nil {
			t.Fatal(err)
		}
		state := backup.Publish()
		if chain, _ := state.Issuers().Signing("k"); (chain.CheckMayIssue(state) != nil) != stopped {
			t.Errorf("%s: after the restore, version %d says %v", cause, chain.Version, chain.CheckMayIssue(state))
		}
	}
}

func TestNothingMovesToAnotherRootByItself(t *testing.T) {
	for _, level := range []uint32{5, 6} {
		s := newRenewing(t)
		s.raiseTo(level)
		s.certify("root", "root", 100*aDay)
		s.certify("k", "root", 100*aDay)
		s.must(standingOrder)
		s.rotateByHand("root")
		s.certify("root", "root", 5000*aDay)
		if _, err := s.m.State().Issuers().RenewalParent(s.m.State().KeyRecord("k"), s.clock); !strings.Contains(err.Error(), "another root") {
			t.Fatalf("the obstacle is not known from the start: %v", err)
		}
		s.run(60)
		s.wantStates(fsm.StateActive)

		// This is what release 0.6 proposes.
		move := fsm.ExecuteDue{Material: ownMaterial(s.index)}
		for _, d := range s.m.State().Schedule().Due(s.clock, 9, nil) {
			if d.Kind == fsm.DueRenew {
				move.Due = d
			}
		}
		move.Renewed = &fsm.Renewed{Checked: s.index, Issued: s.signed("root", 2, move.Material.PublicKey, s.clock.Add(100*aDay))}
		if r, _ := s.apply(move); (r.Code == fsm.CodeOK) != (level == 5) {
			t.Errorf("at level %d: %+v", level, r)
		}
	}
}

// The last version under the old root is cut short, so its own renewal can be due almost as soon as it takes over. The notice is then
// short, but the whole safety margin must remain for the move.
func TestABlockedMoveIsKnownWhileTheSafetyMarginRemains(t *testing.T) {
	const leafLife, margin, renewalCycle = 30 * aDay, 17 * aDay, 51 * aDay
	shortestNotice := margin
	for rootLife := 100 * aDay; rootLife <= 100*aDay+renewalCycle; rootLife += aDay {
		s := newRenewing(t)
		s.raiseTo(6)
		s.certify("root", "root", rootLife)
		s.certify("k", "root", 100*aDay)
		s.must(standingOrder)
		s.rotateByHand("root")
		s.certify("root", "root", 5000*aDay)
		for {
			state := s.m.State()
			if left := s.signing("k").NotAfter.Sub(s.clock); left < leafLife+margin {
				t.Fatalf("root of %s: the CA expires in %s, and no blocked renewal is near", rootLife, left)
			}
			due, near := state.Schedule().NextRenewal(state.KeyRecord("k"), s.clock)
			if _, err := state.Issuers().RenewalParent(state.KeyRecord("k"), s.clock); near && err != nil {
				if !strings.Contains(err.Error(), "another root") {
					t.Fatalf("root of %s: %v", rootLife, err)
				}
				shortestNotice = min(shortestNotice, due.Sub(s.clock))
				break
			}
			s.run(1)
		}
	}
	if shortestNotice < 0 || shortestNotice > 2*aDay {
		t.Errorf("the shortest notice is %s", shortestNotice)
	}
}

// publishingByHand has given version 2 of k a certificate with two days of publication.
func publishingByHand(t *testing.T) renewing {
	s := newGenerations(t)
	s.rotateByHand("k")
	s.must(fsm.SetIssuer{Key: "k", Chain: s.chainFor("root"), PublishFor: 2 * aDay})
	return s
}

func (s renewing) wantSigningVersion(want fsm.Version) {
	s.t.Helper()
	if got := s.signing("k").Version; got != want {
		s.t.Fatalf("version %d is the issuing one, want %d", got, want)
	}
}

func TestAVersionCertifiedByHandPublishesFirst(t *testing.T) {
	suspend := func(v fsm.Version) func(renewing) {
		return func(s renewing) {
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Version: v, Reason: "r"})
			s.run(3)
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionResume, Version: v, Reason: "r"})
		}
	}
	for name, disturb := range map[string]func(renewing){
		"nothing":           func(renewing) {},
		"another rotation":  func(s renewing) { s.rotateByHand("k") },
		"suspended key":     suspend(0),
		"suspended version": suspend(2),
		"unseal ceremony": func(s renewing) {
			s.run(1)
			start := unsealRequest("u", "nonce", "ada")
			s.must(start)
			s.must(fsm.RecordNodeUnsealed{Node: "n2", Boot: "next", Generation: 1, Ceremony: start.ID, Seen: s.index})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := publishingByHand(t)
			disturb(s)
			s.run(1)
			s.wantSigningVersion(1)
			s.wantWait(fsm.DueActivate, fsm.WaitPublication)
			if !s.may(fsm.OpSignStatus, 2) {
				t.Fatal("the waiting version signs no CRL")
			}
			s.m.State().Schedule().Losses(s.m.State().KeyRecord("k"), s.clock) // it must end
			s.run(1)
			s.wantSigningVersion(2)
			if k := s.m.State().KeyRecord("k"); !k.StartsIssuingAt(2).IsZero() {
				t.Fatalf("version 2 still waits: %+v", k.Versions)
			}
		})
	}
}

func TestWhatEndsTheWaitOfAVersionCertifiedByHand(t *testing.T) {
	s := publishingByHand(t)
	s.must(fsm.UpdateKey{Name: "k", Primary: 2})
	s.wantSigningVersion(2)
	s.must(fsm.UpdateKey{Name: "k", Primary: 1})
	s.run(3)
	s.wantSigningVersion(1)

	s = publishingByHand(t)
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionCompromise, Version: 1, Reason: "r"})
	s.run(1)
	s.wantSigningVersion(2)

	s = publishingByHand(t)
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Version: 2, Reason: "r"})
	s.run(3)
	s.rotateByHand("k")
	s.wantSigningVersion(1)

	s = publishingByHand(t)
	s.revoke("k", 1, fsm.CauseCACompromise)
	s.run(3)
	s.wantIssuingVersions("k")

	s = publishingByHand(t)
	s.revoke("k", 2, "superseded")
	s.run(3)
	s.wantSigningVersion(1)

	s = publishingByHand(t)
	s.revoke("k", 1, "superseded")
	s.run(1)
	s.wantSigningVersion(2)
}

func TestAStandingOrderOutlastsASwitchByHand(t *testing.T) {
	s := newGenerations(t)
	s.newCA("middle", "root", 500*aDay)
	s.pass(55 * aDay) // the renewal of version 1 is overdue
	s.rotateByHand("k")
	s.must(fsm.SetIssuer{Key: "k", Chain: s.chainFor("middle"), PublishFor: 5 * aDay})
	if s.key("k").Renewal != nil {
		t.Fatal("the order has lent its owner's right to another certificate")
	}
	s.must(standingOrder)
	early := renewing{retiring{new(*s.stage)}}
	early.m = fsm.Continue(s.m.State())
	s.run(4)
	s.wantStates(fsm.StateActive, fsm.StateActive)
	s.wantSigningVersion(1)
	s.run(1)
	early.pass(3 * aDay)
	early.must(fsm.UpdateKey{Name: "k", Primary: 2})
	for _, one := range []renewing{s, early} {
		if order := one.key("k").Renewal; order == nil || order.Version != 2 || order.Successor != 0 || order.Parent != "middle" {
			t.Fatalf("the order is %+v", order)
		}
	}
}

func TestAnOrderUnderAnExternalParentWaitsForTheSwitch(t *testing.T) {
	s := newGenerations(t)
	external := func(c *fsm.Chain) *fsm.Chain {
		c.Above = nil
		return c
	}
	s.must(fsm.SetIssuer{Key: "k", Chain: external(new(s.signing("k")))})
	s.must(standingOrder)
	s.pass(55 * aDay)
	s.rotateByHand("k")
	s.must(fsm.SetIssuer{Key: "k", Chain: external(s.chainFor("root")), PublishFor: 2 * aDay})
	s.wantWait(fsm.DueActivate, fsm.WaitPublication)
	s.run(2)
	if order := s.key("k").Renewal; order == nil || order.Version != 2 {
		t.Fatalf("the order is %+v", order)
	}
}

func TestWhichPublicationsAreRefusedOrSkipped(t *testing.T) {
	newRenewing(t).turnsDown(fsm.SetIssuer{Key: "k", PublishFor: aDay}, fsm.CodeUnsupported, "feature level 6")
	s := newGenerations(t)
	s.turnsDown(fsm.SetIssuer{Key: "k", PublishFor: aDay}, fsm.CodeInvalid, "needs a certificate")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: s.chainFor("root"), PublishFor: aDay}, fsm.CodeState, "issues already")
	s.rotateByHand("k")
	next := s.chainFor("root")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: next, PublishFor: -aDay}, fsm.CodeInvalid, "between a second")
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: next, PublishFor: 101 * aDay}, fsm.CodeState, "shorter time")
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Version: 2, Reason: "r"})
	s.turnsDown(fsm.SetIssuer{Key: "k", Chain: next, PublishFor: aDay}, fsm.CodeState, "only an active version")

	for _, stop := range []func(renewing){
		func(s renewing) { s.revoke("k", 1, "superseded") },
		func(s renewing) {
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Version: 1, Reason: "r"})
		},
		func(s renewing) { s.pass(101 * aDay) },
	} {
		s = newGenerations(t)
		s.rotateByHand("k")
		stop(s)
		s.must(fsm.SetIssuer{Key: "k", Chain: s.chainFor("root"), PublishFor: aDay})
		s.wantSigningVersion(2)
	}
}
