package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// consumer is a caller, with the test's own idea of when a date stops it. It takes no date from the calendar.
type consumer struct {
	name  string        // of its identity, key or external CA
	id    string        // of the credential that it presents; empty if it depends on something else
	every time.Duration // between its calls; 0: it calls in every round
	call  func() error
	daily func() // what its machine does in every round; may be nil

	ends   func() time.Time // nil: it is healthy, so nothing may refuse it or warn about it
	notice noticePeriod
	alerts []string // the warnings that count as its announcement
	remedy func(*vaultpb.CalendarEntry)
	once   bool // the run is too short for its second date
	// unproven excuses a warning while the cluster cannot know better, as before a client's first late renewal.
	unproven bool

	lastCall, refusedAt         time.Time
	warned, heeded              bool // of its present date
	earlyRemedies, lateRemedies int
}

// noticePeriod says how long before a date its warning may stand, and how long before it must.
type noticePeriod struct{ earliest, latest time.Duration }

var aMonthAhead = noticePeriod{31 * oneDay, 28*oneDay - time.Hour}

func lastTenthOf(life time.Duration) noticePeriod { return noticePeriod{life / 8, life/10 - time.Hour} }

const (
	// stillTried is how long after a refusal the alert must be a warning. Later, a notice is enough.
	stillTried = 7 * oneDay
	// dateError covers the time between a command and the test's note of its date.
	dateError = time.Minute
)

func (c *agingCompany) failf(format string, args ...any) { // any: as for Printf
	c.t.Helper()
	c.t.Fatalf("day %d: %s", c.today, fmt.Sprintf(format, args...))
}

func (u *consumer) isSubjectOf(e *vaultpb.CalendarEntry) bool {
	if e.GetKind() == "approvers" {
		return chatMessage{what: e.GetDetail()}.names(u.name)
	}
	return e.GetName() == u.name && (u.id == "" || e.GetId() == u.id)
}

// announcement returns the entry of one of the consumer's warnings, or else of a notice that its date has passed.
func (u *consumer) announcement(entries []*vaultpb.CalendarEntry) (notice *vaultpb.CalendarEntry) {
	for _, e := range entries {
		switch {
		case !u.isSubjectOf(e):
		case slices.Contains(u.alerts, e.GetAlert()):
			return e
		case e.GetEnded() && e.GetSeverity() == "notice" && u.ends != nil && time.Now().After(u.ends()):
			notice = e
		}
	}
	return notice
}

func (u *consumer) mayCauseWarning() bool {
	return u.unproven || (u.ends != nil && time.Until(u.ends()) < u.notice.earliest)
}

// observe returns the calendar's entries that have an alert, once every node has told the chat the same.
func (c *agingCompany) observe() (entries []*vaultpb.CalendarEntry) {
	var difference string
	for range 3 { // a date can pass between a node's look and the listing
		time.Sleep(lookTime) // of the bubble's clock
		entries = slices.DeleteFunc(c.listCalendar(""), func(e *vaultpb.CalendarEntry) bool { return e.GetAlert() == "" })
		difference = c.disagreement(entries)
		if difference == "" {
			return entries
		}
	}
	c.failf("disagreement: %s", difference)
	return nil
}

func (c *agingCompany) disagreement(entries []*vaultpb.CalendarEntry) string {
	for _, node := range c.ids() {
		standing := c.chat.standing(node)
		listed := map[string]bool{}
		for _, e := range entries {
			listed[e.GetAlert()] = true
			if standing[e.GetAlert()].severity != e.GetSeverity() {
				return fmt.Sprintf("%s has not raised the alert of %v", node, e)
			}
		}
		for name, m := range standing {
			if !listed[name] && (m.warns() || strings.HasSuffix(name, "-lapsed")) {
				return fmt.Sprintf("the calendar has nothing for %v of %s", m, node)
			}
		}
	}
	return ""
}

// checkNoise also finds a remedy that has not cleared its warning, because the consumer then has a later date.
func (c *agingCompany) checkNoise(entries []*vaultpb.CalendarEntry) {
	for _, e := range entries {
		warns := chatMessage{severity: e.GetSeverity(), alert: e.GetAlert()}.warns()
		needed := slices.ContainsFunc(c.consumers, func(u *consumer) bool { return u.isSubjectOf(e) && u.mayCauseWarning() })
		if !needed && (warns || strings.HasSuffix(e.GetAlert(), "-lapsed")) {
			c.failf("noise: nobody would be refused because of %v", e)
		}
	}
	ending := map[string]bool{}
	for _, u := range c.consumers {
		ending[u.name] = ending[u.name] || u.ends != nil
	}
	for _, m := range c.chat.read() { // a message may have been cleared before the listing
		for name, ends := range ending {
			if !ends && m.names(name) {
				c.failf("noise: %s is healthy, and the chat has %v", name, m)
			}
		}
	}
}

// checkAnnounced requires an alert from the last moment that is in time, until the remedy.
func (c *agingCompany) checkAnnounced(u *consumer, entries []*vaultpb.CalendarEntry) {
	if u.ends == nil || time.Until(u.ends()) > u.notice.latest {
		return
	}
	ahead := time.Until(u.ends()) > dateError
	when := "after"
	if ahead {
		when = "before"
	}
	e := u.announcement(entries)
	mustWarn := ahead || time.Since(u.refusedAt) < stillTried
	if e == nil || (mustWarn && e.GetSeverity() == "notice") {
		c.failf("unannounced %s: %s %s ends on %s, and its entry is %v", when, u.name, u.id, u.ends().UTC(), e)
	}
	if u.id != "" && !e.GetEnded() && e.GetEndsAt().AsTime().Sub(u.ends()).Abs() > dateError {
		c.failf("disagreement: %s ends on %s, and its entry is %v", u.name, u.ends().UTC(), e)
	}
	// A message names no key and at most ten credentials, and a notice is repeated only weekly. The calendar has the rest.
	needsCalendar := false
	for _, node := range c.ids() {
		m := c.chat.standing(node)[e.GetAlert()]
		switch {
		case m.names(u.name):
		case e.GetKey() != "" || !m.warns() || strings.HasSuffix(m.what, "and others"):
			needsCalendar = true
		default:
			c.failf("unannounced %s: %s is not named in %v of %s", when, u.name, m, node)
		}
	}
	if needsCalendar && !u.warned && !slices.ContainsFunc(c.listCalendar(e.GetAlert()), u.isSubjectOf) {
		c.failf("disagreement: the calendar of %s lacks %s", e.GetAlert(), u.name)
	}
	u.warned = u.warned || ahead
}

// judgeCall holds the test's dates against what the cluster does.
func (c *agingCompany) judgeCall(u *consumer, err error) {
	u.lastCall = time.Now()
	switch {
	case err == nil && u.ends != nil && time.Since(u.ends()) > dateError:
		c.failf("%s still works after %s", u.name, u.ends().UTC())
	case err == nil:
	case u.ends == nil || time.Until(u.ends()) > dateError || !u.warned:
		c.failf("unannounced refusal: %s: %v", u.name, err)
	default:
		u.refusedAt = time.Now()
	}
}

func (c *agingCompany) requireCoverage() {
	for _, u := range c.consumers {
		if u.ends != nil && (u.lateRemedies == 0 || (u.earlyRemedies == 0 && !u.once)) {
			c.t.Errorf("%s had %d remedies before a refusal and %d after one", u.name, u.earlyRemedies, u.lateRemedies)
		}
	}
}
