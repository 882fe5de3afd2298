package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// LostLog is what the files of a restore record about the time after the restored state.
type LostLog struct {
	Events []Event // in their order; see Event.MattersToRestore
	Level  uint32  // the highest feature level that a file declares, or 0
	// Sparse reports that, for part of that time, only the events that carry a command are known.
	Sparse bool
}

// Replay is the outcome of replaying a LostLog.
type Replay struct {
	Level    uint32 // the feature level to which the state was raised, or 0
	Commands []Replayed
	// Lost has the changes that no replay has reproduced. An event is never both here and in Commands.
	Lost []Event
	// Added has the restrictions that were replayed although they may also add access.
	Added []Event
}

// Replayed is the outcome of the command that an event carries. Why is empty only if the command was applied without any reservation.
type Replayed struct {
	Event   Event
	Outcome Taken
	Partly  bool // something was applied, although Outcome.Applied is false
}

// MattersToRestore reports whether a restore replays the event's command, or must name the event if its change is lost.
func (e Event) MattersToRestore() bool {
	return len(e.Command) > 0 || e.BringsMaterial() || e.survivesNewEpoch() || e.evidence() != nil
}

const (
	verifyFactor Action = "factor.verify"
	resetFactor  Action = "factor.reset" // it stops a stolen device, but lets anyone with the credential enrol another
)

// survivesNewEpoch reports whether the event records an administrative change that a new epoch would not undo anyway.
func (e Event) survivesNewEpoch() bool {
	switch e.Action {
	case abortCeremony: // the shares that it dealt may still open the master key
		return true
	case verifyFactor: // the first code completes an enrolment
		return e.To == "verified"
	}
	if e.Action.Deed().Has(ofEpoch) {
		return false
	}
	return e.Action.Urgency() == Administrative && e.Action.On() != "node" && e.Action.On() != "ceremony"
}

// Replay applies the restrictions of a lost log to a state that no node serves yet. It does not trust the outcome that a command's replay
// method reports: it sees every refusal, and compares the events of each replay with the events of the lost entry.
func (m *Machine) Replay(now Time, by Actor, lost LostLog) (done Replay, events []Event, err error) {
	level, err := lost.level()
	if err != nil {
		return done, nil, err
	}
	for m.work.FeatureLevel() < level {
		raise := RaiseFeatureLevel{Level: m.work.FeatureLevel() + 1}
		for _, id := range m.work.nodes.Keys() { // the only member runs this program
			raise.Nodes = append(raise.Nodes, NodeLevel{id, FeatureLevel})
		}
		result, raised := m.ApplyAlone(m.work.applied+1, Entry{Command: raise, Actor: by, Time: now})
		if result.Code != CodeOK {
			return done, nil, fmt.Errorf("the lost cluster was at feature level %d: %s", level, result.Message)
		}
		done.Level, events = raise.Level, append(events, raised...)
	}
	for rest := lost.Events; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Index == rest[0].Index && rest[n].Time == rest[0].Time {
			n++
		}
		events, rest = append(events, done.replayEntry(m, now, rest[:n], lost.Sparse)...), rest[n:]
	}
	return done, events, nil
}

// level is the highest feature level that the lost cluster is known to have reached. It fails unless every command can be decoded.
func (l LostLog) level() (uint32, error) {
	level := l.Level
	for _, e := range l.Events {
		for n := level + 1; n <= FeatureLevel; n++ {
			if e.Action == ActionOf(RaiseFeatureLevel{}) && e.To == levelName(n) {
				level = n
			}
		}
		if len(e.Command) == 0 {
			continue
		}
		c, err := DecodeCommand(e.Command)
		if err != nil {
			return 0, fmt.Errorf("%s of %s at %s: %w", e.Action, e.Subject, e.Time, err)
		}
		level = max(level, needOf(c, DeedOf(c)).level)
	}
	return level, nil
}

// replayEntry replays and judges the events of one lost entry, and returns the new events.
func (done *Replay) replayEntry(m *Machine, now Time, lost []Event, sparse bool) (events []Event) {
	reproduced := map[effect]bool{}
	missing := func(e Event) bool { return e.survivesNewEpoch() && !reproduced[e.effect()] && !m.work.accountsFor(e) }
	reported := make([]bool, len(lost))
	for i, e := range lost {
		c := e.commandToReplay()
		if c == nil {
			continue
		}
		reported[i] = true
		r, taken := m.replay(m.work.applied+1, Entry{Command: c, Actor: e.Actor, Time: now}, e.Time)
		if r == nil {
			continue
		}
		r.repeatRevocations(lost, sparse)
		if rules, is := c.(SetWalletRules); is {
			r.noteDoubtfulLists(&rules.Rules, done.Lost, sparse)
		}
		for _, again := range r.events {
			reproduced[again.effect()] = true
		}
		events = append(events, r.events...)
		if e.Action == resetFactor && taken.Applied {
			done.Added = append(done.Added, e)
		}
		switch idle := taken == (Taken{}) && len(r.events)+len(r.reservations) == 0; {
		case idle && m.work.AddsAccess(e): // the report must not show it as a restriction to repeat
			done.Lost = append(done.Lost, e)
		case taken != (Taken{}) || e.survivesNewEpoch() || e.Action.Urgency() == Routine:
			changed := slices.ContainsFunc(r.events, func(e Event) bool { return e.Action != "key.hold" })
			judged := r.judge(taken, slices.ContainsFunc(lost, missing))
			done.Commands = append(done.Commands, Replayed{e, judged, changed && !judged.Applied})
		}
	}
	for i, e := range lost {
		if !reported[i] && missing(e) {
			done.Lost = append(done.Lost, e)
		}
	}
	return events
}

// commandToReplay returns the command that an event carries or describes, or nil.
func (e Event) commandToReplay() Command {
	switch evidence := e.evidence(); {
	case evidence != nil:
		return *evidence
	case len(e.Command) > 0:
		return must(DecodeCommand(e.Command)) // LostLog.level has decoded it
	case e.Action == ActionOf(SetMount{}):
		return SetMount{e.mountSettings()}
	}
	return nil
}

// judge corrects the outcome that a replay method has claimed. differs reports that an event of the lost entry was not reproduced.
func (r *restore) judge(t Taken, differs bool) Taken {
	switch {
	case t.Why != "":
	case len(r.reservations) > 0:
		t.Why = strings.Join(r.reservations, "; ")
	case len(r.events) == 0:
		t.Why = "its replay found nothing to take away: check that the restored settings are as strict"
	case differs || !t.Applied:
		t.Why = "a restore repeats only what takes access away, so any access that it gave is lost"
	}
	t.Applied = t.Why == ""
	return t
}

// noteDoubtfulLists adds a note for each allow list in a wallet's rules that the lost cluster may have replaced by another list of the same
// name.
func (r *restore) noteDoubtfulLists(rules *WalletRules, lost []Event, sparse bool) {
	for _, name := range rules.allowLists() {
		deleted := func(e Event) bool { return e.Subject == listSubject(name) && e.To == "deleted" }
		if sparse || slices.ContainsFunc(lost, deleted) {
			r.note("address list " + name + " may have been replaced after the backup: check its addresses")
		}
	}
}

// effect is what an event has in common with the event of its replay.
type effect struct {
	action              Action
	subject, to, member string
	version             Version
}

func (e Event) effect() effect {
	f := effect{action: e.Action, subject: e.Subject, to: e.To, version: e.Version}
	if e.Action.On() == "group" {
		f.member = e.Fields().Without(firstAt).String()
	}
	return f
}

// accountsFor reports whether a lost event needs no report of its own. That is so if the state has reached the event's feature level, if
// the credential that it revoked does not work here, if its second factor is enrolled, or if its key or version is lost as a whole.
func (s *State) accountsFor(e Event) bool {
	if name, ofKey := cutKey(e.Subject); ofKey {
		return s.KeyRecord(name).lacks(e.Version)
	}
	if e.Action == ActionOf(RaiseFeatureLevel{}) {
		return e.From != levelName(s.FeatureLevel())
	}
	if e.Action == verifyFactor {
		return s.Factors().Of(e.Actor).Counts()
	}
	return e.isAboutCredential() && e.To == "revoked" && s.revocationOf(e) == nil
}

func (e Event) isAboutCredential() bool {
	return slices.Contains([]string{"certificate", "token", "passkey"}, e.Action.On()) && e.SubjectID != ""
}

// revocationOf returns the command that revokes the credential of an event, or nil if it is unknown or revoked already.
func (s *State) revocationOf(e Event) Command {
	if p, has := s.passkeys.Get(e.SubjectID); has {
		return RevokePasskeys{Who: p.Holder.Who, ID: p.ID(), Reason: e.Reason}
	}
	if c := s.CertificateRecord(e.SubjectID); c != nil && c.RevokedAt == 0 {
		return RevokeCertificates{Serial: c.Serial, Reason: e.Reason}
	}
	return nil
}

// repeatRevocations revokes every credential that the lost entry revoked. The entry's command may have reached
// those credentials through a record that the restored state lacks, such as a renewed certificate.
func (r *restore) repeatRevocations(lost []Event, sparse bool) {
	for _, e := range lost {
		if !e.isAboutCredential() || e.To != "revoked" {
			continue
		}
		if c := r.state.revocationOf(e); c != nil {
			r.try(c)
		}
		if !sparse || e.Action.On() != "certificate" || r.state.CertificateRecord(e.SubjectID) != nil {
			continue
		}
		r.note("no file shows what was revoked with this certificate, so its holder's passkeys are " +
			"revoked: check their tokens (conclave token list)")
		for _, p := range r.state.Passkeys().All() {
			if e.heldBy(p.Holder.Who.Actor(r.state.cluster.ID)) {
				r.try(RevokePasskeys{Who: p.Holder.Who, ID: p.ID(), Reason: e.Reason})
			}
		}
	}
}
