package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) change(newMaster bool, threshold uint32, names ...string) fsm.StartChange {
	return fsm.StartChange{
		ID: fsm.CeremonyID(uuid(fmt.Sprint("change ", s.index))), Nonce: digest("nonce"), Custodians: custodians(names...), Threshold: threshold, NewMaster: newMaster,
		Reason: "test", Dealer: "n1", DealerBoot: "boot-1", DealerCommitment: digest("dealer"),
	}
}

func (s *stage) ceremony(id fsm.CeremonyID) fsm.Ceremony {
	c, _ := s.m.State().Ceremonies().Get(id)
	return c
}

func consent(c fsm.Ceremony, who string) fsm.RecordConsent {
	return fsm.RecordConsent{Ceremony: c.ID, Custodian: fsm.CustodianName(who), Signature: sign(who, fsm.RosterMessage(fsm.RosterHash(c.Roster))), Boot: "boot-1"}
}

// toDeal plays a change up to where its node deals, and returns the deal that it would publish.
func (s *stage) toDeal(start fsm.StartChange) fsm.PublishDeal {
	s.t.Helper()
	present, _ := s.m.State().Roster()
	s.by(custodian(string(present.Custodians[0].Name)), fsm.CodeOK, start)
	open := s.ceremony(start.ID)
	for _, who := range present.Custodians[:present.Threshold] {
		s.must(consent(open, string(who.Name)))
	}
	d := deal(open.Roster)
	if d.Generation = open.Roster.Generation; start.NewMaster {
		d.Former, d.Rewrapper = []byte("former"), custodians("master")[0].SigningKey
		for _, who := range start.Custodians {
			s.by(custodian(string(who.Name)), fsm.CodeOK, commitment(open, string(who.Name), "entropy"))
		}
		for _, who := range start.Custodians {
			s.must(fsm.RecordReveal{Ceremony: open.ID, Custodian: who.Name, Matches: true, Boot: "boot-1"})
		}
	}
	return fsm.PublishDeal{Ceremony: open.ID, Deal: d, Boot: "boot-1"}
}

func (s *stage) redeal(start fsm.StartChange) {
	s.t.Helper()
	s.must(s.toDeal(start))
	for _, who := range start.Custodians {
		s.by(custodian(string(who.Name)), fsm.CodeOK, acknowledgement(s.ceremony(start.ID), string(who.Name)))
	}
}

func (s *stage) opens(n fsm.NodeID, generation uint32, serving bool) fsm.RecordNodeUnsealed {
	return fsm.RecordNodeUnsealed{Node: n, Boot: "boot-" + string(n), Generation: generation, Seen: s.index, Serving: serving}
}

func openCluster(t *testing.T) *stage {
	s := cluster(t, false)
	for _, n := range []fsm.NodeID{"n1", "n2", "n3"} {
		s.must(s.opens(n, 1, false))
	}
	return s
}

func newKey(name string, generation uint32) fsm.CreateKey {
	m := material(generation)
	m.PublicKey, m.Blob = nil, []byte("blob of "+name)
	return fsm.CreateKey{ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "aes-256-gcm", Class: "standard", Material: m}
}

func rewrap(n fsm.NodeID, generation uint32, names ...string) fsm.RewrapKeys {
	c := fsm.RewrapKeys{Node: n, Generation: generation}
	for _, name := range names {
		c.Versions = append(c.Versions, fsm.Rewrapped{Key: fsm.KeyID(uuid(name)), Version: 1, Blob: []byte("new blob of " + name), MAC: digest("new")})
	}
	c.Signature = sign("master", c.Message())
	return c
}

// at checks the step of the rotation, also in a state that is read from a snapshot.
func (s *stage) at(step fsm.Step, left int) {
	s.t.Helper()
	var saved bytes.Buffer
	again := fsm.New()
	if err := s.m.State().WriteSnapshot(&saved); err != nil {
		s.t.Fatal(err)
	}
	if err := again.Restore(&saved); err != nil {
		s.t.Fatal(err)
	}
	for _, state := range []*fsm.State{s.m.State(), again.State()} {
		if r := state.Rotation(); r.Step(state) != step || r.Left(state) != left {
			s.t.Fatalf("at step %s with %d left, want %s with %d", r.Step(state), r.Left(state), step, left)
		}
	}
}

func TestChangeOfCustodians(t *testing.T) {
	s := openCluster(t)
	start, rival := s.change(false, 2, "ada", "bo", "di"), s.change(false, 2, "cy", "eve")
	rival.ID = fsm.CeremonyID(uuid("rival"))
	s.by(custodian("di"), fsm.CodeDenied, start)
	s.by(custodian("cy"), fsm.CodeOK, rival) // it keeps nobody from beginning
	s.must(unsealRequest("unseal", "nonce of the unseal", "ada"))
	publish := s.toDeal(start)
	for name, spoil := range map[string]func(*fsm.Deal){
		"another secret":     func(d *fsm.Deal) { d.Commitments = [][]byte{digest("x"), digest("y")} },
		"another backup key": func(d *fsm.Deal) { d.Backup = bytes.Repeat([]byte{1}, 97) },
		"a new generation":   func(d *fsm.Deal) { d.Generation = 2 },
		"a former master":    func(d *fsm.Deal) { d.Former = []byte("x") },
	} {
		bad := publish
		spoil(&bad.Deal)
		if r, _ := s.apply(bad); r.Code != fsm.CodeInvalid {
			t.Errorf("a deal with %s: %s", name, r.Code)
		}
	}
	s.must(publish)
	for _, who := range []string{"ada", "bo", "di"} {
		if r, _ := s.m.State().Roster(); r.Version != 1 {
			t.Fatalf("the roster is in force before %s has a share", who)
		}
		s.by(custodian(who), fsm.CodeOK, acknowledgement(s.ceremony(start.ID), who))
	}
	state := s.m.State()
	if err := fsm.VerifyRosterChain(state.Rosters()); err != nil || len(state.Rosters()) != 2 || state.Cluster().MasterGeneration != 1 {
		t.Fatalf("%d rosters, generation %d: %v", len(state.Rosters()), state.Cluster().MasterGeneration, err)
	}
	for _, c := range state.Ceremonies().All("") {
		if c.ID != start.ID && (c.Deal != nil && c.Deal.Shares != nil || c.Purpose != fsm.PurposeGenesis && c.Phase != fsm.PhaseAborted) {
			t.Errorf("the %s ceremony is %s, or still has shares", c.Purpose, c.Phase)
		}
	}
	s.clock = s.clock.Add(2 * time.Hour)
	s.by(custodian("cy"), fsm.CodeDenied, s.change(true, 2, "cy", "eve"))
	s.expect(fsm.CodeDenied, unsealRequest("again", "another nonce", "cy"))
	s.must(unsealRequest("again", "another nonce", "di"))
}

func TestChangesThatAreRefused(t *testing.T) {
	fresh := newStage(t)
	fresh.must(fresh.init(false))
	fresh.expect(fsm.CodeCeremony, fresh.change(false, 2, "ada", "bo"))
	s := openCluster(t)
	s.admit(node("n4"))
	for want, spoil := range map[fsm.Code][]func(*fsm.StartChange){
		fsm.CodeInvalid: {
			func(c *fsm.StartChange) { c.Reason = " " }, func(c *fsm.StartChange) { c.Threshold = 1 }, func(c *fsm.StartChange) { c.Threshold = 3 },
			func(c *fsm.StartChange) { c.Custodians = custodians("ada", "ada") }, func(c *fsm.StartChange) { c.DealerCommitment = nil }, func(c *fsm.StartChange) { c.Nonce = nil },
		},
		fsm.CodeConflict: {func(c *fsm.StartChange) { c.Dealer = "n4" }},
	} {
		for _, f := range spoil {
			c := s.change(false, 2, "ada", "bo")
			f(&c)
			s.by(custodian("ada"), want, c)
		}
	}
	start := s.change(true, 2, "ada", "di")
	s.by(custodian("ada"), fsm.CodeOK, start)
	open := s.ceremony(start.ID)
	s.expect(fsm.CodeDenied, consent(open, "di")) // a candidate decides nothing
	wrong := consent(open, "bo")
	wrong.Boot = "boot-2"
	s.expect(fsm.CodeConflict, wrong)
	wrong.Boot, wrong.Refused = "boot-1", "it does not verify"
	s.must(wrong)
	s.must(consent(open, "ada"))
	s.must(consent(open, "ada"))
	if c := s.ceremony(start.ID); c.Phase != fsm.PhaseShares || len(c.Verdicts) != 2 {
		t.Errorf("after a wrong share and one good share twice: phase %s, verdicts %v", c.Phase, c.Verdicts)
	}
	s.by(custodian("bo"), fsm.CodeDenied, fsm.AbortCeremony{Ceremony: start.ID, Reason: "no"})
	s.must(fsm.SealCluster{})
	s.expect(fsm.CodeCeremony, consent(open, "bo"))

	start = s.change(true, 2, "ada", "bo")
	publish := s.toDeal(start)
	publish.Deal.Former = nil
	s.expect(fsm.CodeInvalid, publish)
	s.must(fsm.RemoveNode{Node: "n3"})
	if c := s.ceremony(start.ID); c.Phase != fsm.PhaseAborted {
		t.Errorf("after a node of its roster left: %s", c.Phase)
	}
}

func TestRotationOfTheMaster(t *testing.T) {
	s := openCluster(t)
	s.must(newKey("a", 1))
	s.must(newKey("b", 1))
	s.must(fsm.ChangeKey{Name: "b", Action: fsm.ActionCompromise, Reason: "test"})
	s.settle()
	s.at(fsm.StepDone, 0)
	s.expect(fsm.CodeConflict, rewrap("n1", 1, "a"))
	s.redeal(s.change(true, 2, "ada", "bo", "cy"))
	s.must(newKey("c", 1)) // nodes serve on with what they have
	s.at(fsm.StepUnseal, 3)
	s.by(custodian("ada"), fsm.CodeConflict, s.change(true, 2, "ada", "bo"))
	s.expect(fsm.CodeConflict, rewrap("n1", 2, "a"))

	_, since := s.m.State().Incumbent("n1")
	other := s.opens("n1", 2, true)
	other.Boot = "another"
	s.expect(fsm.CodeConflict, other)
	s.must(s.opens("n1", 2, true))
	ready, waiting := s.m.State().Rotation().Ready(s.m.State())
	if _, now := s.m.State().Incumbent("n1"); now != since || !slices.Equal(ready, []fsm.NodeID{"n1"}) || len(waiting) != 2 {
		t.Errorf("incumbent since %d and %d; ready %v, waiting %v", since, now, ready, waiting)
	}
	s.expect(fsm.CodeConflict, rewrap("n1", 2, "a")) // by one node of three
	s.must(s.opens("n3", 2, true))
	empty := rewrap("n1", 2, "a")
	empty.Versions[0].Blob = nil
	s.expect(fsm.CodeInvalid, empty)
	s.expect(fsm.CodeInvalid, rewrap("n1", 2, slices.Repeat([]string{"a"}, fsm.MaxRewrapped+1)...))
	revision := s.key("a").Revision
	s.must(rewrap("n1", 2, "a", "absent"))
	s.at(fsm.StepRewrap, 2)
	second := rewrap("n1", 2, "a")
	second.Versions[0].Blob = []byte("garbage")
	second.Signature = sign("master", second.Message())
	s.must(second)
	if a := s.key("a"); a.Revision != revision || string(a.Versions[0].Blob) != "new blob of a" {
		t.Errorf("rewrapped twice: %+v", a)
	}
	s.expect(fsm.CodeConflict, newKey("d", 1))
	s.expect(fsm.CodeConflict, s.opens("n2", 1, false))
	s.must(newKey("d", 2))
	early := fsm.RetireMaster{Generation: 1, Backup: [32]byte{1}, Index: s.index}
	s.expect(fsm.CodeConflict, early)
	s.must(rewrap("n1", 2, "b", "c"))
	s.at(fsm.StepBackup, 0)
	same := newKey("b-again", 2)
	same.Material.Blob = []byte("new blob of b")
	s.expect(fsm.CodeState, fsm.ImportKey{Key: same, ImportKey: "n1/" + uuid("import")}) // it is known to be compromised under the new master, too

	s.expect(fsm.CodeConflict, early)
	s.expect(fsm.CodeConflict, fsm.RetireMaster{Generation: 2, Backup: [32]byte{1}, Index: s.index})
	receipt := func(n fsm.NodeID) fsm.RecordRetirement {
		return fsm.RecordRetirement{Node: n, Boot: "b", Generation: 1, Erasure: fsm.ErasureFile}
	}
	s.must(receipt("n1")) // before the order it counts for nothing
	for range 2 {
		s.must(fsm.RetireMaster{Generation: 1, Backup: [32]byte{1}, Index: s.index})
	}
	s.expect(fsm.CodeInvalid, fsm.RecordRetirement{Node: "n1", Boot: "b", Generation: 1, Erasure: "some"})
	s.expect(fsm.CodeInvalid, fsm.RecordRetirement{Node: "n1", Generation: 1, Erasure: fsm.ErasureFile})
	s.must(receipt("n2"))
	s.must(receipt("n2"))
	s.must(fsm.RemoveNode{Node: "n3"})
	s.settle()
	s.at(fsm.StepErase, 0)
	s.must(receipt("n1"))
	s.at(fsm.StepDone, 0)
	var saved bytes.Buffer
	if err := s.m.State().WriteSnapshot(&saved); err != nil || bytes.Contains(saved.Bytes(), []byte("former")) {
		t.Errorf("the state still has the former master: %v", err)
	}
	if d := s.m.State().Rotation().Destruction; len(d.Receipts) != 2 || !slices.Equal(d.Except, []fsm.NodeID{"n3"}) {
		t.Errorf("%+v", d)
	}
	s.redeal(s.change(true, 2, "ada", "bo"))
	s.at(fsm.StepUnseal, 4)
}

// An approval is of what a key is, and not of how it is wrapped.
func TestARewrapOutdatesNoRequest(t *testing.T) {
	s := openCluster(t)
	s.must(newKey("a", 1))
	s.redeal(s.change(true, 2, "ada", "bo", "cy"))
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "deactivate", Quorum: 1}})
	order := fsm.ChangeKey{Name: "a", Action: fsm.ActionDeactivate, Reason: "test"}
	s.by(custodian("ada"), fsm.CodeOK, s.verdict(custodian("ada"), s.asks(order), true))
	s.must(s.opens("n1", 2, true))
	s.must(s.opens("n3", 2, true))
	s.must(rewrap("n1", 2, "a"))
	s.must(order)
}

func TestDrills(t *testing.T) {
	s := cluster(t, false)
	overdue := func() (names []fsm.CustodianName) {
		for _, d := range s.m.State().Ceremonies().Drills() {
			if d.Overdue(s.clock) {
				names = append(names, d.Custodian)
			}
		}
		return names
	}
	if s.clock = s.clock.Add(fsm.DrillEvery); overdue() != nil {
		t.Fatalf("overdue on the last day: %v", overdue())
	}
	s.clock = s.clock.Add(time.Hour)
	roster, _ := s.m.State().Roster()
	id := s.requestID()
	drill := fsm.RecordDrill{Custodian: "ada", Signature: sign("ada", fsm.DrillMessage(roster, "ada", id))}
	s.expect(fsm.CodeDenied, drill) // under another request id
	s.applyEntry(fsm.Entry{Command: drill, Actor: custodian("ada").id, RequestID: id})
	unseal := s.must(unsealRequest("unseal", "nonce", "bo")).Ceremony
	s.must(fsm.RecordShareVerdict{Ceremony: unseal, Custodian: "bo", Node: "n1", Accepted: true})
	s.must(fsm.RecordShareVerdict{Ceremony: unseal, Custodian: "cy", Node: "n1", Reason: "wrong"})
	if !slices.Equal(overdue(), []fsm.CustodianName{"cy"}) {
		t.Errorf("overdue: %v", overdue())
	}
}

func TestWhatEndsARestartKey(t *testing.T) {
	restart := func(within time.Duration) func(*stage) {
		return func(s *stage) {
			r, _ := s.m.State().Roster()
			r.Version, r.Previous, r.Signatures, r.Restart = 2, fsm.RosterHash(r), nil, within
			message, id := fsm.RosterMessage(fsm.RosterHash(r)), fsm.CeremonyID(uuid("roster"))
			if res, _ := s.apply(fsm.StartRoster{ID: id, Nonce: digest("n"), Roster: r, Custodian: "ada", Signature: sign("ada", message)}); res.Code == fsm.CodeOK {
				s.must(fsm.SignRoster{Ceremony: id, Custodian: "bo", Signature: sign("bo", message)})
			}
		}
	}
	for name, c := range map[string]struct {
		do   func(*stage)
		want fsm.Code
	}{
		"nothing":               {func(*stage) {}, fsm.CodeOK},
		"other custodians":      {func(s *stage) { s.redeal(s.change(false, 2, "ada", "di")) }, fsm.CodeOK},
		"another time":          {restart(time.Minute), fsm.CodeOK},
		"a time that is none":   {restart(-time.Hour), fsm.CodeOK},
		"never":                 {restart(fsm.NoRestart), fsm.CodeConflict},
		"a seal":                {func(s *stage) { s.must(fsm.SealCluster{}) }, fsm.CodeConflict},
		"a drain, also lifted":  {func(s *stage) { s.must(fsm.DrainNode{Node: "n2"}); s.settle(); s.must(fsm.UndrainNode{Node: "n2"}) }, fsm.CodeConflict},
		"a removal":             {func(s *stage) { s.must(fsm.RemoveNode{Node: "n2"}) }, fsm.CodeConflict},
		"a new master":          {func(s *stage) { s.redeal(s.change(true, 2, "ada", "bo")) }, fsm.CodeConflict},
		"an unseal of the node": {func(s *stage) { s.must(s.opens("n2", 1, false)) }, fsm.CodeConflict},
	} {
		t.Run(name, func(t *testing.T) {
			s := openCluster(t)
			back := fsm.ReturnRestartKey{Key: fsm.RestartKey{Node: "n2", Boot: "boot-n2", Made: s.index}, To: "next", By: "n1"}
			c.do(s)
			s.expect(c.want, back)
			if _, events := s.apply(back); len(events) > 0 {
				t.Errorf("the same process asks again: %v", events)
			}
			back.To = "a-thief"
			s.expect(fsm.CodeConflict, back)
		})
	}
}

func TestWhoReportsAboutTheMaster(t *testing.T) {
	s := openCluster(t)
	s.admit(node("n4"))
	start := s.change(false, 2, "ada", "bo")
	s.by(custodian("ada"), fsm.CodeOK, start)
	for _, c := range []struct {
		command fsm.Command
		only    fsm.NodeID
	}{
		{consent(s.ceremony(start.ID), "ada"), "n1"},
		{rewrap("n2", 2), "n2"}, {rewrap("n4", 2), ""},
		{fsm.RecordRetirement{Node: "n4"}, "n4"},
		{fsm.ReturnRestartKey{Key: fsm.RestartKey{Node: "n2"}, By: "n3"}, "n3"}, {fsm.ReturnRestartKey{Key: fsm.RestartKey{Node: "n2"}, By: "n2"}, ""},
	} {
		for _, n := range s.m.State().Nodes() {
			if s.m.State().MayReport(n.ID, c.command) != (n.ID == c.only) {
				t.Errorf("%+v from %s", c.command, n.ID)
			}
		}
	}
	if len(s.m.State().Ceremonies().Dealing("n1")) != 1 || s.m.State().Ceremonies().Dealing("n2") != nil {
		t.Error("who deals")
	}
}

func TestARewrappingTakesTheNewMaster(t *testing.T) {
	s := openCluster(t)
	s.must(newKey("k", 1))
	s.redeal(s.change(true, 2, "ada", "bo", "cy"))
	s.must(s.opens("n1", 2, true))
	s.must(s.opens("n3", 2, true)) // says who has the node's disk and PIN
	junk := rewrap("n3", 2, "k")
	junk.Versions[0].Blob = []byte{1}
	s.expect(fsm.CodeDenied, junk)
	s.at(fsm.StepUnseal, 1)
}

func TestSharesOfAnAbortedChangeAreNotForgotten(t *testing.T) {
	for _, newMaster := range []bool{false, true} {
		s := openCluster(t)
		aborted := func(names ...string) string {
			start := s.change(newMaster, 2, names...)
			s.must(s.toDeal(start))
			s.by(custodian("ada"), fsm.CodeOK, fsm.AbortCeremony{Ceremony: start.ID, Reason: "no"})
			if d := s.ceremony(start.ID).Deal; len(d.Shares)+len(d.Former) > 0 {
				t.Error("the state still has the shares")
			}
			return s.m.State().Ceremonies().Exposure()
		}
		if said := aborted("ada", "bo"); said != "" {
			t.Errorf("two custodians in force are needed as before: %s", said)
		}
		aborted("ada", "di")
		if said := aborted("ada", "di", "ed"); strings.Count(said, "any 2 of") != 2 || !strings.Contains(said, "ed can open") {
			t.Errorf("di and ed have the master, and need no custodian: %q", said)
		}
		s.redeal(s.change(false, 2, "ada", "bo"))
		if said := s.m.State().Ceremonies().Exposure(); !strings.Contains(said, "any 2 of ada") {
			t.Errorf("ada and di have the master: %q", said)
		}
		s.redeal(s.change(true, 2, "ada", "bo"))
		s.must(s.opens("n1", 2, true))
		s.must(s.opens("n3", 2, true))
		s.must(rewrap("n1", 2))
		s.must(fsm.RetireMaster{Generation: 1, Backup: [32]byte{1}, Index: s.index})
		for _, n := range s.m.State().Nodes() {
			if said := s.m.State().Ceremonies().Exposure(); !strings.Contains(said, "former master") || !strings.Contains(said, "any 2 of ada") {
				t.Errorf("while the disk of %s has keys under the former master: %q", n.ID, said)
			}
			s.must(fsm.RecordRetirement{Node: n.ID, Boot: "boot", Generation: 1, Erasure: fsm.ErasureState})
		}
		if said := s.m.State().Ceremonies().Exposure(); said != "" {
			t.Errorf("after a new master: %s", said)
		}
	}
}

// TestSharesOfADisplacedChangeAreNotForgotten: the change that wins ends the other, whose shares are out already. Its last custodian has not chosen that.
func TestSharesOfADisplacedChangeAreNotForgotten(t *testing.T) {
	s := openCluster(t)
	winner := s.change(false, 2, "ada", "bo")
	s.must(s.toDeal(winner))
	loser := s.change(false, 2, "ada", "di")
	s.by(custodian("bo"), fsm.CodeOK, loser)
	for _, who := range []string{"ada", "bo"} {
		s.must(consent(s.ceremony(loser.ID), who))
	}
	d := deal(s.ceremony(loser.ID).Roster)
	s.must(fsm.PublishDeal{Ceremony: loser.ID, Deal: d, Boot: "boot-1"})
	for _, who := range []string{"ada", "bo"} {
		s.by(custodian(who), fsm.CodeOK, acknowledgement(s.ceremony(winner.ID), who))
	}
	if said := s.m.State().Ceremonies().Exposure(); !strings.Contains(said, "any 2 of ada") {
		t.Errorf("ada and di have the master: %q", said)
	}
	if steps := s.ceremony(loser.ID).Steps; steps[len(steps)-1].Who != fsm.Lapsed {
		t.Errorf("it was aborted by %s", steps[len(steps)-1].Who)
	}
}

// TestASlippedInCardIsNotTakenForItsName: else the warning would list the rightful custodians, and look like a false alarm.
func TestASlippedInCardIsNotTakenForItsName(t *testing.T) {
	s := openCluster(t)
	start := s.change(false, 2, "ada", "di")
	start.Custodians[1].Name = "bo"
	s.must(s.toDeal(start))
	s.by(custodian("ada"), fsm.CodeOK, fsm.AbortCeremony{Ceremony: start.ID, Reason: "no"})
	if said := s.m.State().Ceremonies().Exposure(); !strings.Contains(said, "ada,bo (another card of that name)") {
		t.Errorf("%q", said)
	}
}

func TestTheBackupThatRetiresAMasterOpensWithTheSharesInForce(t *testing.T) {
	s := openCluster(t)
	s.redeal(s.change(true, 2, "ada", "bo", "cy"))
	s.must(s.opens("n1", 2, true))
	s.must(s.opens("n3", 2, true))
	s.must(rewrap("n1", 2))
	if s.m.State().Rotation().Former != nil {
		t.Error("a backup would have the former master")
	}
	retire := fsm.RetireMaster{Generation: 1, Backup: [32]byte{1}, Index: s.index}
	s.redeal(s.change(false, 2, "ada", "bo"))
	s.expect(fsm.CodeConflict, retire)
	retire.Index = s.index
	s.must(retire)
}

func TestAProcessThatOutlivesItsRestartKeyExposesTheMaster(t *testing.T) {
	s := openCluster(t)
	s.must(fsm.ReturnRestartKey{Key: fsm.RestartKey{Node: "n2", Boot: "boot-n2", Made: s.index}, To: "copy", By: "n1"})
	s.must(s.opens("n2", 1, false)) // by the process, or by the copy in its name
	s.redeal(s.change(false, 2, "ada", "bo"))
	if said := s.m.State().Ceremonies().Exposure(); !strings.Contains(said, "node n2") {
		t.Errorf("%q", said)
	}
}

// finishRotation takes a rotation from generation 1 to its end, and requires the exposure until the last receipt.
func (s *stage) finishRotation(exposure string) {
	s.t.Helper()
	s.must(s.opens("n1", 2, true))
	s.must(s.opens("n3", 2, true))
	s.must(rewrap("n1", 2))
	s.must(fsm.RetireMaster{Generation: 1, Backup: [32]byte{1}, Index: s.index})
	for _, n := range s.m.State().Nodes() {
		s.wantExposure("of the former master, which is not erased yet: " + exposure)
		s.must(fsm.RecordRetirement{Node: n.ID, Boot: "boot", Generation: 1, Erasure: fsm.ErasureState})
	}
	s.wantExposure("")
}

// wantExposure requires an exposure that begins with a text, or none if the text is empty.
func (s *stage) wantExposure(begins string) {
	s.t.Helper()
	if said := s.m.State().Ceremonies().Exposure(); !strings.HasPrefix(said, begins) || begins == "" && said != "" {
		s.t.Errorf("the exposure is %q, want %q", said, begins)
	}
}

func TestAThresholdOfFormerCustodiansExposesTheMaster(t *testing.T) {
	const exposure = "the former identity files of bo, cy"
	s := openCluster(t)
	s.redeal(s.change(false, 2, "ada", "bo", "di"))
	s.wantExposure("")
	s.redeal(s.change(false, 2, "ada", "cy", "di")) // cy is back with the same file
	s.wantExposure("")
	s.redeal(s.change(false, 3, "ada", "di", "ed")) // the old shares keep their threshold
	s.wantExposure(exposure)
	s.redeal(s.change(true, 2, "ada", "di"))
	if stored := s.m.State().Rotation().Exposure; stored != "" {
		t.Errorf("an earlier release would not store %q", stored)
	}
	s.finishRotation(exposure)
}

func TestCustodiansWhoLeaveInARotationExposeNothing(t *testing.T) {
	s := openCluster(t)
	s.redeal(s.change(true, 2, "ada", "di"))
	s.wantExposure("")
}

func TestAStolenNodeExposesTheMasterUntilItIsRotated(t *testing.T) {
	const exposure = "node n2 was removed as stolen"
	s := openCluster(t)
	s.raiseTo(7)
	s.admit(node("n4"))
	s.must(fsm.RemoveNode{Node: "n4", Stolen: true, Reason: "taken before the custodians admitted it"})
	s.wantExposure("")
	s.must(fsm.RemoveNode{Node: "n2", Stolen: true, Reason: "taken"})
	s.wantExposure(exposure)
	s.redeal(s.change(false, 2, "ada", "bo"))
	s.wantExposure(exposure)
	s.redeal(s.change(true, 2, "ada", "bo"))
	s.finishRotation(exposure)
}

func TestANodeThatIsBeingRemovedCanBeReportedAsStolen(t *testing.T) {
	s := cluster(t, true)
	s.raiseTo(6)
	removal, theft := s.must(fsm.RemoveNode{Node: "n3"}), fsm.RemoveNode{Node: "n3", Stolen: true, Reason: "taken"}
	s.turnsDown(theft, fsm.CodeConflict, "is being removed")
	s.raiseTo(fsm.FeatureLevel)
	s.turnsDown(fsm.RemoveNode{Node: "n3", Stolen: true}, fsm.CodeInvalid, "needs a reason")
	report := s.must(theft)
	state := s.m.State()
	n, _ := state.Node("n3")
	master, _ := state.Master()
	if master.Stolen != "n3" || state.Cluster().Authority.Outlived != report.Index || n.RemovedAt != removal.Index {
		t.Errorf("the stolen node is %q, the CA is %+v, and the removal began at %d", master.Stolen, state.Cluster().Authority, n.RemovedAt)
	}
}

func TestAStolenNodeIsRecordedFromLevel7AndSurvivesARestore(t *testing.T) {
	for level, exposure := range map[uint32]string{6: "", 7: "node n3 was removed as stolen"} {
		l := afterBackup(t)
		l.raiseTo(level)
		l.restored.raiseTo(level)
		l.order(fsm.RemoveNode{Node: "n3", Stolen: true, Reason: "taken"})
		l.wantExposure(exposure)
		l.restored.wantExposure(exposure)
	}
}
