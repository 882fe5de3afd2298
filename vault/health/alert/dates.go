package alert

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/keyinfo/keypin"
)

// listLosses shows the versions behind the alerts about scheduled losses of use, with their callers.
const listLosses = "conclave key dependants --ending-within 30d"

// A large cluster has a new date every minute, so one message covers many. A coming date waits for a message for at most a
// fraction of the time that it has left, and a past one for a fixed time. Notices come about once a week.
const (
	warningDivisor, pastWarningsEvery = 30, time.Hour
	noticeDivisor, pastNoticesEvery   = 3, calendar.LossShown - day
)

// namesShown bounds the names in one alert.
const namesShown = 10

// maxWhatBytes is how much of an alert's text the usage log keeps, and so how much a receiver gets.
const maxWhatBytes = 512

// dates are the entries of the calendar that one alert announces.
type dates struct {
	entries []calendar.Entry // by date
	index   *findings
	causes  causes
}

// causes has the same entries by their fingerprints.
type causes map[uint64]cause

type cause struct {
	at   fsm.Time
	done bool
}

// findDates returns the dates of each alert.
func findDates(s *fsm.State, now fsm.Time) map[string]dates {
	announced := calendar.Calendar{State: s, Now: now}.Announced()
	if at := s.Schedule().LastKeyDestroyed(); !at.IsZero() && now.Sub(at) <= calendar.LossShown { // the catalog no longer has that key
		announced[calendar.DestructionDone] = append(announced[calendar.DestructionDone], calendar.Entry{At: at, Past: true})
	}
	all := map[string]dates{}
	for name, entries := range announced {
		slices.SortFunc(entries, calendar.Compare)
		d := dates{entries, newFindings(s, entries), make(causes, len(entries))}
		for _, e := range entries {
			d.causes[fingerprint(e)] = cause{e.At, e.Past}
		}
		all[name] = d
	}
	return all
}

// fingerprint changes when receivers should hear of an entry again: when it gets another date, and when it ends.
func fingerprint(e calendar.Entry) uint64 {
	if e.Kind == calendar.VersionLimit || e.Kind == calendar.Capacity { // estimates move
		e.At = 0
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s %d %t", e.Name, e.Version, e.ID, int64(e.At), e.Past))
	return binary.BigEndian.Uint64(sum[:])
}

// describer words an alert from its entries, of which there is at least one.
type describer func([]calendar.Entry) string

// datedRule completes the row of an alert that announces entries of the calendar. An empty next lists those entries.
func datedRule(name, severity, why, next string, describe describer) Rule {
	if next == "" {
		next = suggest.Command("conclave report calendar --alert %s", name)
	}
	find := func(f Facts) []calendar.Entry {
		if f.dates == nil {
			f.dates = findDates(f.State, f.Now)
		}
		return f.dates[name].entries
	}
	return Rule{
		Name: name, Severity: severity, Cluster: true, Needs: overseers, Why: why, Next: next, find: find, describe: describe, repeats: true,
	}
}

// withNames sets hasNames.
func (r Rule) withNames() Rule {
	r.hasNames = true
	return r
}

// once is for an alert whose further entries need no message.
func (r Rule) once() Rule {
	r.repeats = false
	return r
}

func minute(at fsm.Time) string { return at.Time().UTC().Format("2006-01-02 15:04 MST") }

// counted describes entries by their number.
func counted(one, many, rest string) describer {
	return func(all []calendar.Entry) string { return count(len(all), one, many, rest) }
}

// coming describes losses by their number and the first date.
func coming(one, many, rest string) describer {
	return func(all []calendar.Entry) string {
		return count(len(all), one, many, rest+starting(all[0]))
	}
}

func starting(first calendar.Entry) string { return " within 30 days, starting " + minute(first.At) }

// past describes losses by the last date. It has no number, because destroyed keys are not counted.
func past(what string) describer {
	return func(all []calendar.Entry) string { return what + ", most recently " + minute(all[len(all)-1].At) }
}

func keysEnding(all []calendar.Entry) string {
	var parts []string
	isAhead := func(e calendar.Entry) bool { return !e.Past }
	ahead := those(all, isAhead)
	if ahead > 0 {
		first := all[slices.IndexFunc(all, isAhead)]
		parts = append(parts, count(ahead, "key is", "keys are", "deactivated"+starting(first)))
	}
	if n := len(all) - ahead; n > 0 {
		parts = append(parts, count(n, "key has", "keys have",
			"stopped on a date while in use; see conclave report calendar --alert keys-ending"))
	}
	return strings.Join(parts, "; ")
}

func awsKeysRotating(all []calendar.Entry) string {
	return count(len(all), "HMAC or signing key of AWS clients is", "HMAC or signing keys of AWS clients are",
		"about to be rotated or stopped") +
		"; run " + keypin.AcceptCommand("KEY") + " to accept the rotations, if no client stores its public key or MACs"
}

// addressesEnding counts keys, because one key can have several dates.
func addressesEnding(all []calendar.Entry) string {
	keys := map[string]bool{}
	for _, e := range all {
		keys[e.Name] = true
	}
	return count(len(keys), "secp256k1 key changes or loses", "secp256k1 keys change or lose", "an address"+starting(all[0])) +
		"; that address may hold funds; run " + keypin.AcceptCommand("KEY") + " to accept the rotations of a key that holds none" +
		"; a date that stops the whole key needs another class or date"
}

// listed describes entries one by one, or only by their names if the text would be too long. If there are too many names, it
// keeps those with the latest dates, so that entries which nobody has cleared do not hide a new one.
func listed(one, many, rest string, item func(calendar.Entry) string) describer {
	return func(all []calendar.Entry) string {
		latest := func(n int, describe func(calendar.Entry) string) string {
			var items []string
			for _, e := range all[len(all)-n:] {
				items = append(items, describe(e))
			}
			return count(len(all), one, many, rest+": "+strings.Join(items, "; ")+when(n < len(all), "; and others"))
		}
		shown := min(len(all), namesShown)
		text := latest(shown, item)
		for ; len(text) > maxWhatBytes && shown > 0; shown-- {
			text = latest(shown, byName)
		}
		return text
	}
}

func byName(e calendar.Entry) string { return e.Name }

func expiry(e calendar.Entry) string {
	if e.Past {
		return "expired " + minute(e.At)
	}
	return "expires " + minute(e.At)
}

func withExpiry(e calendar.Entry) string { return e.Name + " (" + expiry(e) + ")" }

func credentialItem(e calendar.Entry) string {
	const addressesShown = 3
	from := strings.Join(e.Addresses[:min(len(e.Addresses), addressesShown)], ", ")
	return fmt.Sprintf("%s (%s %.8s, %s%s)", e.Name, e.Kind, e.ID, expiry(e), when(from != "", ", used from %s", from))
}

func quorumItem(e calendar.Entry) string {
	if e.Past {
		return fmt.Sprintf("%s has lost it (%.200s)", e.Name, e.Detail)
	}
	return fmt.Sprintf("%s on %s (%.200s)", e.Name, minute(e.At), e.Detail)
}

func (c causes) digest() (sum uint64) {
	for id := range c {
		sum += id
	}
	return sum
}

// hasNews reports whether a raised alert must be raised again, for a date that it did not announce.
func (s *watched) hasNews(r Rule, present causes, now fsm.Time) bool {
	if !r.repeats {
		return false
	}
	if s.announced == nil && s.alert.Causes == present.digest() { // after a restart only the digest is known
		s.announced = present
	}
	waited := now.Sub(s.alert.Since).Abs()
	for id, c := range present {
		if _, known := s.announced[id]; !known && waited > max(c.patience(r.Severity, now), 0) {
			return true
		}
	}
	return false
}

func (c cause) patience(severity string, now fsm.Time) time.Duration {
	switch {
	case severity == Notice && c.done:
		return pastNoticesEvery
	case severity == Notice:
		return c.at.Sub(now) / noticeDivisor
	case c.done:
		return pastWarningsEvery
	}
	return c.at.Sub(now) / warningDivisor
}
