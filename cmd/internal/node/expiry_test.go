package node

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const (
	// The nodes are stopped between rounds. A message may wait for a day, and the shortest warning stands for three.
	shortestGap, longestGap = 25 * time.Hour, 69 * time.Hour
	// lookTime is enough for the nodes to look at their rules and to post the changes.
	lookTime = 6500 * time.Millisecond
	// neglectTime outlasts every period for which an alert might stand merely because its date is recent.
	neglectTime = 32 * oneDay
)

// TestNothingExpiresBySurprise checks that what worked yesterday works today, or an alert named it in time and still
// stands. It also checks that nothing else causes a warning, that each remedy clears its warning, and that the calendar
// agrees with what a webhook has received.
//
// Every seed has each consumer, a crash and a replaced node. It chooses the times, the nodes, the order of the calls,
// and when the officer acts.
func TestNothingExpiresBySurprise(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	t.Run("a year", func(t *testing.T) {
		inAgingCompany(t, companyNodes, func(c *agingCompany) {
			c.addCertificates()
			c.addTokens()
			c.addExternalCA()
			c.addApprover()
			c.addEndingKeys()
			c.addQuietKeys()
			c.work()
			time.Sleep(time.Minute + time.Second) // of the bubble's clock: this once, the nodes report by their own timers
			events := []func(){c.crashNode, c.exchangeNode}
			for _, i := range c.random.Perm(len(events)) {
				c.runUntil(c.today + 60 + c.random.IntN(100))
				events[i]()
			}
			c.runUntil(370)
		})
	})
	// A key with a thousand versions would slow every start of the year above.
	t.Run("the limit on versions", func(t *testing.T) {
		inAgingCompany(t, 1, func(c *agingCompany) {
			c.addCrowdedKey()
			c.runUntil(60)
		})
	})
}

// agingCompany is a company whose officer knows only the chat and the calendar.
type agingCompany struct {
	*dataCompany
	chat      *alertChat
	begun     time.Time
	consumers []*consumer
	hosts     int  // that clients have run on
	diligent  bool // the officer acts on every alert at once

	alarm   time.Time // when a client must act to the second; zero: none has to
	onAlarm func()
}

// inAgingCompany lets f set up consumers and run them. Then the officer must be able to clear every warning.
func inAgingCompany(t *testing.T, nodes int, f func(*agingCompany)) {
	random := seed.Rand(t)
	chat := newAlertChat(t)
	inWorld(t, func(w *world) {
		w.kmip = true
		w.webhooks = chat.webhooks(w, nodes+1)
		c := &agingCompany{dataCompany: &dataCompany{company: foundCompany(w, random, nodes), machines: nodes}, chat: chat}
		c.begun = time.Now()
		for _, a := range c.applications {
			c.do("client-cert revoke --role user --reason unused --name " + a.name)
		}
		c.applications = []*application{{name: "worker", address: c.newHost()}}
		defer c.disconnect()
		c.renewCertificates()
		c.do("grant worker encrypt,decrypt *")
		f(c)
		c.diligent = true
		c.round()
		c.requireQuiet()
		c.requireCoverage()
	})
}

func (c *agingCompany) runUntil(day int) {
	for c.today < day {
		c.round()
	}
}

// round judges what the receiver knows before anybody has called or acted on this day.
func (c *agingCompany) round() {
	gap, alarmed := c.nextGap()
	c.skip(gap)
	entries := c.observe()
	c.checkNoise(entries)
	for _, u := range c.consumers {
		c.checkAnnounced(u, entries)
	}
	if alarmed {
		time.Sleep(time.Until(c.alarm)) // of the bubble's clock
		c.alarm = time.Time{}
		c.onAlarm()
	}
	c.applyRemedies(entries)
	c.work()
	c.reportCalls()
}

// nextGap makes a round begin shortly before the alarm.
func (c *agingCompany) nextGap() (gap time.Duration, alarmed bool) {
	gap = longestGap - randomTime(c.random, 12*time.Hour)
	if c.alarm.IsZero() {
		return gap, false
	}
	left := time.Until(c.alarm) - 45*time.Second
	if left <= longestGap {
		return left, true
	}
	return min(gap, left-shortestGap), false
}

func randomTime(r *rand.Rand, below time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(below)))
}

// skip is pause for any length of time.
func (c *agingCompany) skip(d time.Duration) {
	c.disconnect()
	end := time.Now().Add(d)
	c.keepTime(end)
	c.stopFor(time.Until(end))
	c.today = int(time.Since(c.begun) / oneDay)
	c.awaitClocks()
	c.within(time.Minute, "the scheduler has done what it can", func() bool {
		s := c.state()
		return len(s.Schedule().Due(fsm.TimeOf(time.Now()), 1, func(d fsm.Due) bool {
			k := s.KeyRecord(fsm.KeyName(d.Subject))
			return d.Kind == fsm.DueRotate && k != nil && len(k.Versions) == fsm.MaxVersions
		})) == 0
	})
	if c.today >= c.renewOn {
		c.renewCertificates()
	}
}

// reportCalls saves the minute for which the nodes would have to run.
func (c *agingCompany) reportCalls() {
	for _, p := range c.live() {
		c.must(p.vault.Calls.Report(c.ctx()))
	}
	time.Sleep(guard.SweepEvery) // of the bubble's clock
}

func (c *agingCompany) work() {
	for _, i := range c.random.Perm(len(c.consumers)) {
		u := c.consumers[i]
		if u.daily != nil {
			u.daily()
		}
		if time.Since(u.lastCall) >= u.every {
			c.judgeCall(u, u.call())
		}
	}
}

// applyRemedies neglects each consumer's first date, heeds the warning of its second, and then does either.
func (c *agingCompany) applyRemedies(entries []*vaultpb.CalendarEntry) {
	for _, u := range c.consumers {
		e := u.announcement(entries)
		if e == nil || u.ends == nil || time.Until(u.ends()) > u.notice.earliest {
			continue
		}
		if time.Until(u.ends()).Abs() < 2*dateError { // the entry may be from before the date
			continue
		}
		refused := !u.refusedAt.IsZero()
		early := u.heeded && time.Now().Before(u.ends())
		late := refused && time.Since(u.ends()) > neglectTime
		if !early && !late && !c.diligent {
			continue
		}
		u.remedy(e)
		if refused {
			u.lateRemedies++
		} else {
			u.earlyRemedies++
		}
		u.refusedAt = time.Time{}
		u.warned = false
		u.heeded = u.earlyRemedies == 0 || c.random.IntN(2) == 0
	}
	for _, e := range entries {
		if e.GetAlert() == "reviews-overdue" {
			c.do(arguments(e.GetCommand()))
		}
	}
}

// requireQuiet applies remedies until no date is near. It takes more than one round if another has just come near.
func (c *agingCompany) requireQuiet() {
	const attempts = 10
	var warnings map[string]chatMessage
	for range attempts {
		c.observe()
		warnings = c.chat.standing(c.leader().id)
		maps.DeleteFunc(warnings, func(_ string, m chatMessage) bool { return !m.warns() })
		if len(warnings) == 0 {
			return
		}
		c.round()
	}
	c.failf("noise: every remedy was applied, and the chat still has %q", slices.Collect(maps.Keys(warnings)))
}

func (c *agingCompany) crashNode() {
	id := oneOf(c.random, c.ids())
	c.kill(id)
	c.restart(id)
	c.serving(companyNodes)
}

// exchangeNode adds a machine that has seen no call, and must raise the same alerts as the one that it replaces.
func (c *agingCompany) exchangeNode() {
	old := oneOf(c.random, c.ids())
	c.addNodes()
	c.must(c.reorder(c.ctx(), c.node(nthNode(c.machines)), old, members.NodeRemove))
	c.stop(old)
	c.forget(old)
	c.serving(companyNodes)
	c.admit(c.leader().id)
}
