package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// LostLog describes what happened in a lost cluster after the state that is being restored. It is read from the files that were given to
// the restore.
type LostLog struct {
	Events []Event // in log order; Event.MattersToRestore says which events are needed
	Level  uint32  // the highest feature level that any of the files declares, or 0
	// Sparse reports that Events is incomplete: for part of the lost period, the files have only the events that carry a command.
	Sparse bool
}

// Replay is the outcome of replaying a LostLog.
type Replay struct {
	Level    uint32 // the feature level to which the state was raised, or 0
	Commands []Replayed
	// Lost lists the events whose changes the replay did not reproduce. An event is never both here and in Commands.
	Lost []Event
	// Added lists the replayed restrictions that may also have added access, such as the reset of a second factor.
	Added []Event
}

// Replayed is the outcome of replaying the command of one lost event. Outcome.Why is empty only if the command was applied in full, with
// nothing to report.
type Replayed struct {
	Event   Event
	Outcome Taken
	// Partly reports that the replay changed the state, although Outcome.Applied is false.
	Partly bool
}

// MattersToRestore reports whether a restore needs the event, either to replay its command or to report that its change was lost.
func (e Event) MattersToRestore() bool {
	return len(e.Command) > 0 || e.AddsIrreplaceableData() || e.survivesNewEpoch() || e.evidence() != nil
}

const (
	verifyFactor Action = "factor.verify"
	// resetFactor both removes and adds access. It stops a stolen device, but it lets anyone who has the credential enrol another device.
	resetFactor Action = "factor.reset"
)

// survivesNewEpoch reports whether the event records an administrative change that should outlast a restore. Every restore starts a new
// epoch, which undoes some changes anyway. Losing one of those changes does not matter.
func (e Event) survivesNewEpoch() bool {
	switch e.Action {
	// An aborted ceremony still matters, because the shares that it dealt may still open the master key.
	case abortCeremony:
		return true
	// The first accepted code completes the enrolment of a second factor, which is an administrative change.
	case verifyFactor:
		return e.To == "verified"
	}
	if e.Action.Deed().Has(ofEpoch) {
		return false
	}
	return e.Action.Urgency() == Administrative && e.Action.On() != "node" && e.Action.On() != "ceremony"
}

// Replay applies the restrictions in a lost log, such as revocations, to a restored state. No node may be serving that state yet.
//
// Replay does not trust the outcome that a command's replay method reports. It sees for itself every refusal during the replay, and it
// compares the new events with the events of the lost entry.
func (m *Machine) Replay(now Time, by Actor, lost LostLog) (done Replay, events []Event, err error) {
	level, err := lost.level()
	if err != nil {
		return done, nil, err
	}
	for m.work.FeatureLevel() < level {
		raise := RaiseFeatureLevel{Level: m.work.FeatureLevel() + 1}
		// The restored cluster has only one member, which runs this program and so supports FeatureLevel.
		for _, id := range m.work.nodes.Keys() {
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

// level returns the highest feature level that the lost cluster is known to have reached. It fails if any command in the log cannot be
// decoded.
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

// replayEntry replays one entry of the lost log, given as its events. It records in done what was reproduced and what was lost, and returns
// the events that the replay emitted.
func (done *Replay) replayEntry(m *Machine, now Time, lost []Event, sparse bool) (events []Event) {
	reproduced := map[effect]bool{}
	missing := func(e Event) bool {
		return e.survivesNewEpoch() && !reproduced[e.effect()] && !m.work.canOmitFromReport(e)
	}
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
		// The command had only added access. Report it as lost, so that the report does not show it as a restriction to repeat.
		case idle && m.work.AddsAccess(e):
			done.Lost = append(done.Lost, e)
		case taken != (Taken{}) || e.survivesNewEpoch() || e.Action.Urgency() == Routine:
			changed := slices.ContainsFunc(r.events, func(e Event) bool { return e.Action != "key.hold" })
			judged := r.correctOutcome(taken, slices.ContainsFunc(lost, missing))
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

// commandToReplay returns the command that repeats an event's change, or nil if there is none. The command is either stored in the event or
// rebuilt from the event's fields.
func (e Event) commandToReplay() Command {
	switch evidence := e.evidence(); {
	case evidence != nil:
		return *evidence
	case len(e.Command) > 0:
		return must(DecodeCommand(e.Command)) // cannot fail: LostLog.level has already decoded this command
	case e.Action == ActionOf(SetMount{}):
		return SetMount{e.mountSettings()}
	}
	return nil
}

// correctOutcome corrects the outcome t that a command's replay method has reported, using what the restore has observed itself. The caller
// sets differs if the replay failed to reproduce an event of the lost entry.
func (r *restore) correctOutcome(t Taken, differs bool) Taken {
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

// noteDoubtfulLists warns about allow lists whose restored addresses may be out of date. A wallet's rules refer to a list by name, and the
// lost cluster may have deleted that list and created another with the same name. Each list for which that is possible gets a note in the
// restore's report.
func (r *restore) noteDoubtfulLists(rules *WalletRules, lost []Event, sparse bool) {
	for _, name := range rules.allowLists() {
		deleted := func(e Event) bool { return e.Subject == listSubject(name) && e.To == "deleted" }
		if sparse || slices.ContainsFunc(lost, deleted) {
			r.note("address list " + name + " may have been replaced after the backup: check its addresses")
		}
	}
}

// effect holds the fields that are equal in a lost event and in the event that its replay emits. It is used to match the two.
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

// canOmitFromReport reports whether a lost event can be left out of the restore's report. That is so in four cases. The event is about a
// key or version that was lost as a whole. It raised the feature level, and this state has reached that level. It enrolled a second factor,
// and this state has the enrolment. Or it revoked a credential that does not work in this state anyway.
func (s *State) canOmitFromReport(e Event) bool {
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

// revocationOf returns a command that revokes the credential which an event is about. It returns nil if this state does not know the
// credential, or if the credential is already revoked.
func (s *State) revocationOf(e Event) Command {
	if p, has := s.passkeys.Get(e.SubjectID); has {
		return RevokePasskeys{Who: p.Holder.Who, ID: p.ID(), Reason: e.Reason}
	}
	if c := s.CertificateRecord(e.SubjectID); c != nil && c.RevokedAt == 0 {
		return RevokeCertificates{Serial: c.Serial, Reason: e.Reason}
	}
	return nil
}

// repeatRevocations revokes each credential that the events of a lost entry show as revoked. Replaying the entry's command is not enough:
// the command may have found those credentials through a record that the restored state lacks, such as a renewed certificate.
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
			if e.isAboutCertificateOf(p.Holder.Who.Actor(r.state.cluster.ID)) {
				r.try(RevokePasskeys{Who: p.Holder.Who, ID: p.ID(), Reason: e.Reason})
			}
		}
	}
}
