package node

import "slices"

// scenario is a fixed history of a new key, which ends with the refusal of its jobs.
type scenario struct {
	covers   string // what the refusals count as; empty for the cause of the last step
	use      *keyUse
	rotate   bool     // after the jobs' first calls
	idleDays int      // between those calls and the steps
	steps    []string // names of retirements
}

var scenarios = []scenario{
	{use: useEncrypt, steps: []string{"deactivate a version"}},
	{use: useEncrypt, steps: []string{"deactivate a key"}},
	{use: useEncrypt, steps: []string{"revoke"}},
	{use: useEncrypt, steps: []string{"set a date"}},
	{use: useExport, steps: []string{"never exportable"}},
	{use: useDecrypt, steps: []string{"destroy a key"}},
	{use: useDecrypt, rotate: true, steps: []string{"deactivate a version", "destroy a version"}},
	// A public key verifies until the last version of its key is destroyed, so this key has only one.
	{use: useVerify, steps: []string{"deactivate a version", "destroy a version that verifies"}},
	{use: useDecrypt, rotate: true, idleDays: 72, steps: []string{"move to another class"}},
	{use: useDecrypt, rotate: true, idleDays: 72, steps: []string{"shorten a class's periods"}},
	{use: useDecrypt, rotate: true, steps: []string{"bulk set-class"}},
	{use: useDecrypt, rotate: true, idleDays: 48, steps: []string{"bulk retire"}},
	{covers: movedOn, use: useEncrypt, rotate: true, steps: []string{"deactivate a key"}},
	{covers: longSilent, use: useEncrypt, idleDays: 192, steps: []string{"deactivate a key"}},
}

func retirementNamed(name string) retirement {
	return retirements[slices.IndexFunc(retirements, func(r retirement) bool { return r.name == name })]
}

// fillCoverage runs a scenario for each cause, sort of caller and kind of key that the random history has refused too
// rarely, so that every seed meets the demand for coverage.
func (c *company) fillCoverage() {
	for _, s := range scenarios {
		if s.covers == "" {
			s.covers = retirementNamed(s.steps[len(s.steps)-1]).cause()
		}
		at := slices.IndexFunc(workloads, func(l workload) bool { return slices.Contains(l.uses, s.use) })
		c.cover(&workloads[at], s)
	}
	for i, l := range workloads {
		step := "destroy a key"
		if slices.Contains(l.uses[0].stoppedBy, deactivation) {
			step = "deactivate a key"
		}
		c.cover(&workloads[i], scenario{covers: l.kind, use: l.uses[0], steps: []string{step}})
	}
}

// cover runs a scenario, unless there are enough refusals of its sort.
func (c *company) cover(l *workload, s scenario) {
	if c.model.refusals[s.covers] >= fewestRefusals {
		return
	}
	c.t.Logf("day %d: running the scenario for: %s", c.today, s.covers)
	k := c.createKey(l, "lasting")
	c.jobs = nil
	for i := range fewestRefusals {
		c.startJob(k, s.use)
		if s.use.reads == nil {
			c.jobs[i].version = 0 // it follows the rotation
		}
	}
	if s.rotate {
		c.rotate(k)
	}
	for end := c.today + s.idleDays; c.today < end; {
		c.pause(longestPause)
	}
	for _, name := range s.steps {
		c.take(retirementNamed(name), c.jobs[0])
	}
	for end := c.today + 2*365; c.today < end; c.pause(longestPause) { // no step sets a later date
		for _, j := range c.jobs {
			j.nextRun = c.today
			j.runsLeft++ // only a refusal ends it
		}
		c.runJobs()
		if len(c.jobs) == 0 {
			return
		}
		c.readAlerts()
	}
}
