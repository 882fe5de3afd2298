package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// Taken says what came of a restriction that was applied again.
type Taken struct {
	Applied bool
	// Held is what waits for an administrator, because it could not be applied: a key, the keys of a class, those that a foreign authority's people may use, or the cluster's, all of
	// them. Why says what stood in the way; without Held there is nothing to hold, and people must hear of it.
	Held, Why string
}

// TakeAgain replays a restriction of a lost epoch, as its lifecycle log has it (Event.Command), on a state that nobody serves.
// It only takes away: what the command also gave is not given again. If the restriction cannot be applied, the keys that it
// was about are held, whatever custodians have signed. Each command decides this in its replay method.
//
// First is when the lost epoch applied the command. The new log records it, and a compromise does not get a later date.
func (m *Machine) TakeAgain(index uint64, e Entry, first Time) (Taken, []Event) {
	r, taken := m.replay(index, e, first)
	if r == nil {
		return taken, nil
	}
	return taken, r.events
}

// replay is TakeAgain with the record of what was tried, which is nil if the command has nothing to replay.
func (m *Machine) replay(index uint64, e Entry, first Time) (*restore, Taken) {
	if begun, ok := e.Command.(BeginEpoch); ok && begun.Complete { // it restricted nothing, and does not use up the index
		return nil, Taken{}
	}
	r := &restore{execution: m.alone(index, e, first)}
	if c, ok := e.Command.(replayer); ok {
		return r, c.replay(r)
	}
	return r, Taken{}
}

// replayer is a command that a restore must not forget. Every command with the trait Restricts or Replaces is one.
type replayer interface {
	// replay applies what the command takes away from the restored state. It returns the zero Taken if that is nothing.
	replay(*restore) Taken
}

// restore is the replay of one command.
type restore struct {
	*execution
	applied   bool     // a part of the command was applied
	obstacles []string // why the restriction is not in force, or not all of it
	// reservations are reported even if they hold nothing. Every refusal is one.
	reservations []string
}

// cannot records why the restriction is not in force.
func (r *restore) cannot(why ...string) { r.obstacles = append(r.obstacles, why...) }

// note records something that the operator must hear, and that holds no key.
func (r *restore) note(text string) { r.reservations = append(r.reservations, text) }

// try applies one part of the command in an execution of its own, so that a refusal does not stop the other parts.
func (r *restore) try(part Command) Result {
	e := r.entry
	e.Command = part
	x := &execution{state: r.state, entry: e, deed: DeedOf(part), index: r.index, alone: true, first: r.first}
	result, events := x.settled()
	r.events = append(r.events, events...)
	if result.Code != CodeOK {
		r.reservations = append(r.reservations, result.Message)
	}
	return result
}

// repeat applies the parts. If one is refused, or an obstacle was recorded before, it holds the keys of the subject.
func (r *restore) repeat(subject string, parts ...Command) Taken {
	for _, part := range parts {
		switch result := r.try(part); {
		case result.Code == CodeOK:
			r.applied = true
		case subject == clusterSubject && (result.Code == CodeNotFound || result.Code == CodeExists):
			// The backup has no such holder, or the restriction is in force already. Machine.Replay reports it.
		default:
			r.cannot(result.Message)
		}
	}
	return r.finish(subject)
}

// finish holds the keys of the subject if there was an obstacle. An empty subject holds nothing: the obstacles are only reported.
func (r *restore) finish(subject string) Taken {
	if len(r.obstacles) == 0 {
		return Taken{Applied: r.applied}
	}
	why := strings.Join(r.obstacles, "; ")
	if subject != "" {
		r.hold(subject, why)
	}
	return Taken{Held: subject, Why: why}
}

// livingKey returns the key, or nil if the backup lacks it or it is destroyed.
func (r *restore) livingKey(name KeyName) *Key {
	if k := r.state.KeyRecord(name); k != nil && !k.Destroyed() {
		return k
	}
	return nil
}

// issuerSubject is the subject of an issuer's key, or empty if there is no such key to hold.
func (r *restore) issuerSubject(name KeyName) string {
	if _, lives := r.state.keys.Get(name); lives {
		return keySubject(name)
	}
	return ""
}

// postponed is the obstacle of a command that postponed a key's end. That gives time, so it is not replayed, but a key that
// ends too soon is lost.
const postponed = "it put an end off, which would come too soon, and for good: do that again"

// vouchedBy is the subject of the foreign authority whose people a part of the label users names; see validUser.
func vouchedBy(user string) string {
	authority, _, foreign := strings.Cut(strings.TrimPrefix(user, "@"), "/")
	if !foreign {
		return ""
	}
	return foreignSubject(authority)
}

// hold has a key, those of a class, or all wait until an administrator releases them. The event has the command, so the next restore from the same backup holds them, too.
func (x *execution) hold(subject, why string) {
	x.emit(Event{Action: "key.hold", Subject: subject, Reason: fmt.Sprintf("%s could not be applied again: %s", x.deed.Action, clip(why)), Command: x.encoded()})
	if subject == clusterSubject {
		x.state.cluster.Hold = &Hold{Index: x.index, Since: x.state.now}
		return
	}
	next := Hold{Index: x.index, Since: x.state.now, Named: true}
	if x.state.cluster.Hold != nil {
		next = *x.state.cluster.Hold
	}
	if strings.HasPrefix(subject, classSubject("")) && !slices.Contains(next.Lacking, subject) {
		next.Lacking = append(slices.Clone(next.Lacking), subject)
	}
	var held []Key
	x.state.scanKeys(func(_ KeyName, k *Key) bool {
		if subject == keySubject(k.Name) || subject == classSubject(k.Class) || slices.ContainsFunc(k.Users(), func(user string) bool { return subject == vouchedBy(user) }) {
			held = append(held, *x.state.KeyRecord(k.Name))
		}
		return true
	})
	for _, k := range held {
		k.HeldAt, k.ReleasedAt, k.Revision = x.index, 0, x.index
		x.state.setKey(k)
	}
	x.state.cluster.Hold = &next
}

// encoded is the command for an event, so that whoever goes on from the same backup once more hears of it.
func (x *execution) encoded() []byte {
	command, err := EncodeCommand(x.entry.Command)
	if err != nil {
		panic(fmt.Sprintf("fsm: index %d: a command that was decoded is not encoded: %v", x.index, err))
	}
	return command
}
