package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

const (
	// The nodes run on workingDays days, with a pause of minDataPause to maxDataPause days after each. That is over a year.
	workingDays  = 16
	minDataPause = 25
	maxDataPause = 40
	// dataLifetime outlasts a pause, so a pinned version stays unfinished. Its odd hours keep its end out of working days.
	dataLifetime = 45*oneDay + 12*time.Hour
	// dataNodes is the fewest nodes that survive the death of one.
	dataNodes = 3
)

// TestOnlyFinishedVersionsAreDestroyed checks both halves of the promise to an officer who follows the guide: all data
// that was not declared finished decrypts, and every finished version is destroyed, whatever happens to the machines.
//
// Every seed has each row of storeHabits and of clusterEvents. It chooses their order, the dates, the rotations, the
// amounts of data and the nodes.
func TestOnlyFinishedVersionsAreDestroyed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	random := seed.Rand(t)
	inWorld(t, func(w *world) {
		w.files = true // a restore writes Raft's storage to files
		c := &dataCompany{company: foundCompany(w, random, dataNodes), data: newDataModel(w.t), machines: dataNodes}
		defer c.disconnect()
		c.openStores()
		for day, event := range c.planEvents() {
			// A range skips the versions that are kept already. Only a new one has a withdrawal that an event could lose.
			c.rotateStores(day%4 == 1 || event != nil)
			c.runStores(func(s *dataStore) storeStep { return s.early })
			c.workThrough(event)
			c.retireFinished()
			c.runStores(func(s *dataStore) storeStep { return s.late })
			c.pause(minDataPause + random.IntN(maxDataPause-minDataPause+1))
			c.data.checkKept(c.state())
			c.data.checkDestroyed(c.state())
			c.cancelRefuted()
		}
		c.pause(maxDataPause) // the last data lifetimes end
		c.retireFinished()
		c.pause(minDataPause)
		c.awaitErasure()
		c.data.checkKept(c.state())
		c.data.checkDestroyed(c.state())
		for _, s := range c.stores {
			c.readAll(s)
			c.data.requireCoverage(s)
		}
	})
}

// dataCompany is a company whose applications store what they encrypt, and whose officer follows the guide.
type dataCompany struct {
	*company
	data     *dataModel
	stores   []*dataStore
	machines int          // that have ever been nodes
	refuted  []keyVersion // a reader has complained that these await destruction
}

// rotateStores rotates all keys, or a random few.
func (c *dataCompany) rotateStores(all bool) {
	for _, s := range c.stores {
		if all || c.random.IntN(4) == 0 {
			_, _, err := c.leader().vault.Keys.Rotate(c.ctx(), c.admin, request(), fsm.KeyName(s.name), time.Time{}, false)
			c.must(err)
			c.data.addVersion(s)
		}
	}
	c.awaitSchedule()
}

// signOff is the officer's statement about all old versions of a store's key.
func (c *dataCompany) signOff(s *dataStore) {
	if c.data.adopted {
		c.do(fmt.Sprintf("key sign-off %s --below %d", s.name, c.data.primary(s)))
		c.data.signOff(s)
	}
}

// retireFinished runs the guide's command.
func (c *dataCompany) retireFinished() {
	const line = "bulk retire --all --finished --destroy --reason finished"
	c.onlyNode = oneOf(c.random, c.ids()) // a second try depends on timing, so it must not draw from the seed
	out, code := c.command(line, func() bool { return false })
	if code != 0 { // the cluster refuses a version whose latest use the listing lacked, so the officer tries once more
		out, code = c.command(line, func() bool { return false })
	}
	c.onlyNode = ""
	c.awaitSchedule()
	c.data.checkKept(c.state())
	c.data.checkScheduled(c.state(), out.all.String())
	if code != 0 {
		c.t.Fatalf("day %d: bulk retire: exit code %d: %s", c.today, code, &out.all)
	}
}

// cancelRefuted answers the readers' complaints only after the date of the destruction, so the cluster must have held it.
func (c *dataCompany) cancelRefuted() {
	for _, v := range c.refuted {
		c.do(fmt.Sprintf("key cancel-destroy %s --version %d", v.key, v.version))
	}
	c.refuted = nil
}

func (c *dataCompany) awaitErasure() {
	c.within(time.Minute, "every node has erased the destroyed versions", func() bool {
		s := c.state()
		return !slices.ContainsFunc(c.data.versions, func(v *modelVersion) bool { return v.in(s).State == fsm.StateDestroying })
	})
}
