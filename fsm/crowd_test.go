package fsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) expect(code fsm.Code, c fsm.Command) {
	s.t.Helper()
	if r, _ := s.apply(c); r.Code != code {
		s.t.Errorf("%T: %+v, want %s", c, r, code)
	}
}

func TestTheLimitOnRequestsSaysWhenItPasses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := cluster(t, true)
	s.clock = s.clock.Add(fsm.RequestHorizon + time.Millisecond) // what the stage itself took is forgotten first
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	s.clock = s.clock.Add(time.Minute)
	update := func() fsm.Result {
		id := s.requestID()
		change := fsm.UpdateKey{Name: "k", Description: new(string(id))}
		r, _ := s.applyEntry(fsm.Entry{Command: change, Actor: fsm.ActorOf(clusterID, fsm.RoleUser, "app"), RequestID: id})
		if r.Code == fsm.CodeOK {
			_, _ = s.apply(fsm.CompleteBarrier{Restriction: r.Index})
		}
		return r
	}
	first := s.clock
	for range fsm.MaxRequests {
		if r := update(); r.Code != fsm.CodeOK || r.RetryAfter != 0 {
			t.Fatalf("within the limit: %+v", r)
		}
	}
	if r := update(); r.Code != fsm.CodeLimit || r.RetryAfter != 0 {
		t.Errorf("below the level: %+v", r)
	}
	s.raiseTo(7)
	s.clock = first.Add(4*time.Minute + 500*time.Millisecond)
	r := update()
	if r.Code != fsm.CodeLimit || r.RetryAfter != 6*60 { // an older request of someone else does not shorten it
		t.Fatalf("beyond the limit: %+v", r)
	}
	s.clock = s.clock.Add(time.Duration(r.RetryAfter) * time.Second)
	if r := update(); r.Code != fsm.CodeOK {
		t.Errorf("after the wait: %+v", r)
	}
	s.m.FillRequestIDs()
	if r := update(); r.Code != fsm.CodeLimit || r.RetryAfter == 0 {
		t.Errorf("beyond the cluster's limit: %+v", r)
	}
}

func TestLimitOfBarriers(t *testing.T) {
	var crowd []record
	for i := range fsm.MaxBarriers {
		crowd = append(crowd, row(fsm.PendingBarrier{Index: uint64(1_000_000 + i), Subject: "cluster"}))
	}
	s := amid(t, append(crowd, row(keyOf("k", 1, 1)))...)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	s.expect(fsm.CodeLimit, fsm.SealCluster{})
	s.expect(fsm.CodeLimit, fsm.RevokeCertificates{Serial: "b1"})
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("n")), Name: "n", Algorithm: "ed25519", Material: material(1)})
	s.expect(fsm.CodeLimit, fsm.ChangeKey{Name: "n", Action: fsm.ActionSuspend, Reason: "x"})
	if k, _ := s.m.State().Key("n"); k.PrimaryVersion().State != fsm.StateActive || k.Barrier.State != fsm.BarrierNone {
		t.Errorf("a refused suspension left %+v", k)
	}
}

func TestLimitOfVersions(t *testing.T) {
	k := fsm.Key{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Class: "standard", Primary: fsm.MaxVersions}
	for v := range fsm.MaxVersions {
		k.Versions = append(k.Versions, fsm.KeyVersion{Version: fsm.Version(v + 1), State: fsm.StateActive})
	}
	s := amid(t, row(k))
	s.expect(fsm.CodeLimit, fsm.RotateKey{Suspended: true, Name: "k", ID: k.ID, Version: fsm.MaxVersions + 1, Material: material(1)})
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "every one of a thousand"})
}

func TestLimitOfCertificates(t *testing.T) {
	var crowd []record
	for i := range fsm.MaxCertificates {
		crowd = append(crowd, row(fsm.Certificate{Credential: fsm.Credential{Serial: fmt.Sprintf("c%06x", i), NotAfter: opening}}))
	}
	s := amid(t, crowd...)
	c := fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)}
	s.expect(fsm.CodeLimit, c)
	s.clock = s.clock.Add(time.Millisecond)
	s.must(c)
	if left := s.m.State().Certificates("", 0); len(left) != 2 || s.recorded("a1").IssuedAt != 1 {
		t.Errorf("%d certificates are left: the expired ones are not forgotten", len(left))
	}
}

// TestRevokedCertificatesTakeNoPlace: who renews and revokes his own in a loop keeps nobody else from getting one. A revocation that is not in force
// everywhere yet is remembered.
func TestRevokedCertificatesTakeNoPlace(t *testing.T) {
	var crowd []record
	for i := range fsm.MaxCertificates - 1 { // and that of the founder
		c := fsm.Certificate{Credential: fsm.Credential{Serial: fmt.Sprintf("c%06x", i), NotAfter: opening.Add(24 * time.Hour)}, Role: "user", Name: "eve", RevokedAt: 1}
		if i == 0 {
			c.RevokedAt = 2
		}
		crowd = append(crowd, row(c))
	}
	const pending = "c000000"
	s := amid(t, append(crowd, row(fsm.PendingBarrier{Index: 2, Subject: "certificate/" + pending}))...)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	if left := s.m.State().Certificates("", 0); len(left) != 3 || left[2].Serial != pending {
		t.Errorf("%d certificates are left", len(left))
	}
	if r := s.must(fsm.RevokeCertificates{Serial: pending}); r.Barrier != 2 {
		t.Errorf("revoked again: %+v", r)
	}
}

func TestLimitOfRosters(t *testing.T) {
	var crowd []record
	for v := uint32(2); v <= fsm.MaxRosters; v++ {
		crowd = append(crowd, row(fsm.Roster{Version: v, ClusterID: clusterID, Threshold: 1, Custodians: custodians("ada")}))
	}
	s := amid(t, crowd...)
	current, _ := s.m.State().Roster()
	next := s.roster(1, "ada")
	next.Version, next.Previous = current.Version+1, fsm.RosterHash(current)
	s.expect(fsm.CodeLimit, fsm.StartRoster{
		ID: fsm.CeremonyID(uuid("r")), Nonce: digest("r"), Roster: next, Custodian: "ada", Signature: sign("ada", fsm.RosterMessage(fsm.RosterHash(next))),
	})
}

func TestLimitOfNodesAndTokens(t *testing.T) {
	s := cluster(t, true)
	for i := len(s.m.State().Nodes()); i < fsm.MaxNodes; i++ {
		s.admit(node(fmt.Sprintf("m%d", i)))
	}
	s.must(fsm.CreateJoinToken{ID: uuid("last"), Node: "last", Hash: digest("last"), ExpiresAt: s.clock.Add(time.Hour)})
	s.expect(fsm.CodeLimit, fsm.AdmitNode{TokenID: uuid("last"), TokenHash: digest("last"), Node: node("last")})
	for i := fsm.MaxNodes; i < fsm.MaxJoinTokens; i++ {
		s.must(fsm.CreateJoinToken{ID: uuid(fmt.Sprint(i)), Node: "x", Hash: digest("x"), ExpiresAt: s.clock.Add(time.Hour)})
	}
	more := fsm.CreateJoinToken{ID: uuid("more"), Node: "x", Hash: digest("x"), ExpiresAt: s.clock.Add(2 * time.Hour)}
	s.expect(fsm.CodeLimit, more)
	s.clock = s.clock.Add(time.Hour)
	s.must(more)
	if _, kept := s.m.State().JoinToken(uuid("last")); kept {
		t.Error("an expired token is kept")
	}
}

// TestLimitOfRequests: who has made many writes makes no more for a while, and can still take out of use, unseal and appoint.
func TestLimitOfRequests(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := cluster(t, true)
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	spent := 0
	spend := func(n int) (last fsm.Result) {
		for range n {
			spent++
			words := fmt.Sprint(spent)
			if last, _ = s.apply(fsm.UpdateKey{Name: "k", Description: &words}); last.Code == fsm.CodeOK {
				_, _ = s.apply(fsm.CompleteBarrier{Restriction: last.Index})
			}
		}
		return last
	}
	s.clock = s.clock.Add(fsm.RequestHorizon + time.Millisecond) // what the stage itself took is forgotten first
	if r := spend(fsm.MaxAdministratorRequests); r.Code != fsm.CodeOK {
		t.Fatalf("within the limit: %+v", r)
	}
	if r := spend(1); r.Code != fsm.CodeLimit {
		t.Errorf("beyond the limit: %+v", r)
	}
	s.expect(fsm.CodeLimit, fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy})
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "stolen"})
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleAdministrator, "erin", "e1", s.clock)})
	s.expect(fsm.CodeLimit, fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	s.must(fsm.RevokeCertificates{Serial: "e1", Reason: "stolen"})
	s.must(fsm.SealCluster{})
	r, _ := s.applyEntry(fsm.Entry{Command: fsm.UpdateKey{Name: "k", Description: new(string)}, Actor: alice + "2", RequestID: s.requestID()})
	if r.Code != fsm.CodeOK {
		t.Errorf("another identity: %+v", r)
	}
	s.clock = s.clock.Add(fsm.RequestHorizon + time.Millisecond)
	if r := spend(1); r.Code != fsm.CodeOK {
		t.Errorf("after the horizon: %+v", r)
	}
}

// TestUrgentRequestsHaveNoAge: a clock that was wrong, the log's or the client's, keeps nobody from taking something out of use; and one that is
// repeated is not done twice, however old its id is.
func TestUrgentRequestsHaveNoAge(t *testing.T) {
	for name, wrong := range map[string]time.Duration{"behind the log": -5 * time.Hour, "ahead of the log": 5 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			s := cluster(t, true)
			s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
			at := func(n int, c fsm.Command) fsm.Result {
				r, _ := s.applyEntry(fsm.Entry{Command: c, Actor: alice, RequestID: requestID(s.clock.Add(wrong), n)})
				return r
			}
			if r := at(1, fsm.CreateKey{ID: fsm.KeyID(uuid("l")), Name: "l", Algorithm: "ed25519", Material: material(1)}); r.Code == fsm.CodeOK {
				t.Errorf("an ordinary write: %+v", r)
			}
			suspend := fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "stolen"}
			first := at(2, suspend)
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionResume})
			if err := s.m.Restore(bytes.NewReader(snapshot(t, s.m.State()))); err != nil {
				t.Fatal(err)
			}
			again := at(2, suspend)
			if first.Code != fsm.CodeOK || !again.Repeat || again.Index != first.Index {
				t.Errorf("first %+v, again %+v", first, again)
			}
			if k, _ := s.m.State().Key("k"); k.PrimaryVersion().State != fsm.StateActive {
				t.Errorf("the repeat suspended it again: %+v", k)
			}
			s.hire(fsm.RoleUser, "bob", "b1")
			deny := fsm.Grant{Rule: fsm.Rule{Who: "bob", Deny: true, Actions: []string{"key.sign"}, Scope: "k"}}
			if r := at(3, fsm.ChangeGrants{Add: []fsm.Grant{deny}}); r.Code != fsm.CodeOK {
				t.Errorf("a deny: %+v", r)
			}
			if r := at(4, fsm.ChangeGrants{Remove: []fsm.Rule{deny.Rule}}); r.Code == fsm.CodeOK {
				t.Errorf("the end of a deny: %+v", r)
			}
			other := fsm.Entry{Command: fsm.SealCluster{}, Actor: alice, RequestID: requestID(s.clock.Add(wrong), 2), RequestHash: [32]byte{1}}
			if r, _ := s.applyEntry(other); r.Code != fsm.CodeRequestReused {
				t.Errorf("another request with its id: %+v", r)
			}
		})
	}
}

// TestOnlyTheLastUrgentRequestsAreRemembered: none is refused, and no node's memory fills up.
func TestOnlyTheLastUrgentRequestsAreRemembered(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := cluster(t, true)
	s.must(fsm.SealCluster{})
	barrier := fsm.CompleteBarrier{Restriction: s.m.State().Barriers().Last()}
	first := s.requestID()
	for i := range fsm.MaxUrgentRequests + 1 {
		id := first
		if i > 0 {
			id = s.requestID()
		}
		if r, _ := s.applyEntry(fsm.Entry{Command: barrier, Actor: alice, RequestID: id}); r.Code != fsm.CodeOK {
			t.Fatalf("request %d: %+v", i, r)
		}
	}
	if r, _ := s.applyEntry(fsm.Entry{Command: barrier, Actor: alice, RequestID: first}); r.Code != fsm.CodeOK || r.Repeat {
		t.Errorf("the oldest is remembered: %+v", r)
	}
}

// TestOnlyTheLastCeremoniesAreKept, and an open one is never the one dropped.
func TestOnlyTheLastCeremoniesAreKept(t *testing.T) {
	s := cluster(t, true)
	s.must(unsealRequest("open", "open", "ada"))
	current, _ := s.m.State().Roster()
	next := s.roster(2, "ada", "bo", "cy")
	next.Version, next.Previous = current.Version+1, fsm.RosterHash(current)
	for i := range 2 * fsm.MaxCeremonies {
		id := fsm.CeremonyID(uuid(fmt.Sprint("roster ", i)))
		s.must(fsm.StartRoster{ID: id, Nonce: digest(fmt.Sprint(i)), Roster: next, Custodian: "ada", Signature: sign("ada", fsm.RosterMessage(fsm.RosterHash(next)))})
		ada := fsm.ActorOf(s.m.State().ClusterID(), fsm.RoleCustodian, "ada")
		if r, _ := s.applyEntry(fsm.Entry{Command: fsm.AbortCeremony{Ceremony: id, Reason: "again"}, Actor: ada, RequestID: s.requestID()}); r.Code != fsm.CodeOK {
			t.Fatal(r)
		}
	}
	st := s.m.State()
	if open, ok := st.Ceremonies().Open(fsm.PurposeUnseal); !ok || open.ID != fsm.CeremonyID(uuid("open")) {
		t.Error("the open ceremony is gone")
	}
	kept := 0
	for i := range 2 * fsm.MaxCeremonies {
		if _, ok := st.Ceremonies().Get(fsm.CeremonyID(uuid(fmt.Sprint("roster ", i)))); ok {
			kept++
		}
	}
	if _, ok := st.Ceremonies().Get(fsm.CeremonyID(uuid("genesis"))); !ok || kept != fsm.MaxCeremonies-2 { // its minutes are asked for years later
		t.Errorf("%d roster ceremonies are kept, and the genesis: %t", kept, ok)
	}
}

func TestCeremonyIDsAreNotReused(t *testing.T) {
	s := cluster(t, true)
	c := unsealRequest("genesis", "u", "ada")
	s.expect(fsm.CodeExists, c)
	c = unsealRequest("x", "u", "ada")
	c.ID = "no uuid"
	s.expect(fsm.CodeInvalid, c)
	s.expect(fsm.CodeNotFound, fsm.RecordNodeUnsealed{Node: "n1", Boot: "b", Generation: 1, Ceremony: fsm.CeremonyID(uuid("none")), Seen: 1})
}

// TestARosterMustStillFitWhenItIsSigned: a node that left since the proposal, and perhaps came back with another exchange key, ended it.
func TestARosterMustStillFitWhenItIsSigned(t *testing.T) {
	s := cluster(t, true)
	current, _ := s.m.State().Roster()
	next := s.roster(2, "ada", "bo", "cy")
	next.Version, next.Previous = 2, fsm.RosterHash(current)
	next.Nodes = next.Nodes[:2]
	signature := func(who string) []byte { return sign(who, fsm.RosterMessage(fsm.RosterHash(next))) }
	start := fsm.StartRoster{ID: fsm.CeremonyID(uuid("r")), Nonce: digest("r"), Roster: next, Custodian: "ada", Signature: signature("ada")}
	bad := start
	bad.Roster = signedBy(next, "ada")
	s.expect(fsm.CodeInvalid, bad)
	bad.Roster = next
	bad.Roster.Threshold = 9
	s.expect(fsm.CodeInvalid, bad)
	bad.Roster = next
	bad.Roster.Version = 3
	s.expect(fsm.CodeConflict, bad)
	bad.Roster = next
	bad.Roster.Previous = [32]byte{1}
	s.expect(fsm.CodeConflict, bad)
	s.must(start)
	s.must(fsm.RemoveNode{Node: "n2"})
	s.must(fsm.CompleteBarrier{Restriction: s.index})
	moved := node("n2")
	moved.ExchangeKey = exchangeKey("another device")
	token := fsm.CreateJoinToken{ID: uuid("again"), Node: "n2", Hash: digest("n2"), ExpiresAt: s.clock.Add(time.Hour)}
	s.must(token)
	s.must(fsm.AdmitNode{TokenID: token.ID, TokenHash: token.Hash, Node: moved})
	s.expect(fsm.CodeCeremony, fsm.SignRoster{Ceremony: start.ID, Custodian: "bo", Signature: signature("bo")})
	if r, _ := s.m.State().Roster(); r.Version != 1 {
		t.Error("a roster came into force that pins an old key")
	}
}

// transitionTable is what each order makes of a version in each state, written down by hand; - is refused. Cancel is tried
// with every state before, below.
const transitionTable = `
                       suspend    resume  deactivate   compromise             destroy
unknown                -          -       -            -                      -
pre-active             -          -       -            compromised            destroy-scheduled
active                 suspended  -       deactivated  compromised            -
suspended              -          active  deactivated  compromised            destroy-scheduled
deactivated            deactivated -       -            compromised            destroy-scheduled
compromised            -          -       -            -                      destroy-scheduled
destroy-scheduled      -          -       -            destroy-scheduled      -
destroying             -          -       -            -                      -
destroyed              -          -       -            destroyed-compromised  -
destroyed-compromised  -          -       -            -                      -
`

func TestTransitionsAreTheTable(t *testing.T) {
	lines := strings.Split(strings.TrimSpace(transitionTable), "\n")
	actions := strings.Fields(lines[0])
	for i, line := range lines[1:] {
		cells := strings.Fields(line)
		if state := fsm.KeyState(i); state.String() != cells[0] {
			t.Fatalf("line %d is %s, the state %s", i, cells[0], state)
		}
		for j, want := range cells[1:] {
			for _, version := range []fsm.Version{0, 1} {
				s := amid(t, row(inState(fsm.KeyState(i), 0)))
				order(t, s, fsm.ChangeKey{Name: "k", Version: version, Action: fsm.Action("key." + actions[j]), Reason: "x"}, cells[0], want)
			}
		}
	}
}

func order(t *testing.T, s *stage, c fsm.ChangeKey, from, want string) {
	t.Helper()
	r, _ := s.apply(c)
	k, _ := s.m.State().Key("k")
	got := k.PrimaryVersion().State.String()
	if want == "-" {
		if r.Code != fsm.CodeState || got != from || !strings.Contains(r.Message, from) {
			t.Errorf("%s of %s: %+v, now %s", c.Action, from, r, got)
		}
		return
	}
	if r.Code != fsm.CodeOK || got != want {
		t.Errorf("%s of %s: %+v, now %s and not %s", c.Action, from, r, got, want)
	}
}

func TestCancelNeverMakesActive(t *testing.T) {
	back := map[fsm.KeyState]bool{
		fsm.StatePreActive: true, fsm.StateSuspended: true, fsm.StateDeactivated: true, fsm.StateCompromised: true,
		fsm.StateActive: false, fsm.StateUnknown: false,
	}
	for before, possible := range back {
		want := "-"
		if possible {
			want = before.String()
		}
		s := amid(t, row(inState(fsm.StateDestroyScheduled, before)))
		order(t, s, fsm.ChangeKey{Name: "k", Action: fsm.ActionCancelDestroy}, "destroy-scheduled", want)
	}
}

// TestRotationByState: the remedy for everything but destruction.
func TestRotationByState(t *testing.T) {
	for state := fsm.StateUnknown; state <= fsm.StateDestroyedCompromised; state++ {
		want := fsm.CodeState
		if state >= fsm.StatePreActive && state <= fsm.StateCompromised {
			want = fsm.CodeOK
		}
		s := amid(t, row(inState(state, 0)))
		s.expect(want, fsm.RotateKey{Suspended: true, Name: "k", ID: fsm.KeyID(uuid("k")), Version: 2, Material: material(1)})
	}
}

// TestANodeNeedNotServeWhatIsGone: keys that are destroyed ask no algorithm of a joining node.
func TestANodeNeedNotServeWhatIsGone(t *testing.T) {
	for state, want := range map[fsm.KeyState]fsm.Code{fsm.StateCompromised: fsm.CodeUnsupported, fsm.StateDestroyed: fsm.CodeOK} {
		s := amid(t, row(inState(state, 0)))
		s.must(fsm.CreateJoinToken{ID: uuid("t"), Node: "n9", Hash: digest("t"), ExpiresAt: s.clock.Add(time.Hour)})
		n := node("n9")
		n.Device.Algorithms = nil
		s.expect(want, fsm.AdmitNode{TokenID: uuid("t"), TokenHash: digest("t"), Node: n})
	}
}
