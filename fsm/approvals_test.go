package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/seed"
)

// caller is somebody with a credential, whose private key is privateKey(key).
type caller struct {
	id    fsm.Actor
	shown fsm.Credential
	key   string
}

// hire issues a certificate, which the test knows by a name.
func (s *stage) hire(role fsm.Role, name, known string) caller {
	s.t.Helper()
	s.must(fsm.RecordCertificate{Certificate: certificate(role, name, known, s.clock)})
	return s.holder(known)
}

func (s *stage) holder(known string) caller {
	c := s.recorded(known)
	return caller{fsm.ActorOf(clusterID, c.Role, c.Name), c.Credential, "key of " + known}
}

func custodian(name string) caller {
	return caller{fsm.ActorOf(clusterID, fsm.RoleCustodian, name), fsm.Credential{Key: fingerprint(name)}, name}
}

func (c caller) who() fsm.Who { return fsm.WhoOf(c.id) }

func (c caller) member() fsm.Member { return fsm.Member{Who: c.who(), Origin: c.shown.Serial} }

func (c caller) signed(message []byte) warrant.Signature {
	signature, err := warrant.Sign(privateKey(c.key), message)
	if err != nil {
		panic(err)
	}
	return signature
}

// by gives a command as somebody, and expects a code.
func (s *stage) by(c caller, want fsm.Code, command fsm.Command) fsm.Result {
	s.t.Helper()
	r, _ := s.applyEntry(fsm.Entry{Command: command, Actor: c.id, Credential: c.shown, RequestID: s.requestID()})
	if r.Code != want {
		s.t.Fatalf("%T by %s: %s %s, want %s", command, c.who(), r.Code, r.Message, want)
	}
	return r
}

func (s *stage) verdict(c caller, id string, approve bool) fsm.DecideRequest {
	return fsm.DecideRequest{ID: id, Approve: approve, Signature: c.signed(warrant.VerdictMessage(s.m.State().Approvals().Request(id).Hash(), approve))}
}

// approved has a command wait, has it approved by these people, and sees that it takes all of them.
func (s *stage) approved(command fsm.Command, approvers ...caller) fsm.Result {
	s.t.Helper()
	for _, c := range approvers {
		id := s.asks(command)
		s.by(c, fsm.CodeOK, s.verdict(c, id, true))
	}
	return s.must(command)
}

// asks gives a command that needs approval, and returns its request.
func (s *stage) asks(command fsm.Command) string {
	s.t.Helper()
	r, _ := s.apply(command)
	if r.Code != fsm.CodeNeedsApproval || r.Request == "" {
		s.t.Fatalf("%T: %s %s, want a request", command, r.Code, r.Message)
	}
	return r.Request
}

// board is a cluster in which two of three officers approve the destruction of the suspended key k.
type board struct {
	*stage
	olga, omar, otto caller
}

var destroyK = fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy}

func newBoard(t *testing.T) board {
	s := afterBackup(t).stage
	b := board{s, s.hire(fsm.RoleUser, "olga", "b1"), s.hire(fsm.RoleUser, "omar", "b2"), s.hire(fsm.RoleAuditor, "otto", "b3")}
	s.must(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{b.olga.member(), b.omar.member(), b.otto.member(), s.holder("a1").member()}})
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 2, Groups: []string{"officers"}}})
	s.must(ofK(fsm.ActionSuspend, 0, "its end"))
	return b
}

func (b board) approve(id string, all ...caller) {
	b.t.Helper()
	for _, c := range all {
		b.by(c, fsm.CodeOK, b.verdict(c, id, true))
	}
}

func TestARequestIsExecutedOnce(t *testing.T) {
	b := newBoard(t)
	id := b.asks(destroyK)
	if again := b.asks(destroyK); again != id || len(b.m.State().Approvals().Requests()) != 1 {
		t.Errorf("the same command opened %s beside %s", again, id)
	}
	b.approved(destroyK, b.olga, b.omar)
	if r := b.m.State().Approvals().Request(id); r.Ended != fsm.RequestExecuted || b.key("k").Versions[0].State != fsm.StateDestroyScheduled {
		t.Errorf("the request is %q, the key %s", r.Ended, b.key("k").Versions[0].State)
	}
	b.by(b.otto, fsm.CodeConflict, b.verdict(b.otto, id, true))
	b.must(ofK(fsm.ActionCancelDestroy, 0, ""))
	next := b.asks(destroyK)
	old := b.verdict(b.olga, id, true)
	old.ID = next
	b.by(b.olga, fsm.CodeDenied, old)
}

// TestWhatDoesNotCountAsApproval: each of these comes beside one good approval, and the command still waits.
func TestWhatDoesNotCountAsApproval(t *testing.T) {
	for name, try := range map[string]func(b board, id string){
		"the requester": func(b board, id string) { b.by(b.holder("a1"), fsm.CodeDenied, b.verdict(b.holder("a1"), id, true)) },
		"the requester in another role": func(b board, id string) {
			again := b.hire(fsm.RoleUser, "alice", "c1")
			b.by(again, fsm.CodeDenied, b.verdict(again, id, true))
		},
		"the same person twice": func(b board, id string) { b.by(b.olga, fsm.CodeExists, b.verdict(b.olga, id, true)) },
		"no member": func(b board, id string) {
			c := b.hire(fsm.RoleAdministrator, "mal", "c1")
			b.by(c, fsm.CodeDenied, b.verdict(c, id, true))
		},
		"a custodian": func(b board, id string) { b.by(custodian("bo"), fsm.CodeDenied, b.verdict(custodian("bo"), id, true)) },
		"a certificate that was issued to a member's name": func(b board, id string) {
			c := b.hire(fsm.RoleUser, "omar", "c1")
			b.by(c, fsm.CodeDenied, b.verdict(c, id, true))
		},
		"another's signature": func(b board, id string) { b.by(b.omar, fsm.CodeDenied, b.verdict(b.olga, id, true)) },
		"a rejection's signature": func(b board, id string) {
			no := b.verdict(b.omar, id, false)
			no.Approve = true
			b.by(b.omar, fsm.CodeDenied, no)
		},
		"no signature": func(b board, id string) { b.by(b.omar, fsm.CodeDenied, fsm.DecideRequest{ID: id, Approve: true}) },
		"who was removed since": func(b board, id string) {
			b.approve(id, b.omar)
			b.must(fsm.ChangeGroup{Name: "officers", Remove: []fsm.Who{"omar"}})
		},
		"whose key was reported stolen since": func(b board, id string) {
			b.approve(id, b.omar)
			b.must(importing("omars", "ed25519", keyPair(string(b.omar.signed(nil).Key))))
			b.must(theftOf("omars", 0))
			if can := b.m.State().Approvals().Approvers(fsm.Approval{Groups: []string{"officers"}}, alice); slices.Contains(can, b.omar.who()) {
				b.t.Errorf("%s can approve", can)
			}
		},
		"who was revoked since": func(b board, id string) {
			b.approve(id, b.omar)
			b.must(fsm.RevokeCertificates{Serial: "b2", Reason: "stolen"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBoard(t)
			id := b.asks(destroyK)
			b.approve(id, b.olga)
			try(b, id)
			b.expect(fsm.CodeNeedsApproval, destroyK)
		})
	}
}

// TestWhatEndsARequest: after each of these, two good approvals execute nothing.
func TestWhatEndsARequest(t *testing.T) {
	for name, end := range map[string]func(b board, id string){
		"a veto":         func(b board, id string) { b.by(b.otto, fsm.CodeOK, b.verdict(b.otto, id, false)) },
		"its withdrawal": func(b board, id string) { b.must(fsm.DecideRequest{ID: id}) },
		"a change of the key": func(b board, _ string) {
			b.must(fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "holds", Value: "everything"}}})
			b.expect(fsm.CodeConflict, destroyK)
		},
		"a higher quorum": func(b board, _ string) {
			b.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 3, Groups: []string{"officers"}}})
			b.expect(fsm.CodeConflict, destroyK)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBoard(t)
			id := b.asks(destroyK)
			b.approve(id, b.olga, b.omar)
			end(b, id)
			if b.asks(destroyK) == id {
				t.Error("the request is open")
			}
		})
	}
}

// TestExpiredRequests: approvals count until the last millisecond, and neither they nor new ones afterwards.
func TestExpiredRequests(t *testing.T) {
	lates := []time.Duration{0, time.Millisecond, time.Hour, 48 * time.Hour}
	for _, late := range append(lates, -time.Millisecond) {
		b := newBoard(t)
		id := b.asks(destroyK)
		b.approve(id, b.olga, b.omar)
		if b.clock = b.clock.Add(fsm.RequestLife + late); late < 0 {
			b.must(destroyK)
			continue
		}
		b.by(b.otto, fsm.CodeConflict, b.verdict(b.otto, id, true))
		b.expect(fsm.CodeNeedsApproval, destroyK)
	}
	t.Logf("tried %d approvals and %[1]d executions of requests that had expired: all were refused", len(lates))
}

func TestOnlyWhatWasApprovedIsExecuted(t *testing.T) {
	b := newBoard(t)
	b.approve(b.asks(destroyK), b.olga, b.omar)
	other := destroyK
	other.After = 8 * 24 * time.Hour
	b.asks(other)
	b.by(b.hire(fsm.RoleAdministrator, "mal", "c1"), fsm.CodeNeedsApproval, destroyK)
	b.expect(fsm.CodeNotFound, fsm.ChangeKey{Name: "none", Action: fsm.ActionDestroy}) // nobody is asked for what would be refused
	b.must(destroyK)
}

// TestNobodyGetsRoundARule: what would make it weaker needs what it demands.
func TestNobodyGetsRoundARule(t *testing.T) {
	rule := func(quorum uint32, groups ...string) fsm.Command {
		return fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: quorum, Groups: groups}}
	}
	for _, weaker := range []func(board) fsm.Command{
		func(board) fsm.Command { return rule(0) }, func(board) fsm.Command { return rule(1, "officers") }, func(board) fsm.Command { return rule(2) },
		func(b board) fsm.Command {
			return fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{b.hire(fsm.RoleUser, "puppet", "c1").member()}}
		},
	} {
		b := newBoard(t)
		b.approved(weaker(b), b.olga, b.otto)
	}
	b := newBoard(t)
	b.expect(fsm.CodeConflict, rule(5, "officers"))
	b.expect(fsm.CodeNotFound, rule(1, "nobody"))
	b.expect(fsm.CodeNotFound, fsm.RequireApproval{Rule: fsm.Approval{Operation: "export"}})
	b.expect(fsm.CodeInvalid, fsm.RequireApproval{Rule: fsm.Approval{Operation: "suspend", Quorum: 1}})
	b.expect(fsm.CodeConflict, fsm.ChangeGroup{Name: "officers", Remove: []fsm.Who{"olga", "omar", "auditor/otto"}})
	if rules := b.m.State().Approvals().Rules(); len(rules) != 4 {
		t.Errorf("beside the three that always are: %v", rules)
	}
}

// TestCustodiansStandIn: where approvers are gone, a threshold of custodians approves new ones, and nothing else.
func TestCustodiansStandIn(t *testing.T) {
	b := newBoard(t)
	for _, gone := range []string{"b1", "b2"} {
		b.must(fsm.RevokeCertificates{Serial: gone, Reason: "left"})
	}
	b.expect(fsm.CodeConflict, destroyK)
	nina := b.hire(fsm.RoleUser, "nina", "c1")
	add, member := fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{nina.member()}}, b.holder("a1")
	for _, c := range []caller{custodian("ada"), custodian("cy")} {
		b.approve(b.by(member, fsm.CodeNeedsApproval, add).Request, c)
	}
	b.by(member, fsm.CodeOK, add)
	b.approved(destroyK, nina, b.otto)
}

// TestEachOperationWaits: the cluster's rule reaches every command that it is about, also one that a node makes anew for each try.
func TestEachOperationWaits(t *testing.T) {
	made := 0
	fresh := func() fsm.Material {
		made++
		m := material(1)
		m.Blob = []byte{byte(made)}
		return m
	}
	for operation, commands := range map[string][]func(*stage) fsm.Command{
		"create": {func(*stage) fsm.Command {
			return fsm.CreateKey{ID: fsm.KeyID(uuid(string(rune(made)))), Name: "new", Algorithm: "ed25519", Material: fresh()}
		}, func(*stage) fsm.Command { return partnersKey("p", 1) }},
		"rotate": {func(s *stage) fsm.Command {
			return fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: 2, Material: fresh()}
		}},
		"grant": {
			func(*stage) fsm.Command { return granting(allow("administrator/alice", "sign", "k")) },
			func(*stage) fsm.Command {
				return fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "ada,bob,eve"}}}
			},
			func(*stage) fsm.Command { return fsm.TrustAuthority{Authority: company} },
			func(s *stage) fsm.Command {
				return fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "eve", "c1", s.clock)}
			},
		},
		"admit": {func(s *stage) fsm.Command {
			return fsm.CreateJoinToken{ID: uuid(string(fresh().Blob)), Node: "n4", Hash: digest(string(fresh().Blob)), ExpiresAt: s.clock.Add(time.Hour)}
		}},
	} {
		for _, command := range commands {
			s := afterBackup(t).stage
			s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: operation, Quorum: 1}})
			id := s.asks(command(s))
			asked, err := fsm.DecodeCommand(s.m.State().Approvals().Request(id).Command)
			if err != nil || len(fsm.Words(asked)) == 0 {
				t.Errorf("%s: %v, in words %q", operation, err, fsm.Words(asked))
			}
			s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), id, true))
			s.must(command(s))
		}
	}
}

func TestAUseIsApprovedForItsInput(t *testing.T) {
	s := afterBackup(t).stage
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("root")), Name: "root", Algorithm: "ed25519", Class: fsm.ClassPublicTrust, Material: material(1)})
	root := s.key("root")
	if p := s.m.State().Permit(fsm.OpSign, &root, root.Versions[0], ""); !p.Approval {
		t.Errorf("%+v", p)
	}
	use := func(of string) fsm.UseKey {
		return fsm.UseKey{Name: "root", Operation: fsm.OpSign, Version: 1, SHA256: digest(of)}
	}
	s.approved(use("one"), custodian("ada"), custodian("bo"))
	id := s.asks(use("one"))
	for _, c := range []caller{custodian("ada"), custodian("bo")} {
		s.by(c, fsm.CodeOK, s.verdict(c, id, true))
	}
	s.asks(use("two"))
	s.expect(fsm.CodeInvalid, fsm.UseKey{Name: "root", Operation: fsm.OpVerify})
	if !fsm.Repeated(use("one")) || fsm.Repeated(destroyK) {
		t.Error("a use is repeated by its caller, and a destruction need not be")
	}

	alone := newStage(t)
	alone.must(alone.init(true))
	alone.genesis(1, "ada")
	alone.expect(fsm.CodeConflict, fsm.CreateKey{ID: root.ID, Name: "root", Algorithm: "ed25519", Class: fsm.ClassPublicTrust, Material: material(1)})
}

func TestWordsSayAllOfACommand(t *testing.T) {
	end := opening.Add(time.Hour)
	got := strings.Join(fsm.Words(fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "eve"}}, DeactivateAt: &end, RotateEvery: new(time.Duration)}), "\n")
	for _, want := range []string{"name: k", `set_labels: users="eve"`, "2026-03-01T10:00:00", "rotate_every: none"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
}

func TestOpenRequestsAreLimited(t *testing.T) {
	b := newBoard(t)
	for i := range fsm.MaxOpenRequests {
		b.asks(fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, After: time.Duration(200+i) * time.Hour})
	}
	b.expect(fsm.CodeLimit, destroyK)
}

// TestNothingIsExecutedWithoutItsQuorum, whatever approvers, the requester and the clock do in whatever order. The test keeps its own list of who counts.
func TestNothingIsExecutedWithoutItsQuorum(t *testing.T) {
	start, executed := newBoard(t), 0
	r := seed.Rand(t)
	for round := range 300 {
		s := *start.stage
		s.m = fsm.Continue(start.m.State())
		people, open, gone := []caller{start.olga, start.omar, start.otto}, s.asks(destroyK), map[caller]bool{}
		var signed []caller
		for range 12 {
			c := people[r.IntN(len(people))]
			switch n := r.IntN(12); {
			case n < 7:
				if result, _ := s.applyEntry(fsm.Entry{Command: s.verdict(c, open, n > 0), Actor: c.id, Credential: c.shown, RequestID: s.requestID()}); result.Code == fsm.CodeOK && n > 0 {
					signed = append(signed, c)
				} else if result.Code == fsm.CodeOK {
					signed = nil
				}
			case n == 7:
				result, _ := s.apply(fsm.ChangeGroup{Name: "officers", Remove: []fsm.Who{c.who()}})
				gone[c] = gone[c] || result.Code == fsm.CodeOK
			case n == 8:
				s.clock, signed = s.clock.Add(fsm.RequestLife), nil
			}
			counting := len(slices.DeleteFunc(slices.Clone(signed), func(c caller) bool { return gone[c] }))
			result, _ := s.apply(destroyK)
			if done := result.Code == fsm.CodeOK; done != (counting >= 2) {
				t.Fatalf("round %d: %d approvals count: %s %s", round, counting, result.Code, result.Message)
			} else if done {
				executed++
				break
			} else if result.Request != "" {
				open = result.Request
			}
		}
	}
	if executed < 100 {
		t.Errorf("only %d runs came to an execution", executed)
	}
	t.Logf("tried 300 random orders: %d were executed, each with its quorum", executed)
}

func TestLockdown(t *testing.T) {
	for _, chosen := range []fsm.Selector{{Class: fsm.ClassStandard}, {Label: fsm.Label{Name: "users", Value: "bob"}}, {Owner: "administrator/alice"}} {
		l := afterBackup(t)
		l.expect(fsm.CodeInvalid, fsm.StartLockdown{Selector: chosen})
		l.order(fsm.StartLockdown{Selector: chosen, Reason: "theft"})
		k := l.key("k")
		if p := l.m.State().Permit(fsm.OpVerify, &k, k.Versions[0], ""); l.signs(1) || l.restored.signs(1) || !p.Allowed || p.Warning == "" {
			t.Errorf("%s: it signs %t, after a restore %t, and verifies %+v", chosen, l.signs(1), l.restored.signs(1), p)
		}
		id := l.asks(fsm.LiftLockdown{Selector: chosen})
		l.by(custodian("bo"), fsm.CodeOK, l.verdict(custodian("bo"), id, true))
		l.must(fsm.StartLockdown{Selector: chosen, Reason: "another theft"})
		l.expect(fsm.CodeConflict, fsm.LiftLockdown{Selector: chosen})
		if l.approved(fsm.LiftLockdown{Selector: chosen}, custodian("bo")); !l.signs(1) {
			t.Errorf("%s: lifted, and it does not sign", chosen)
		}
		l.expect(fsm.CodeNotFound, fsm.LiftLockdown{Selector: chosen})
	}
	s := afterBackup(t).stage
	s.expect(fsm.CodeNotFound, fsm.StartLockdown{Selector: fsm.Selector{Class: "typo"}, Reason: "theft"})
	s.expect(fsm.CodeInvalid, fsm.StartLockdown{Selector: fsm.Selector{Class: "low", Owner: "bob"}, Reason: "theft"})
	s.must(fsm.StartLockdown{Selector: fsm.Selector{Label: fsm.Label{Name: "users", Value: "bob"}}, Reason: "theft"})
	s.approved(fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "ada"}}}, custodian("cy")) // it would leave the lockdown
}

// TestNoDetourSavesAnApproval: what amounts to an operation waits like it.
func TestNoDetourSavesAnApproval(t *testing.T) {
	for operation, detours := range map[string][]func(*stage, fsm.Class) fsm.Command{
		"deactivate": {
			func(_ *stage, c fsm.Class) fsm.Command {
				c.OriginatorPeriod = 400 * 24 * time.Hour
				return fsm.UpdateClass{Class: c}
			},
			func(s *stage, c fsm.Class) fsm.Command {
				c.Name, c.OriginatorPeriod = "short", 400*24*time.Hour
				s.must(fsm.CreateClass{Class: c})
				return fsm.SetKeyClass{Name: "k", Class: c.Name}
			},
		},
		"rotate": {
			func(*stage, fsm.Class) fsm.Command { return fsm.UpdateKey{Name: "k", RotateEvery: new(48 * time.Hour)} },
			func(_ *stage, c fsm.Class) fsm.Command { c.RotateUses = 1; return fsm.UpdateClass{Class: c} },
		},
		"resume": {func(s *stage, _ fsm.Class) fsm.Command {
			s.must(ofK(fsm.ActionSuspend, 0, "theft"))
			return fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: 2, Material: material(1), Suspended: true}
		}, func(s *stage, _ fsm.Class) fsm.Command {
			s.must(ofK(fsm.ActionSuspend, 0, "theft"))
			s.must(ofK(fsm.ActionCompromise, 0, "theft"))
			return fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: 2, Material: material(1)}
		}, func(s *stage, _ fsm.Class) fsm.Command {
			s.must(ofK(fsm.ActionSuspend, 0, "theft"))
			s.must(ofK(fsm.ActionCompromise, 0, "theft"))
			return fsm.RecordException{ID: s.key("k").ID, Name: "k", Version: 1, Node: "n1", Operation: fsm.OpDecrypt, Reason: "r"}
		}},
		"create": {func(s *stage, c fsm.Class) fsm.Command {
			s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("n")), Name: "n", Algorithm: "ed25519", Material: material(1)})
			return fsm.SetKeyClass{Name: "n", Class: c.Name}
		}},
	} {
		for _, detour := range detours {
			s := afterBackup(t).stage
			class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
			class.Name = "mine"
			s.must(fsm.CreateClass{Class: class})
			s.must(fsm.SetKeyClass{Name: "k", Class: class.Name})
			class.Approvals = []fsm.Approval{{Operation: operation, Quorum: 1}}
			s.must(fsm.UpdateClass{Class: class})
			s.approved(detour(s, class), custodian("bo"))
		}
	}
}

// TestAnExportIsAUse: a rule for exports comes beside that for uses, and never in its place.
func TestAnExportIsAUse(t *testing.T) {
	class := fsm.Class{Approvals: []fsm.Approval{{Operation: "export", Quorum: 1, Groups: []string{"puppets"}}, {Operation: fsm.ApprovalUse, Quorum: 2}}}
	if needs := fsm.New().State().Approvals().For(fsm.OpExport.Deed(), &class); len(needs) != 2 {
		t.Errorf("%v", needs)
	}
}

// TestAGroupIsNotFilledAfterItsApproval: until the command is executed nothing names the group, so nobody is asked about new members.
func TestAGroupIsNotFilledAfterItsApproval(t *testing.T) {
	for _, command := range []fsm.Command{granting(allow("@team", "sign", "k")), fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1, Groups: []string{"team"}}}} {
		b := newBoard(t)
		puppet := b.hire(fsm.RoleUser, "puppet", "c1")
		b.must(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{b.olga.member()}})
		b.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 2, Groups: []string{"officers"}}})
		id := b.asks(command)
		if why := b.m.State().Approvals().Request(id).Why; !strings.Contains(why, "@team has 1 members (olga)") {
			t.Errorf("approvers read %q", why)
		}
		b.approve(id, b.olga, b.omar)
		b.must(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{puppet.member()}})
		b.expect(fsm.CodeConflict, command)
	}
}

func TestALockdownStopsAPartnersKey(t *testing.T) {
	s := afterBackup(t).stage
	s.must(partnersKey("p", 1))
	s.must(fsm.StartLockdown{Selector: fsm.Selector{Class: fsm.ClassStandard}, Reason: "theft"})
	if k := s.key("p"); s.m.State().Permit(fsm.OpVerify, &k, k.Versions[0], "").Allowed {
		t.Error("it verifies")
	}
}

// TestAnApprovalIsForOneCredential: an administrator can issue another to the requester's name.
func TestAnApprovalIsForOneCredential(t *testing.T) {
	b := newBoard(t)
	till := b.hire(fsm.RoleUser, "till", "c1")
	id := b.by(till, fsm.CodeNeedsApproval, destroyK).Request
	b.approve(id, b.olga, b.omar)
	other := b.by(b.hire(fsm.RoleUser, "till", "c2"), fsm.CodeNeedsApproval, destroyK)
	if other.Request == id || !strings.Contains(other.Message, "issued by administrator/alice") {
		t.Errorf("%+v", other)
	}
	b.by(till, fsm.CodeOK, destroyK)
}

// TestAnApprovalIsNotKeptForMore: something harmless is approved and held back, and then made to reach further.
func TestAnApprovalIsNotKeptForMore(t *testing.T) {
	drill := fsm.StartLockdown{Selector: fsm.Selector{Label: fsm.Label{Name: "users", Value: "bob"}}, Reason: "drill"}
	scratch, _ := fsm.New().State().Classes().Get(fsm.ClassStandard)
	scratch.Name = "scratch"
	lower, move, toTeam := scratch, fsm.SetKeyClass{Name: "k", Class: "scratch"}, granting(allow("@team", "sign", "k"))
	lower.DecryptWhileSuspended = true
	for _, c := range []struct {
		held  fsm.Command
		widen func(*stage)
	}{
		{fsm.UpdateClass{Class: lower}, func(s *stage) { s.must(move) }},
		{granting(allow("mal", "sign", "class:scratch")), func(s *stage) { s.must(move) }},
		{fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "mal"}}}, func(s *stage) { s.approved(toTeam, custodian("bo")) }},
		{fsm.UpdateKey{Name: "k", RemoveLabels: []string{"users"}}, func(s *stage) { s.must(fsm.StartLockdown{Selector: drill.Selector, Reason: "theft"}) }},
	} {
		s := afterBackup(t).stage
		s.hire(fsm.RoleUser, "mal", "b1")
		for _, before := range []fsm.Command{
			fsm.CreateClass{Class: scratch}, fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "administrator/alice"}}}, granting(allow("@team", "sign", "toy")), drill,
			fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}},
		} {
			s.must(before)
		}
		s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(c.held), true))
		c.widen(s)
		s.expect(fsm.CodeConflict, c.held)
	}
}

func TestAnExpiredTokenIsRenewedWithApproval(t *testing.T) {
	s := afterBackup(t).stage
	id, _ := s.token(fsm.RoleUser)
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}})
	s.clock = s.recorded(id).Token.Expires.Add(time.Second)
	s.by(s.holder("a1"), fsm.CodeNeedsApproval, fsm.RenewToken{ID: id})
}

// TestNoRuleEndsByABackDoor: a class that is deleted and made again, a class that decrypts under a lockdown, a requester with an approver's name.
func TestNoRuleEndsByABackDoor(t *testing.T) {
	b := newBoard(t)
	class, _ := b.m.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.Approvals = "root", []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 1, Groups: []string{"officers"}}}
	b.must(fsm.CreateClass{Class: class})
	b.approved(fsm.DeleteClass{Name: "root"}, b.olga, custodian("bo"))

	class.Approvals, class.DecryptWhileSuspended = nil, true
	b.must(fsm.CreateClass{Class: class})
	b.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "lift", Quorum: 3}})
	b.must(fsm.StartLockdown{Selector: fsm.Selector{Owner: "administrator/alice"}, Reason: "theft"})
	b.approved(fsm.SetKeyClass{Name: "k", Class: "root"}, custodian("ada"), custodian("bo"), custodian("cy"))

	b.by(b.hire(fsm.RoleAdministrator, "bo", "c1"), fsm.CodeConflict, fsm.RequireApproval{Rule: fsm.Approval{Operation: "lift"}})
}
