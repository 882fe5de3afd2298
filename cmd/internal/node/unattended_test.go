package node

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
)

var (
	unattendedYears = flag.Int("years", 2, "the least `number` of years for which TestKeysReplaceThemselves runs")
	unattendedAlone = flag.Bool("one-node", false, "run TestKeysReplaceThemselves on one node, which is faster")
)

const (
	oneYear = 365 * oneDay
	// longestSkip keeps the nodes' own certificates renewed, and the checks running if nothing is scheduled.
	longestSkip = 20 * oneDay
	// switchLead is how long before a switch the nodes start, so that the old version issues until its last seconds.
	switchLead = 15 * time.Second
	// stepLag is how late the nodes start for any other step, so that one start serves the steps of several keys.
	stepLag = 30 * time.Minute
)

// TestKeysReplaceThemselves checks that with the guide's classes, keys are rotated, withdrawn and destroyed without an
// officer. Meanwhile a relying party that refreshes daily refuses nothing valid, and accepts nothing that was revoked
// before its last refresh.
//
// Every seed has each row of disruptions. It chooses their order, the relying parties' hours and the nodes.
func TestKeysReplaceThemselves(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	random := seed.Rand(t)
	inWorld(t, func(w *world) {
		w.files = true // a restore writes Raft's storage to files
		nodes := dataNodes
		if *unattendedAlone {
			nodes = 1
		}
		c := &unattendedCompany{
			dataCompany: &dataCompany{company: foundCompany(w, random, nodes), machines: nodes},
			lives:       &lifeModel{t: w.t, begun: time.Now()},
		}
		defer c.disconnect()
		c.createSigners()
		c.workAndCheck()
		c.runUntil(time.Now().Add(rotationPeriod / 2)) // so a restore across the signers' switch loses no AES version
		c.createLaterKeys()
		c.workAndCheck()
		c.sealAcrossOriginatorEnd()
		end := c.lives.begun.Add(time.Duration(*unattendedYears) * oneYear)
		// A round of disruptions and the calm after it take under two years, and a restored CA version stays for another.
		for first := true; first || time.Until(end) > 3*oneYear; first = false {
			for _, i := range random.Perm(len(disruptions)) {
				t.Logf("day %d: next: %s", c.today, disruptions[i].name)
				disruptions[i].happen(c)
			}
			c.runUntil(time.Now().Add(sessionLifetime + longestRetirement))
		}
		c.runUntil(end)
		t.Logf("%d days, %d rounds of work", c.today, c.rounds)
		c.readStored()
		c.lives.requireCoverage()
		c.requireVerdicts()
	})
}

// unattendedCompany is a company whose officer sets keys up, and then only brings the cluster back after a disruption.
type unattendedCompany struct {
	*dataCompany
	lives   *lifeModel
	signers []*rollingSigner
	ciphers []*rollingCipher
	sealed  bool
	rounds  int

	following   *client.Following[*client.JWTSigner]
	followingOn *client.Client
}

// workAndCheck has the applications use every key, and checks the outcome.
func (c *unattendedCompany) workAndCheck() {
	c.rounds++
	for _, s := range c.signers {
		c.issueAndRevoke(s)
	}
	for _, k := range c.ciphers {
		c.store(k)
	}
	c.fetchAndVerify()
	c.lives.check(c.state())
}

func (c *unattendedCompany) runUntil(end time.Time) {
	for time.Now().Before(end) {
		c.advance(min(time.Until(end), longestSkip))
	}
}

// advance lets a healthy cluster run until something happens, and at most for the given time.
func (c *unattendedCompany) advance(limit time.Duration) {
	c.elapse(c.untilNextStep(limit))
	c.awaitSchedule()
	c.workAndCheck()
	if warnings := c.keyWarnings(); len(warnings) > 0 {
		c.lives.failf("false alarm: %q", warnings)
	}
}

// untilNextStep reads the cluster's schedule only to skip the time in which its scheduler would do nothing.
func (c *unattendedCompany) untilNextStep(limit time.Duration) time.Duration {
	const allSteps = 1000
	schedule := c.state().Schedule()
	for _, due := range schedule.Due(fsm.TimeOf(time.Now().Add(limit)), allSteps, schedule.AwaitsRotation) {
		wait := time.Until(due.At.Time())
		switch {
		case due.Kind != fsm.DueActivate:
			wait += stepLag
		case wait > switchLead:
			wait -= switchLead
		default:
			wait += time.Second
		}
		limit = min(limit, wait)
	}
	// A JWT issuer's old key leaves the JWKS without a step, so look shortly before its last token expires.
	for _, v := range c.signer(jwtIssuer).replaced() {
		if wait := time.Until(v.finishedAt) - time.Minute; wait > 0 {
			limit = min(limit, wait)
		}
	}
	return limit
}

// elapse stands for time in which the cluster is up, and relying parties can fetch what it last published.
func (c *unattendedCompany) elapse(d time.Duration) {
	for _, s := range c.signers {
		s.poll(d)
	}
	if d <= 2*switchLead {
		time.Sleep(d) // of the bubble's clock
		return
	}
	c.disconnect()
	end := time.Now().Add(d)
	if len(c.state().Schedule().KeysPublishingSuccessor()) > 0 { // only then does it matter that a silence counts as an outage
		for at := c.state().Time().Time(); at.Before(end); at = at.Add(fsm.LongSilence) {
			c.keepTime(at)
		}
	}
	c.keepTime(end)
	c.stopFor(time.Until(end))
	c.resume()
}

// resume waits for nodes that have just started.
func (c *unattendedCompany) resume() {
	c.today = c.lives.day()
	c.awaitClocks()
	if c.sealed {
		return
	}
	c.within(time.Minute, "the nodes have unsealed themselves", func() bool {
		return !slices.ContainsFunc(c.live(), func(p *process) bool { return p.vault.Seal.Ready() != nil })
	})
	if c.today >= c.renewOn {
		c.renewCertificates()
	}
}

// chores are the warnings about custodians, grants and client certificates, which no class takes care of.
var chores = []string{"drills-overdue", "reviews-overdue", "kmip-clients-ending"}

// keyWarnings returns the leader's warnings about the replicated state, and the steps that are shown as stuck.
func (c *unattendedCompany) keyWarnings() (all []string) {
	time.Sleep(5 * time.Second) // of the bubble's clock: the nodes look at their rules once more
	for _, a := range c.leader().alerts.Raised() {
		if rule := a.Rule(); rule.Cluster && rule.SeverityOnNode() != "notice" && !slices.Contains(chores, a.Name) {
			all = append(all, a.Name)
		}
	}
	s := c.state()
	for _, k := range c.lives.keys {
		for _, step := range s.Schedule().Steps(s.KeyRecord(fsm.KeyName(k.name)), fsm.TimeOf(time.Now())) {
			if step.Stuck {
				all = append(all, k.name+" cannot "+step.Kind.String())
			}
		}
	}
	return all
}
