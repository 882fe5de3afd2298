package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// purposes say each ceremony in words, and the command by which a custodian takes part.
var purposes = map[fsm.Purpose]struct{ title, command string }{
	fsm.PurposeGenesis: {"Generate the master key", "generate"}, fsm.PurposeUnseal: {"Unseal", "unseal"}, fsm.PurposeRoster: {"Change the roster of nodes", "roster"},
	fsm.PurposeAppointment: {"Appoint an administrator", "appoint"}, fsm.PurposeCustodians: {"Change the custodians", "change-custodians"},
	fsm.PurposeRotation: {"Rotate the master key", "rotate-master"},
}

var expected = map[fsm.Phase]string{
	fsm.PhaseCommit: "Every custodian compares the words, and agrees.", fsm.PhaseReveal: "Every custodian's program sends its random bytes.",
	fsm.PhaseDeal: "A node deals the shares.", fsm.PhaseAcknowledge: "Every custodian's program checks the new share, and confirms it.",
	fsm.PhaseShares: "As many custodians as the threshold give their shares.", fsm.PhaseSign: "As many custodians as the threshold sign.",
}

type roomView struct {
	Status   *vaultpb.StatusReply
	Roster   *vaultpb.Roster // in force; nil before the first ceremony
	Words    []string
	Sealed   bool // some node waits for shares
	Rotation []string
	Master   string // whether it is post-quantum
	Open     []held
	Past     []held
}

// reappointed is an approver who is to get a new certificate.
type reappointed struct {
	Record      *vaultpb.Certificate
	Fingerprint string
}

// held is a ceremony, with nothing of its shares: not even the encrypted ones reach a template.
type held struct {
	Command suggest.Part // the words after conclave ceremony

	ID, Purpose, Title, Phase, Expected, By, Reason, Motive string
	Started, Expires                                        *timestamppb.Timestamp
	Threshold                                               uint32
	Words                                                   []string // of the roster that is signed; empty: none is
	Roster                                                  *vaultpb.Roster
	Appointed                                               *vaultpb.Certificate
	Sole                                                    bool
	Fingerprint                                             string // of the appointed key
	Reappointed                                             []reappointed
	Admitted                                                [][2]string // names and fingerprints of new nodes
	Seats                                                   []seat
	Nodes                                                   []progress
	Steps                                                   []*vaultpb.CeremonyStep
}

// seat is a custodian, and what he has done. He is here if that is anything.
type seat struct {
	Name, Person string
	Done         []string
	Leaves       bool
}

// progress is how far a node is.
type progress struct {
	*vaultpb.NodeStatus
	Counts  bool // shares are coming to it
	Have    int
	Lost    bool // it has accepted enough, and is sealed
	Deals   bool
	Refused []*vaultpb.ShareVerdict
}

func wordsOf(r *vaultpb.Roster) []string {
	return strings.Fields(ceremony.Words(fsm.RosterHash(rosters.Of(r)), " "))
}

// open reports whether a ceremony still waits for somebody.
func open(c *vaultpb.Ceremony) bool {
	return expected[fsm.Phase(c.GetPhase())] != "" && time.Now().Before(c.GetExpiresAt().AsTime())
}

func ceremonyPage(v *visit) error {
	if err := v.demandCeremonies(); err != nil {
		return err
	}
	list, err := v.ListCeremonies(v.ctx(), &vaultpb.ListCeremoniesRequest{})
	if err != nil {
		return err
	}
	chain, err := v.GetRosters(v.ctx(), &vaultpb.GetRostersRequest{})
	if err != nil {
		return err
	}
	var view roomView
	if view.Status, err = v.Status(v.ctx(), &vaultpb.StatusRequest{SkipDigests: true}); err != nil {
		return err
	}
	if all := chain.GetRosters(); len(all) > 0 {
		view.Roster = all[len(all)-1]
		view.Words = wordsOf(view.Roster)
	}
	view.Rotation = advice.RotationWarnings(view.Status)
	view.Master = advice.MasterKey(view.Status)
	view.Sealed = sealedIn(view.Status)
	for _, c := range slices.Backward(list.GetCeremonies()) {
		if h := view.heldOf(c); h.Expected != "" {
			view.Open = append(view.Open, h)
		} else {
			view.Past = append(view.Past, h)
		}
	}
	return v.render("ceremonies", frame{Title: "Ceremony room", Section: "ceremonies", Live: true}, view)
}

func (v *visit) demandCeremonies() error {
	return v.demand(string(fsm.ReadCeremonies), "administrators and custodians")
}

func (room roomView) heldOf(c *vaultpb.Ceremony) held {
	purpose := fsm.Purpose(c.GetPurpose())
	h := held{
		ID: c.GetId(), Purpose: c.GetPurpose(), Title: cmp.Or(purposes[purpose].title, c.GetPurpose()),
		Command: suggest.Words(strings.Fields(purposes[purpose].command)...),
		Phase:   c.GetPhase(), Expected: expected[fsm.Phase(c.GetPhase())],
		By: c.GetStartedBy(), Reason: c.GetReason(), Motive: c.GetMotive(), Started: c.GetStartedAt(), Expires: c.GetExpiresAt(), Steps: c.GetSteps(),
		Threshold: cmp.Or(room.Roster.GetThreshold(), c.GetRoster().GetThreshold()),
	}
	if purpose.Changes() && fsm.Phase(c.GetPhase()) == fsm.PhaseShares {
		h.Expected = "Everybody who is to get a share takes part, and as many of the present custodians as the threshold give theirs."
	}
	if h.Expected != "" && !open(c) {
		h.Phase, h.Expected = "expired", ""
	}
	if a := c.GetAppointment(); len(a.GetApprovers()) > 0 {
		h.reappointment(a.GetApprovers())
	} else if a != nil {
		key, _ := fsm.ParseFingerprint(a.GetRecord().GetKeySha256())
		h.Appointed, h.Sole, h.Fingerprint = a.GetRecord(), a.GetSole(), key.Spoken(" ")
		if h.Command = h.Command.With("--request FILE"); h.Sole {
			h.Command = h.Command.With("--sole")
		}
	} else if purpose == fsm.PurposeRoster { // its custodians compare the fingerprints of new nodes, and no words
		h.Roster = c.GetRoster()
		h.rosterChange(rosters.Of(room.Roster), rosters.Of(h.Roster))
	} else if purpose != fsm.PurposeUnseal {
		h.Roster, h.Words = c.GetRoster(), wordsOf(c.GetRoster())
	}
	for _, who := range slices.Concat(room.Roster.GetCustodians(), h.Roster.GetCustodians()) { // those who leave take part too
		if !slices.ContainsFunc(h.Seats, func(s seat) bool { return s.Name == who.GetName() }) {
			leaves := h.Roster != nil && !slices.ContainsFunc(h.Roster.GetCustodians(), func(stays *vaultpb.Custodian) bool { return stays.GetName() == who.GetName() })
			h.Seats = append(h.Seats, seat{who.GetName(), who.GetPerson(), doneBy(who.GetName(), c), leaves})
		}
	}
	for _, n := range room.Status.GetNodes() {
		p := progress{NodeStatus: n, Deals: n.GetId() == c.GetDealer()}
		accepted := map[string]bool{}
		for _, verdict := range c.GetVerdicts() {
			if verdict.GetNode() == n.GetId() && verdict.GetAccepted() {
				accepted[verdict.GetCustodian()] = true
			} else if verdict.GetNode() == n.GetId() {
				p.Refused = append(p.Refused, verdict)
			}
		}
		p.Have, p.Counts = len(accepted), purpose == fsm.PurposeUnseal && n.GetInRoster() && (n.GetSealed() || len(accepted) > 0)
		p.Lost = p.Counts && n.GetSealed() && p.Have >= int(h.Threshold)
		h.Nodes = append(h.Nodes, p)
	}
	return h
}

// noZeros writes a duration as people type it: 2h, and not 2h0m0s.
var noZeros = strings.NewReplacer("h0m0s", "h", "m0s", "m")

// rosterChange finds the flags by which a custodian's program makes the same roster.
func (h *held) rosterChange(was, next fsm.Roster) {
	for _, n := range next.Nodes {
		if !slices.ContainsFunc(was.Nodes, func(had fsm.RosterNode) bool { return had.Fingerprint() == n.Fingerprint() }) {
			h.Command = h.Command.With("--admit %s", suggest.List(n.ID))
			h.Admitted = append(h.Admitted, [2]string{string(n.ID), n.Fingerprint().Spoken(" ")})
		}
	}
	for _, had := range was.Nodes {
		if !slices.ContainsFunc(next.Nodes, func(n fsm.RosterNode) bool { return n.ID == had.ID }) {
			h.Command = h.Command.With("--leave-out %s", suggest.List(had.ID))
		}
	}
	if within := next.RestartWithin(); within == 0 && was.RestartWithin() != 0 {
		h.Command = h.Command.With("--restart-within never")
	} else if within != was.RestartWithin() {
		h.Command = h.Command.With("--restart-within %s", noZeros.Replace(within.String()))
	}
}

func doneBy(name string, c *vaultpb.Ceremony) (done []string) {
	did := func(what string, is bool) {
		if is {
			done = append(done, what)
		}
	}
	signatures := c.GetRoster().GetSignatures()
	if c.GetAppointment() != nil {
		signatures = c.GetAppointment().GetSignatures()
	}
	did("signed", c.GetPurpose() != string(fsm.PurposeUnseal) && slices.ContainsFunc(signatures, func(s *vaultpb.RosterSignature) bool { return s.GetCustodian() == name }))
	did("gave the share", slices.ContainsFunc(c.GetVerdicts(), func(v *vaultpb.ShareVerdict) bool { return v.GetCustodian() == name && v.GetAccepted() }))
	for _, e := range c.GetCommitments() {
		did("agreed", e.GetCustodian() == name)
		did("sent random bytes", e.GetCustodian() == name && e.GetRevealed())
		did("has the new share", e.GetCustodian() == name && e.GetAcknowledged())
	}
	did("has come", len(done) == 0 && slices.ContainsFunc(c.GetSteps(), func(s *vaultpb.CeremonyStep) bool {
		return s.GetWho() == name || string(fsm.WhoOf(fsm.Actor(s.GetWho()))) == "custodian/"+name
	}))
	return done
}

func (h *held) reappointment(approvers []*vaultpb.Reappointment) {
	h.Title = "Reappoint expired approvers"
	for _, a := range approvers {
		key, _ := fsm.ParseFingerprint(a.GetRecord().GetKeySha256())
		h.Reappointed = append(h.Reappointed, reappointed{a.GetRecord(), key.Spoken(" ")})
		file := a.GetRecord().GetName() + ".csr"
		if role := a.GetRecord().GetRole(); role != string(fsm.RoleUser) {
			file = role + "=" + file
		}
		h.Command = h.Command.With("--approver %s", file)
	}
}
