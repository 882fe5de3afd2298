package alert

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// The alerts about scheduled losses of use.
const (
	keysEnding, versionsEnding, versionsEnded = "keys-ending", "versions-ending", "versions-ended"
	decryptionEnding, decryptionEnded         = "decryption-ending", "decryption-ended"
	destructionComing, destructionDone        = "destruction-coming", "destruction-done"
)

// listLosses shows the versions behind those alerts, with their callers.
const listLosses = "conclave key dependants --ending-within 30d"

const (
	lossShown = 7 * day // after it has happened
	// A large cluster has a new loss every minute, so one message covers many. A coming loss waits for a message for at most a thirtieth
	// of the time that it has left, and a past one for pastLossesEvery.
	patienceDivisor, pastLossesEvery = 30, time.Hour
)

// Announcing names the alert that announces a loss.
func Announcing(l fsm.Loss) string {
	before, after := versionsEnding, versionsEnded
	switch {
	case l.Kind == fsm.DueDestroy:
		before, after = destructionComing, destructionDone
	case l.Kind == fsm.DueProcessingEnd:
		before, after = decryptionEnding, decryptionEnded
	case l.Final:
		before = keysEnding
	}
	if l.Done {
		return after
	}
	return before
}

// causes are the losses behind one alert, by their fingerprints.
type causes map[uint64]cause

type cause struct {
	at   fsm.Time
	done bool
}

// findLosses returns the causes of each alert.
func findLosses(s *fsm.State, now fsm.Time) map[string]causes {
	all := map[string]causes{}
	add := func(l fsm.Loss) {
		if !l.Within(now, keysWithin) || l.Done && !l.Within(now, lossShown) {
			return
		}
		name := Announcing(l)
		if all[name] == nil {
			all[name] = causes{}
		}
		sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", l.Key, l.Version, int64(l.At)))
		all[name][binary.BigEndian.Uint64(sum[:])] = cause{l.At, l.Done}
	}
	for k := range s.Walk(fsm.KeyWalk{Among: s.ShortlistLosses(now, keysWithin)}) {
		for _, l := range s.Schedule().Losses(k, now) {
			add(l)
		}
	}
	if at := s.Schedule().LastKeyDestroyed(); !at.IsZero() {
		add(fsm.Loss{Kind: fsm.DueDestroy, At: at, Done: true})
	}
	return all
}

// lossRule completes the row of an alert about losses.
func lossRule(name, severity, why string, what func(causes) string) Rule {
	return Rule{Name: name, Severity: severity, Cluster: true, Needs: overseers, Why: why, Next: listLosses, what: func(f Facts) string {
		if f.losses == nil {
			f.losses = findLosses(f.State, f.Now)
		}
		return what(f.losses[name])
	}}
}

// coming describes losses by their number and the first date.
func coming(one, many, rest string) func(causes) string {
	return func(c causes) string {
		first, _ := c.span()
		return count(len(c), one, many, rest+" within 30 days, starting "+first)
	}
}

// past describes losses by the last date. It has no number, because destroyed keys are not counted.
func past(what string) func(causes) string {
	return func(c causes) string {
		_, last := c.span()
		return when(len(c) > 0, "%s, most recently %s", what, last)
	}
}

func (c causes) span() (first, last string) {
	var from, to fsm.Time
	for _, one := range c {
		if to = max(to, one.at); from.IsZero() || one.at.Before(from) {
			from = one.at
		}
	}
	const layout = "2006-01-02 15:04 MST"
	return from.Time().UTC().Format(layout), to.Time().UTC().Format(layout)
}

func (c causes) digest() (sum uint64) {
	for id := range c {
		sum += id
	}
	return sum
}

// hasNews reports whether a raised alert must be raised again, for a loss that it did not announce.
func (s *watched) hasNews(present causes, now fsm.Time) bool {
	if s.announced == nil && s.alert.Causes == present.digest() { // after a restart only the digest is known
		s.announced = present
	}
	waited := now.Sub(s.alert.Since).Abs()
	for id, c := range present {
		patience := c.at.Sub(now) / patienceDivisor
		if c.done {
			patience = pastLossesEvery
		}
		if _, known := s.announced[id]; !known && waited > max(patience, 0) {
			return true
		}
	}
	return false
}
