package node

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// longestDisruption is longer than publish_before, and shorter than the life of a CRL.
const longestDisruption = 4 * oneDay

// Each of the disruptions runs the cluster until the moment at which it would hurt most.
var disruptions = []struct {
	name   string
	happen func(*unattendedCompany)
}{
	{"short outages", (*unattendedCompany).shortOutages},
	{"a long outage", (*unattendedCompany).longOutage},
	{"a seal, and a crash", (*unattendedCompany).sealAndCrash},
	{"two restores", (*unattendedCompany).restoreTwice},
}

// runToPublication returns when a key has a new successor that no relying party has fetched.
func (c *unattendedCompany) runToPublication(name string) {
	versions := func() int { return len(c.state().KeyRecord(fsm.KeyName(name)).Versions) }
	for had := versions(); versions() == had; {
		c.advance(longestSkip)
	}
}

// runToSwitch returns a few seconds before a key's successor takes over.
func (c *unattendedCompany) runToSwitch(name string) {
	other := func(d fsm.Due) bool { return d.Kind != fsm.DueActivate || d.Subject != name }
	for len(c.state().Schedule().Due(fsm.TimeOf(time.Now().Add(switchLead)), 1, other)) == 0 {
		c.advance(longestSkip)
	}
}

// backInService has the applications work before any relying party has refreshed.
func (c *unattendedCompany) backInService() {
	c.resume()
	time.Sleep(2 * time.Second) // of the bubble's clock: the scheduler looks once more
	c.awaitSchedule()
	c.lives.disruptedAt = time.Now()
	c.workAndCheck()
}

// shortOutages cover a whole publication. None is so long that the clocks must be confirmed.
func (c *unattendedCompany) shortOutages() {
	c.runToPublication(jwtIssuer)
	for range 3 {
		c.disconnect()
		c.stopFor(20 * time.Hour)
		c.backInService()
	}
}

func (c *unattendedCompany) longOutage() {
	c.runToPublication(sshIssuer)
	c.disconnect()
	c.stopFor(longestDisruption)
	c.lives.restartedAt = time.Now()
	c.do("clock confirm --reason outage")
	c.backInService()
}

// sealForDays returns the warnings of the last sealed day.
func (c *unattendedCompany) sealForDays() []string {
	c.do("seal --reason drill")
	c.sealed = true
	c.signer(x509Issuer).published = nil
	for range longestDisruption / oneDay {
		c.elapse(oneDay)
		time.Sleep(2 * time.Second) // of the bubble's clock: the scheduler does what it can
		c.fetchAndVerify()
	}
	warnings := c.keyWarnings()
	c.unseal(c.ids()...)
	c.sealed = false
	c.backInService()
	return warnings
}

// sealAcrossOriginatorEnd keeps both tight keys from getting a successor until their originator period is over.
func (c *unattendedCompany) sealAcrossOriginatorEnd() {
	c.runUntil(c.signer(tightIssuer).current().firstUsed.Add(rotationPeriod + oneDay - longestDisruption))
	if warnings := c.sealForDays(); !slices.Contains(warnings, tightCipher+" cannot "+fsm.DueRotate.String()) {
		c.lives.failf("an overdue rotation is not shown as stuck: %q", warnings)
	}
}

// sealAndCrash keeps a new CRL from being fetched, and later kills the leader just before the switch.
func (c *unattendedCompany) sealAndCrash() {
	c.runToPublication(x509Issuer)
	c.sealForDays()
	c.runToSwitch(x509Issuer)
	c.disconnect()
	crashed := c.leader().id
	c.kill(crashed)
	time.Sleep(switchLead) // of the bubble's clock
	c.restart(crashed)
	c.serving(len(c.ids()))
	c.backInService()
}

// restoreTwice first loses a switch, and both CAs' longest certificates. The second restore loses nothing, and must not
// make the cluster forget that the first one did.
func (c *unattendedCompany) restoreTwice() {
	c.runToSwitch(sshIssuer)
	c.restoreAfter(func() {
		for _, s := range c.signers {
			if s.isCA() {
				c.issueFor(s, longestLeafLife)
				c.revokeCredential(s, c.issueFor(s, usualLeafLife))
				c.issueFor(s, usualLeafLife) // for the next round to revoke
			}
		}
		c.advance(switchLead)
		c.workAndCheck()
	})
	c.runToSwitch(sshIssuer)
	c.advance(switchLead) // an hour later, the old version would have the date of its withdrawal
	c.restoreAfter(func() {})
}

// restoreAfter saves a backup, runs lost, and restores the backup with the restrictions that were ordered since.
func (c *unattendedCompany) restoreAfter(lost func()) {
	backup, events := c.save(c.leader())
	lost()
	c.disconnect()
	c.lives.restartedAt = time.Now()
	c.lives.restoredAt = time.Now()
	c.restoreCluster(backup, c.saveRestrictions(c.leader(), events))
	c.unseal(c.ids()...)
	c.certified()
	if !*unattendedAlone {
		c.addNodes()
	}
	c.backInService()
	for _, s := range c.signers {
		if s.isCA() {
			s.restoredVersions = len(c.state().KeyRecord(fsm.KeyName(s.name)).Versions)
			s.restoredAt = time.Now()
			for _, v := range s.versions {
				if v.finishedBy.After(time.Now()) {
					v.mayBeKeptUntil(time.Now().Add(s.keptAfterRestore))
				}
			}
		}
	}
	for _, k := range c.ciphers {
		if k.expires { // a data lifetime starts again
			for _, v := range k.versions {
				v.mayBeKeptUntil(time.Now().Add(sessionLifetime))
			}
		}
	}
}
