package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// clusterEvent is something that happens to the machines right after a day's work.
type clusterEvent struct {
	name   string
	happen func(*dataCompany, eventDay)
}

// eventDay is what an event needs to know about its day.
type eventDay struct {
	node         fsm.NodeID // that served all of the work
	backup       string     // the file, from before the work
	backupEvents uint64
	backupAt     time.Time
}

// clusterEvents begins with the adoption of sign-offs and data lifetimes, because nothing is finished before it.
var clusterEvents = []clusterEvent{
	{"adoption", (*dataCompany).adopt},
	{"crash", (*dataCompany).crash},
	{"replacement", (*dataCompany).replaceNode},
	{"death", (*dataCompany).loseNode},
	{"restore", (*dataCompany).restoreWithRestrictions},
	{"incomplete-restore", (*dataCompany).restoreBackupAlone},
}

// planEvents returns the event of each working day, or nil.
func (c *dataCompany) planEvents() []*clusterEvent {
	const adoptionDay = 3 // by then, version 1 of every key was replaced more than a data lifetime ago
	plan := make([]*clusterEvent, workingDays)
	for i := range clusterEvents {
		plan[adoptionDay+i] = &clusterEvents[i]
	}
	later := plan[adoptionDay+1 : workingDays-1] // a restore on the last day would lose sign-offs that nobody repeats
	c.random.Shuffle(len(later), func(i, j int) { later[i], later[j] = later[j], later[i] })
	return plan
}

// workThrough runs the day's work, and then its event, if it has one.
func (c *dataCompany) workThrough(e *clusterEvent) {
	work := func(s *dataStore) storeStep { return s.work }
	if e == nil {
		c.runStores(work)
		return
	}
	c.awaitErasure() // a node that owes a receipt cannot simply be removed
	day := eventDay{node: oneOf(c.random, c.ids()), backupAt: time.Now()}
	day.backup, day.backupEvents = c.save(c.leader())
	c.t.Logf("day %d: %s, after work at %s", c.today, e.name, day.node)
	c.disconnect()
	c.onlyNode = day.node
	c.runStores(work)
	c.onlyNode = ""
	c.disconnect()
	e.happen(c, day)
	for _, s := range c.stores {
		if s.pinnedUntil == e.name {
			s.pinnedUntil = ""
		}
	}
}

// awaitReports gives the nodes the time in which they promise to report a call that speaks against a statement.
func (c *dataCompany) awaitReports() {
	time.Sleep(guard.SweepEvery + time.Second) // of the bubble's clock
}

func (c *dataCompany) adopt(eventDay) {
	c.data.adopted = true
	c.do(fmt.Sprintf("class update %s --data-lifetime %.0fh", expiringClass, dataLifetime.Hours()))
	for _, a := range c.applications {
		c.do("grant " + a.name + " sign-off *")
	}
}

// crash leaves the node no time to report its last calls.
func (c *dataCompany) crash(day eventDay) {
	c.kill(day.node)
	c.restart(day.node)
	c.serving(dataNodes)
}

// replaceNode removes a node, and adds a new machine.
func (c *dataCompany) replaceNode(day eventDay) {
	through := c.ids()[0]
	if through == day.node {
		through = c.ids()[1]
	}
	c.must(c.reorder(c.ctx(), c.node(through), day.node, members.NodeRemove))
	c.stop(day.node)
	c.forget(day.node)
	c.addNodes()
}

// loseNode replaces a node that has died with its disk. Calls that it had not yet reported would be lost with it.
func (c *dataCompany) loseNode(day eventDay) {
	c.awaitReports()
	c.kill(day.node)
	c.serving(dataNodes - 1)
	c.leader()
	c.replaceNode(day)
}

func (c *dataCompany) newMachine() fsm.NodeID {
	c.machines++
	return nthNode(c.machines)
}

// addNodes brings the cluster back to its size.
func (c *dataCompany) addNodes() {
	var added []fsm.NodeID
	for len(c.ids()) < dataNodes {
		added = append(added, c.join(c.newMachine(), c.leader()).id)
	}
	c.serving(dataNodes)
	c.admit(c.leader().id)
	c.awaitSchedule()
	c.unseal(added...)
	c.certified()
	c.within(time.Minute, "all nodes vote", func() bool { return len(c.leader().cluster.Voters()) == dataNodes })
}

func (c *dataCompany) restoreWithRestrictions(day eventDay) {
	c.awaitReports()
	c.restoreCluster(day.backup, c.saveRestrictions(c.leader(), day.backupEvents))
	c.unseal(c.ids()...)
	c.addNodes()
	c.data.restored(day.backupAt)
}

// restoreBackupAlone loses the day's withdrawals, so no sign-off may survive it.
func (c *dataCompany) restoreBackupAlone(day eventDay) {
	c.restoreCluster(day.backup)
	c.elect(c.leader(), "root")
	c.unseal(c.ids()...)
	c.addNodes()
	c.renewCertificates()
	c.awaitSchedule()
	c.do("key release --all")
	c.data.restored(time.Time{})
	c.data.lostEvidence(day.backupAt)
}

// restoreCluster loses every node, and starts a sealed one from the backup. The restore is complete if it has logs.
func (c *dataCompany) restoreCluster(backup string, logs ...string) {
	for _, id := range c.ids() {
		c.isolate(id)
	}
	for _, id := range c.ids() {
		c.kill(id)
	}
	c.forget(c.ids()...)
	id := c.newMachine()
	cfg := c.config(id)
	cfg.HSM = c.spare().HSM
	c.tokens[id] = func() (token.Token, error) { return token.Open(cfg, logger()) }
	answers := c.answerFiles(c.asked(cfg, backup, logs, len(logs) > 0, false))
	r, err := recovery.Open(cfg, backup, logs, nil)
	c.must(err)
	c.must(errors.Join(c.restore(r, answers), r.Close()))
	c.start(id)
	c.leader()
	for _, s := range c.stores { // a job whose sign-off was lost runs again, without waiting a year
		if s.lastRun == c.today {
			s.lastRun -= s.every
		}
	}
}
