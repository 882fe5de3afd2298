package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

func ceremonySubject(id CeremonyID) string       { return "ceremony/" + string(id) }
func custodianSubject(name CustodianName) string { return "custodian/" + string(name) }
func (c Ceremony) open() bool                    { return c.Phase != PhaseDone && c.Phase != PhaseAborted }
func (c Ceremony) expired(now Time) bool         { return now.After(c.ExpiresAt) }
func (c Ceremony) commitmentOf(n CustodianName) int {
	return slices.IndexFunc(c.Commitments, func(e EntropyCommitment) bool { return e.Custodian == n })
}

// expire aborts the open ceremony that this command is about if its time has run out by the log's clock. It is the log's time
// that ends it, not the command, so the abort and its event stand even if the command is then refused.
func (x *execution) expire() {
	about, ok := x.entry.Command.(interface{ purpose(*State) Purpose })
	if !ok {
		return
	}
	purpose := about.purpose(x.state)
	for _, c := range x.state.ceremonies {
		if c.Purpose == purpose && c.open() && c.expired(x.state.now) {
			c.lapse(x, "expired at "+stamp(c.ExpiresAt))
		}
	}
}

// newCeremony checks what is common to all of them. Custodians decide alone on rosters and appointments, so each of them may have one open: else the first could keep
// the others from beginning theirs.
func (x *execution) newCeremony(id CeremonyID, purpose Purpose, by Actor, nonce []byte, ttl time.Duration) (Ceremony, error) {
	if err := validUUID("ceremony id", string(id)); err != nil {
		return Ceremony{}, err
	}
	if err := validSize("the ceremony's nonce", nonce, nonceSize, nonceSize); err != nil {
		return Ceremony{}, err
	}
	life, err := lifetime(ttl)
	if err != nil {
		return Ceremony{}, err
	}
	if _, taken := x.state.Ceremonies().Get(id); taken {
		return Ceremony{}, refuse(CodeExists, "ceremony %s already exists", id)
	}
	open := 0
	for _, other := range x.state.ceremonies {
		if !other.open() {
			continue
		}
		if open++; other.Purpose == purpose && (other.StartedBy == by || !purpose.Custodial()) {
			return Ceremony{}, refuse(CodeConflict, "%s started the %s ceremony %s, which is open until %s, and %s: continue "+
				"it, or abort it (%s)", other.StartedBy.Name(), purpose, other.ID, other.ExpiresAt,
				map[bool]string{true: "each custodian may have only one of each kind open",
					false: "a cluster generates its first master key only once"}[purpose.Custodial()],
				suggest.Command("conclave ceremony abort %s --reason TEXT", other.ID))
		}
	}
	if open >= MaxCeremonies {
		return Ceremony{}, refuse(CodeLimit, "%d ceremonies are open: abort one, or wait an hour until they expire", open)
	}
	return Ceremony{
		ID: id, Purpose: purpose, StartedBy: by, StartedAt: x.state.now, StartedIndex: x.index, ExpiresAt: x.state.now.Add(life), Nonce: nonce, Setting: x.state.setting(),
	}, nil
}

func (s *State) setting() Setting {
	setting := Setting{Roster: uint32(len(s.rosters)), Before: Head(s.Tree())}
	if s.master != nil {
		setting.Check = s.master.Check
	}
	for _, n := range s.nodes.Values() {
		d := n.Device
		setting.Nodes = append(setting.Nodes, Node{ID: n.ID, Datacenter: n.Datacenter, Device: Device{HSM: d.HSM, Library: d.Library, HardwareSafe: d.HardwareSafe, Software: d.Software}})
	}
	return setting
}

// closeMinutes notes where the log stands after the entry that ended a ceremony, with all that followed from its end.
func (x *execution) closeMinutes() {
	for _, id := range x.ended {
		if c, kept := x.state.Ceremonies().Get(id); kept {
			c.Setting.After = Head(x.state.Tree())
			c.put(x)
		}
	}
}

// begin stores a ceremony that newCeremony checked, dropping the oldest closed one beyond the number kept. Those that dealt shares go last: auditors ask for
// their minutes years later.
func (c Ceremony) begin(x *execution, detail string) Ceremony {
	kept := slices.Clone(x.state.ceremonies)
	if len(kept) >= MaxCeremonies {
		oldest := slices.IndexFunc(kept, func(c Ceremony) bool { return !c.open() && (c.Phase != PhaseDone || !c.Purpose.Deals()) })
		if oldest < 0 {
			oldest = slices.IndexFunc(kept, func(c Ceremony) bool { return !c.open() })
		}
		kept = slices.Delete(kept, oldest, oldest+1)
	}
	x.state.ceremonies = append(kept, c)
	x.result.Ceremony = c.ID
	to := c.Phase
	c.Phase = ""
	return c.note(x, "", x.deed.Action, strings.TrimSpace("purpose="+string(c.Purpose)+" "+detail), to)
}

// note adds a line to the minutes, moves the ceremony to a phase, stores it and tells the log. who is empty for the actor.
func (c Ceremony) note(x *execution, who string, a Action, detail string, to Phase) Ceremony {
	if who == "" {
		who = string(x.entry.Actor)
	}
	// The bound is far beyond what a ceremony of MaxCustodians can need; the log has every line whatever happens here.
	if len(c.Steps) < maxSteps {
		c.Steps = append(slices.Clip(c.Steps), CeremonyStep{At: x.state.now, Index: x.index, Who: who, Action: a.Verb(), Detail: detail})
	}
	e := Event{Action: a, Subject: ceremonySubject(c.ID), SubjectID: string(c.ID), Reason: cmp.Or(c.Reason, c.Motive), Detail: detail}
	if c.Phase != to {
		e.From, e.To = string(c.Phase), string(to)
	}
	c.Phase = to
	if !c.open() {
		c.EndedAt, x.ended = x.state.now, append(x.ended, c.ID)
	}
	c.put(x)
	x.result.Ceremony = c.ID
	x.emit(e)
	return c
}

func (c Ceremony) put(x *execution) {
	i := slices.IndexFunc(x.state.ceremonies, func(have Ceremony) bool { return have.ID == c.ID })
	if i < 0 {
		panic(fmt.Sprintf("fsm: index %d: storing ceremony %s, which is not among the %d kept", x.index, c.ID, len(x.state.ceremonies)))
	}
	x.state.ceremonies = slices.Clone(x.state.ceremonies)
	x.state.ceremonies[i] = c
}

// abortCeremonies ends those of a purpose that match. The command is about something else.
func (x *execution) abortCeremonies(purpose Purpose, match func(Ceremony) bool, reason string) {
	of := x.result.Ceremony
	for _, c := range x.state.ceremonies {
		if c.Purpose == purpose && c.open() && match(c) {
			c.lapse(x, reason)
		}
	}
	x.result.Ceremony = of
}

// Lapsed stands in a ceremony's step for who took it, if nobody chose it: the ceremony's time was over, or something else ended it.
const Lapsed = "(the cluster)"

// abort ends a ceremony on the word of the entry's actor.
func (c Ceremony) abort(x *execution, reason string) { c.abortAs(x, "", reason) }

// lapse ends one as a consequence. The entry's actor may know nothing of it.
func (c Ceremony) lapse(x *execution, reason string) { c.abortAs(x, Lapsed, reason) }

func (c Ceremony) abortAs(x *execution, who, reason string) {
	c.Reason = reason
	c.undo(x)
	c.note(x, who, abortCeremony, "purpose="+string(c.Purpose), PhaseAborted)
}

// inPhase finds an open ceremony by id and insists on what it is and where it stands.
func (x *execution) inPhase(id CeremonyID, purpose Purpose, phase Phase) (Ceremony, error) {
	c, ok := x.state.Ceremonies().Get(id)
	switch {
	case !ok || c.Purpose != purpose:
		return Ceremony{}, refuse(CodeCeremony, "no %s ceremony %q: see conclave ceremony status", purpose, clip(string(id)))
	case c.Phase == PhaseAborted:
		return Ceremony{}, refuse(CodeCeremony, "ceremony %s was aborted (%s): start another", id, c.Reason)
	case c.Phase != phase:
		return Ceremony{}, refuse(CodeCeremony, "ceremony %s is in phase %s, not in phase %s", id, c.Phase, phase)
	default:
		return c, nil
	}
}

// dealing is the purpose of a ceremony that deals shares. Of any other it is the genesis, so that inPhase finds none.
func (cs Ceremonies) dealing(id CeremonyID) Purpose {
	if c, _ := cs.Get(id); c.Purpose.Deals() {
		return c.Purpose
	}
	return PurposeGenesis
}

// AbortCeremony ends an open ceremony.
type AbortCeremony struct {
	Ceremony CeremonyID `cbor:"1,keyasint,omitempty"`
	Reason   string     `cbor:"2,keyasint,omitempty"`
}

func (c AbortCeremony) purpose(s *State) Purpose {
	named, _ := s.Ceremonies().Get(c.Ceremony)
	return named.Purpose
}
func (c AbortCeremony) by(s *State, from NodeID) bool { return s.deals(from, c.Ceremony) }

func (c AbortCeremony) apply(x *execution) error {
	if strings.TrimSpace(c.Reason) == "" {
		return invalid("aborting a ceremony needs a reason, which is recorded in the minutes")
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	named, ok := x.state.Ceremonies().Get(c.Ceremony)
	switch {
	case !ok:
		return refuse(CodeNotFound, "no ceremony %q", clip(string(c.Ceremony)))
	case !named.open():
		return refuse(CodeCeremony, "ceremony %s is already %s", named.ID, named.Phase)
	case named.Purpose.Custodial() && named.StartedBy != x.entry.Actor && x.entry.Actor != ActorOf(x.state.cluster.ID, RoleNode, string(named.Dealer)):
		// One who could end those of others could keep all of them from deciding anything.
		return refuse(CodeDenied, "only %s, who started ceremony %s, can abort it; it expires at %s; if you oppose it, do not sign",
			named.StartedBy.Name(), named.ID, named.ExpiresAt)
	}
	named.abort(x, c.Reason)
	return nil
}
