// Package keydates lists what will happen to a key by itself. The server's filter, the console and the reports all use this list,
// so they agree on what is due. The package imports nothing of Conclave.
package keydates

import (
	"slices"
	"time"
)

// Event is what happens on a date. Reports print the values.
type Event string

// The events of a key.
const (
	Rotation      Event = "rotation"
	Activation    Event = "activation"
	OriginatorEnd Event = "end of originator period"
	RecipientEnd  Event = "end of recipient period"
	EndOfUse      Event = "end of use" // its class schedules its destruction
	Destruction   Event = "destruction"
)

// Version holds the state and the planned dates of a key version. A zero time means no date.
type Version struct {
	Number                                  uint32
	State                                   string
	Activation, OriginatorEnd, RecipientEnd time.Time
	EndOfUse, Destruction                   time.Time // from its fate
	ProcessingEnded                         bool
}

// Date is one coming or overdue event. Version is 0 for a rotation.
type Date struct {
	At      time.Time
	Event   Event
	Version uint32
}

// Coming returns the events that have not happened yet, the earliest first.
func Coming(rotation time.Time, versions []Version) (all []Date) {
	add := func(at time.Time, event Event, version uint32) {
		if !at.IsZero() {
			all = append(all, Date{at, event, version})
		}
	}
	add(rotation, Rotation, 0)
	for _, v := range versions {
		periodEnds := func(at time.Time, event Event) {
			if v.EndOfUse.IsZero() || !at.After(v.EndOfUse) { // a later date will never come
				add(at, event, v.Number)
			}
		}
		switch v.State {
		case "pre-active":
			add(v.Activation, Activation, v.Number)
			fallthrough
		case "active", "suspended":
			periodEnds(v.OriginatorEnd, OriginatorEnd)
			fallthrough
		case "deactivated":
			if !v.ProcessingEnded {
				periodEnds(v.RecipientEnd, RecipientEnd)
			}
			fallthrough
		case "compromised":
			if !v.ProcessingEnded && !v.EndOfUse.Equal(v.RecipientEnd) {
				add(v.EndOfUse, EndOfUse, v.Number)
			}
			if !v.EndOfUse.IsZero() {
				add(v.Destruction, Destruction, v.Number)
			}
		case "destroy-scheduled":
			add(v.Destruction, Destruction, v.Number)
		}
	}
	slices.SortStableFunc(all, func(a, b Date) int { return a.At.Compare(b.At) })
	return all
}
