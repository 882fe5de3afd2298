package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// renewing is a cluster in which the CA k, with leaves of 30 days, renews itself under root. Its first renewal is due on day 51.
type renewing struct{ retiring }

var standingOrder = fsm.SetRenewal{Key: "k", Life: 100 * aDay}

func newRenewing(t *testing.T) renewing {
	s := renewing{retiring{cluster(t, true)}}
	s.raiseTo(5)
	s.must(fsm.CreateClass{Class: storing(0)})
	s.must(fsm.CreateClass{Class: rootClass()})
	s.newCA("root", "root", 5000*aDay)
	s.newCA("k", "root", 100*aDay)
	s.allowLeaves("k", 30*aDay)
	s.must(standingOrder)
	return s
}

func rootClass() fsm.Class { return changed(storing(0), func(c *fsm.Class) { c.Name = "roots" }) }

func (s renewing) newCA(name, parent fsm.KeyName, life time.Duration) {
	k := issuingKey(string(name), fsm.IssuesX509)
	k.Material = ownMaterial(name)
	k.Class = storing(0).Name
	if name == parent {
		k.Class = rootClass().Name
	}
	s.must(k)
	s.certify(name, parent, life)
}

func (s renewing) allowLeaves(name fsm.KeyName, life time.Duration) {
	s.must(fsm.SetTemplate{Key: name, Template: fsm.Template{Name: "web", Names: []string{"dns:*"}, Life: life, MaxLife: life}})
}

func (s renewing) signed(by fsm.KeyName, v fsm.Version, public []byte, until fsm.Time) fsm.Issued {
	return fsm.Issued{
		Key: by, Version: v, Serial: fmt.Sprint(s.index), Names: []string{"cn:CA"}, NotAfter: until,
		Subject: sha256.Sum256(public), Certificate: fmt.Appendf(nil, "%d %s", s.index, public),
	}
}

// certify gives the primary version a certificate by hand.
func (s renewing) certify(name, parent fsm.KeyName, life time.Duration) {
	v := s.m.State().KeyRecord(name).PrimaryVersion()
	c := s.signed(parent, s.m.State().KeyRecord(parent).Primary, v.PublicKey, s.clock.Add(life))
	s.must(fsm.IssueCA{Issued: c})
	chain := fsm.Chain{Version: v.Version, Certificates: [][]byte{c.Certificate}, NotAfter: c.NotAfter, Above: []string{c.ID()}}
	if name != parent {
		chain.Certificates = append(chain.Certificates, s.signing(parent).Certificates...)
		chain.Above = append(chain.Above, s.signing(parent).Above...)
	}
	s.must(fsm.SetIssuer{Key: name, Chain: &chain})
}

func (s renewing) renewOwner() {
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleAdministrator, "alice", "a1", s.clock)})
}

func (s renewing) rotateByHand(name fsm.KeyName) {
	k := s.m.State().KeyRecord(name)
	s.must(fsm.RotateKey{Name: name, ID: k.ID, Version: fsm.Version(len(k.Versions) + 1), Material: ownMaterial(s.index)})
}

func (s renewing) signing(name fsm.KeyName) fsm.Chain {
	c, _ := s.m.State().Issuers().Signing(name)
	return c
}

// command is what a node proposes for a date.
func (s renewing) command(d fsm.Due) (fsm.ExecuteDue, error) {
	c := fsm.ExecuteDue{Due: d, Material: ownMaterial(s.index)}
	if d.Kind != fsm.DueRenew {
		return c, nil
	}
	state := s.m.State()
	k := state.KeyRecord(fsm.KeyName(d.Subject))
	above, err := state.Issuers().RenewalParent(k, s.clock)
	if err == nil {
		until := min(s.clock.Add(k.Renewal.Life), state.Issuers().End(state.KeyRecord(k.Renewal.Parent), above))
		c.Renewed = &fsm.Renewed{Checked: s.index, Issued: s.signed(k.Renewal.Parent, above.Version, c.Material.PublicKey, until)}
	}
	return c, err
}

// run does the scheduler's work once a day.
func (s renewing) run(days int) {
	s.t.Helper()
	waits := func(d fsm.Due) bool {
		_, err := s.command(d)
		return err != nil || s.m.State().Schedule().AwaitsRotation(d)
	}
	for range days {
		s.pass(aDay + time.Minute)
		for range 20 {
			due := s.m.State().Schedule().Due(s.clock, 1, waits)
			if len(due) == 0 {
				break
			}
			c, _ := s.command(due[0])
			s.must(c)
		}
	}
}

func (s renewing) may(op fsm.Action, v fsm.Version) bool {
	k := s.m.State().KeyRecord("k")
	return s.m.State().Permit(op, k, *k.VersionRecord(v), "").Allowed
}

func (s renewing) changeClass(change func(*fsm.Class)) {
	s.must(fsm.UpdateClass{Class: changed(storing(0), change), Reason: "r"})
}

func (s renewing) revokeCA(name fsm.KeyName, v fsm.Version) fsm.Command {
	issuers := s.m.State().Issuers()
	chain, _ := issuers.Of(name).Chain(v)
	return revocationOf(*issuers.Issued("root", strings.TrimPrefix(chain.Above[0], "root:")), "superseded")
}

func TestASuccessorSignsOnlyStatusUntilItTakesOver(t *testing.T) {
	s := newRenewing(t)
	s.run(50)
	s.wantWait(fsm.DueRenew, fsm.WaitDate)
	s.run(1)
	s.wantWait(fsm.DueActivate, fsm.WaitPublication)
	if !s.may(fsm.OpSignStatus, 2) || s.may(fsm.OpIssue, 2) || s.may(fsm.OpIssueCA, 2) {
		t.Fatal("the successor must sign status, and nothing else")
	}
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "r"})
	if s.may(fsm.OpSignStatus, 2) {
		t.Fatal("the successor of a suspended key signs status")
	}
	s.run(3)
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionResume, Reason: "r"})
	s.must(fsm.SetRenewal{Key: "k", Life: 200 * aDay})
	s.rotateByHand("k")
	s.run(1)
	if v := s.signing("k").Version; v != 1 {
		t.Fatalf("version %d issues too early", v)
	}
	s.run(1)
	s.must(s.revokeCA("k", 1))
	if order := s.key("k").Renewal; order == nil || order.Version != 2 || order.Successor != 0 {
		t.Fatalf("the order is %+v", order)
	}
}

func TestNoLeafIsCutShortForYears(t *testing.T) {
	for name, prepare := range map[string]func(renewing){
		"plain":             func(renewing) {},
		"originator period": func(s renewing) { s.changeClass(func(c *fsm.Class) { c.OriginatorPeriod = 60 * aDay }) },
		"rolling class": func(s renewing) {
			s.changeClass(func(c *fsm.Class) {
				*c = rolling()
				c.MinDestroyWait = storing(0).MinDestroyWait
			})
		},
		"frequent rotation": func(s renewing) {
			s.must(fsm.SetRenewal{Key: "k", Life: 2000 * aDay})
			s.must(fsm.UpdateKey{Name: "k", RotateEvery: new(20 * aDay)})
		},
		"renewing parent": func(s renewing) {
			s.newCA("middle", "root", 150*aDay)
			s.must(fsm.SetRenewal{Key: "middle", Life: 150 * aDay})
			s.certify("k", "middle", 100*aDay)
			s.must(standingOrder)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRenewing(t)
			prepare(s)
			days := 3650
			if testing.Short() {
				days = 800
			}
			for day := range days {
				if day%50 == 0 {
					s.renewOwner()
				}
				s.run(1)
				state := s.m.State()
				k := state.KeyRecord("k")
				steps := state.Schedule().Steps(k, s.clock)
				cut := state.Issuers().End(k, s.signing("k")).Before(s.clock.Add(30 * aDay))
				alarmed := countEnding(state.Issuers(), s.clock.Add(30*aDay)) > 0 || steps[0].Stuck
				if cut || alarmed || s.signing("k").Version != k.Primary || !s.may(fsm.OpIssue, k.Primary) {
					t.Fatalf("day %d: cut short: %t, order %+v, steps %+v", day, cut, k.Renewal, steps)
				}
			}
			s.live(0)
		})
	}
}

func TestWhatEndsAStandingOrder(t *testing.T) {
	change := func(name fsm.KeyName, a fsm.Action, v fsm.Version) func(renewing) fsm.Command {
		return func(renewing) fsm.Command { return fsm.ChangeKey{Name: name, Action: a, Version: v, Reason: "r"} }
	}
	for name, end := range map[string]func(renewing) fsm.Command{
		"command":               func(renewing) fsm.Command { return fsm.EndRenewal{Key: "k"} },
		"revocation":            func(s renewing) fsm.Command { return s.revokeCA("k", 1) },
		"revoked successor":     func(s renewing) fsm.Command { return s.revokeCA("k", 2) },
		"revoked root":          func(s renewing) fsm.Command { return s.revokeCA("root", 1) },
		"another certificate":   func(s renewing) fsm.Command { return fsm.SetIssuer{Key: "k", Chain: new(s.signing("k"))} },
		"compromise":            change("k", fsm.ActionCompromise, 1),
		"compromised successor": change("k", fsm.ActionCompromise, 2),
		"compromised parent":    change("root", fsm.ActionCompromise, 0),
		"deactivation":          change("k", fsm.ActionDeactivate, 1),
		"command while suspended": func(s renewing) fsm.Command {
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "r"})
			return fsm.EndRenewal{Key: "k"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRenewing(t)
			backup := fsm.Continue(s.m.State())
			s.run(51)
			r, events := s.apply(end(s))
			s.apply(fsm.ChangeKey{Name: "k", Action: fsm.ActionResume, Reason: "r"})
			s.run(5)
			if k := s.key("k"); k.Renewal != nil || k.Primary != 1 {
				t.Fatalf("%+v: version %d is primary, and the order is %+v", r, k.Primary, k.Renewal)
			}
			_, _, err := backup.Replay(s.clock, alice, fsm.LostLog{Events: events})
			if order := backup.Publish().KeyRecord("k").Renewal; err != nil || order != nil {
				t.Fatalf("after a restore, the order is %+v: %v", order, err)
			}
			s.must(fsm.EndRenewal{Key: "k"})
		})
	}
}

func TestWhatBlocksARenewal(t *testing.T) {
	approvals := func(s renewing, operation string) {
		for _, class := range []fsm.Class{storing(0), rootClass()} {
			class.Approvals = []fsm.Approval{{Operation: operation, Quorum: 2}}
			s.must(fsm.UpdateClass{Class: class})
		}
	}
	for says, block := range map[string]func(renewing){
		"no valid certificate": func(s renewing) { s.pass(400 * aDay) },
		"cannot sign":          func(s renewing) { s.must(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "r"}) },
		"for each signature":   func(s renewing) { approvals(s, fsm.ApprovalUse) },
		"ends too soon":        func(s renewing) { s.certify("root", "root", 100*aDay) },
		"shorter --max-life":   func(s renewing) { s.allowLeaves("k", 99*aDay) },
		"locked down": func(s renewing) {
			s.must(fsm.StartLockdown{Selector: fsm.Selector{Class: storing(0).Name}, Reason: "r"})
		},
		"another root": func(s renewing) {
			s.certify("root", "root", 6000*aDay)
			approvals(s, "update")
		},
		"not a CA of this cluster": func(s renewing) {
			install := fsm.SetIssuer{Key: "k", Chain: new(changed(s.signing("k"), func(c *fsm.Chain) { c.Above = nil }))}
			s.must(install)
			s.must(standingOrder)
			s.must(install)
		},
	} {
		t.Run(says, func(t *testing.T) {
			s := newRenewing(t)
			block(s)
			s.run(40)
			if step := s.m.State().Schedule().Steps(s.m.State().KeyRecord("k"), s.clock)[0]; step.Kind != fsm.DueRenew || !step.Stuck {
				t.Fatalf("the first step is %+v", step)
			}
			s.run(12)
			if r, _ := s.apply(fsm.ExecuteDue{Due: s.m.State().Schedule().Due(s.clock, 1, nil)[0]}); !strings.Contains(r.Message, says) {
				t.Fatal(r)
			}
		})
	}
}

func TestALateRenewalComesBeforeTheEndOfTheOriginatorPeriod(t *testing.T) {
	s := newRenewing(t)
	s.rotateByHand("root")
	s.must(fsm.CreateClass{Class: changed(storing(0), func(c *fsm.Class) {
		c.Name = "short"
		c.OriginatorPeriod = 60 * aDay
	})})
	s.must(fsm.SetKeyClass{Name: "k", Class: "short", Reason: "r"})
	s.pass(70 * aDay)
	s.run(3)
	s.wantStates(fsm.StateDeactivated, fsm.StateActive)
	s.must(fsm.UpdateKey{Name: "k", DeactivateAt: new(s.clock.Add(50 * aDay))})
	s.run(60)
	s.wantStates(fsm.StateDeactivated, fsm.StateDeactivated)
}

func TestACAStaysUnderItsRootForAsLongAsItCan(t *testing.T) {
	s := newRenewing(t)
	s.certify("root", "root", 150*aDay)
	s.certify("k", "root", 100*aDay)
	s.must(standingOrder)
	old := s.signing("root")
	s.rotateByHand("root")
	s.certify("root", "root", 5000*aDay)
	for range 2 { // the second renewal would be under the new root
		s.renewOwner()
		s.run(55)
		if got := s.signing("k"); got.Version != 2 || !slices.Contains(got.Above, old.Above[0]) {
			t.Fatalf("version %d is under %v, want %v", got.Version, got.Above, old.Above)
		}
	}
}

func TestReplicasCheckARenewal(t *testing.T) {
	s := newRenewing(t)
	s.run(50)
	s.pass(2 * aDay)
	due := s.m.State().Schedule().Due(s.clock, 1, nil)[0]
	for says, spoil := range map[string]func(*fsm.ExecuteDue){
		"needs a certificate":     func(c *fsm.ExecuteDue) { c.Renewed = nil },
		"may have changed":        func(*fsm.ExecuteDue) { s.must(granting(forbid("administrator/alice", "issue-ca", "root"))) },
		"the parent of k":         func(c *fsm.ExecuteDue) { c.Renewed.Issued.Key = "k" },
		"not for the new version": func(c *fsm.ExecuteDue) { c.Material = ownMaterial("another") },
		"needs a CA certificate":  func(c *fsm.ExecuteDue) { c.Renewed.Issued.Template = "web" },
		"due at once":             func(c *fsm.ExecuteDue) { c.Renewed.Issued.NotAfter = s.clock.Add(aDay) },
		"lifetime is limited":     func(c *fsm.ExecuteDue) { c.Renewed.Issued.NotAfter = s.clock.Add(102 * aDay) },
		"is the same key": func(c *fsm.ExecuteDue) {
			c.Material = ownMaterial("k")
			c.Renewed.Issued = s.signed("root", 1, c.Material.PublicKey, c.Renewed.Issued.NotAfter)
		},
	} {
		c, _ := s.command(due)
		if r, events := s.apply(changed(c, spoil)); !strings.Contains(r.Message, says) || len(events) > 0 {
			t.Errorf("%+v, want %q", r, says)
		}
	}
	c, _ := s.command(due)
	s.must(c)
	s.turnsDown(c, fsm.CodeVersionConflict, "already done")
}

func TestWhichStandingOrdersAreRefused(t *testing.T) {
	cluster(t, true).withAuthority().turnsDown(fsm.SetRenewal{Key: "ca"}, fsm.CodeUnsupported, "feature level 5")
	s := newRenewing(t)
	s.must(issuingKey("ssh", fsm.IssuesSSH))
	s.turnsDown(standingOrder, fsm.CodeOK, "")
	s.turnsDown(fsm.SetRenewal{Key: "none"}, fsm.CodeNotFound, "no key")
	s.turnsDown(fsm.SetRenewal{Key: "ssh"}, fsm.CodeState, "no valid X.509 certificate")
	s.turnsDown(fsm.SetRenewal{Key: "root"}, fsm.CodeInvalid, "is a root")
	s.turnsDown(fsm.SetRenewal{Key: "k"}, fsm.CodeInvalid, "at most 30 years")
	s.turnsDown(fsm.SetRenewal{Key: "k", Life: 35 * aDay}, fsm.CodeInvalid, "at least 36 days")
	for owner, want := range map[fsm.Actor]fsm.Code{alice: fsm.CodeOK, fsm.ActorOf("demo", fsm.RoleForeign, "corp/bo"): fsm.CodeInvalid} {
		if r := s.m.State().CheckNewCARenewal(owner, fsm.ClassStandard, 100*aDay); r.Code != want {
			t.Errorf("%s: %+v", owner, r)
		}
	}
	s.changeClass(func(c *fsm.Class) { c.Approvals = []fsm.Approval{{Operation: "rotate", Quorum: 2}} })
	if r, _ := s.apply(fsm.SetRenewal{Key: "k", Life: 200 * aDay}); r.Code != fsm.CodeNeedsApproval {
		t.Errorf("without the approvals to rotate: %+v", r)
	}
	s.must(s.revokeCA("k", 1))
	s.turnsDown(standingOrder, fsm.CodeState, "is revoked")
}

func TestAnUnsealCeremonyRestartsThePublication(t *testing.T) {
	s := newRenewing(t)
	s.run(52)
	start := unsealRequest("u", "nonce", "ada")
	s.must(start)
	s.must(fsm.RecordNodeUnsealed{Node: "n2", Boot: "next", Generation: 1, Ceremony: start.ID, Seen: s.index})
	s.run(1)
	s.wantStates(fsm.StateActive, fsm.StatePreActive)
	s.run(1)
	s.wantStates(fsm.StateActive, fsm.StateActive)
}
