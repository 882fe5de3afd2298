package cluster

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// lookPeriod is the time between two probes ("looks") of the disk and the HSM device. It is not a round number, so that a periodic
	// fault does not always fall between two looks. It is below handoverPeriod (see escapeLooks).
	lookPeriod = 2900 * time.Millisecond
	// A disk is slow if slowLooks of the last diskLooks fsyncs took at least slowSync. It is stalled if stalledLooks of them took at least
	// stalledSync. A busy machine delays some fsyncs that much, but not most fsyncs for half a minute.
	slowSync, stalledSync              = 100 * time.Millisecond, time.Second
	diskLooks, slowLooks, stalledLooks = 12, 8, 4
	// muchFaster is the factor by which another disk must be faster to be worth a handover.
	muchFaster = 4
	// A device fails after deviceStrikes bad looks within longestCalm. They need not be consecutive.
	deviceStrikes = 3
	// A part is fit again after a calm time without a bad look. That time doubles with each early relapse.
	firstCalm, longestCalm = 30 * time.Second, 4 * time.Minute
	// A node that was unfit does not claim PreferLeader during a probation, which grows fourfold with each relapse.
	firstProbation, longestProbation = time.Minute, time.Hour
)

// Fitness says how well a node's disk, HSM device and links work, judged by the node's own probes and work. It affects which node leads and
// which node relays, but never a lease or a vote. The zero value is fit, and also stands for a node of release 0.4 or older.
type Fitness struct {
	DiskLatency time.Duration // of an fsync, over the last half minute; one that is still under way counts
	DiskSlow    bool
	DiskStalled bool // the disk is so slow, or hangs, that a quorum should not depend on it; implies DiskSlow
	DeviceFails bool // the device does not sign, hangs, or comes and goes, so the node cannot rely on new connections
	// FaultyLinks counts the links that are relayed or impaired. Either end may be at fault, so the count ranks the nodes
	// but makes no node unfit.
	FaultyLinks uint32
}

// Fit reports whether the node's disk and device work well.
func (f Fitness) Fit() bool { return f.grade() == 0 }

// grade grows with the harm that the node would do as a leader.
func (f Fitness) grade() int {
	switch {
	case f.DeviceFails:
		return 3
	case f.DiskStalled:
		return 2
	case f.DiskSlow:
		return 1
	}
	return 0
}

// compare sorts the fitter node first.
func (f Fitness) compare(other Fitness) int {
	return cmp.Or(cmp.Compare(f.grade(), other.grade()), cmp.Compare(f.FaultyLinks, other.FaultyLinks))
}

// shouldTakeOverFrom reports whether the node is so much fitter than a leader that it should take over. It is never true in both
// directions, nor between nodes that are about equally unfit.
func (f Fitness) shouldTakeOverFrom(leader Fitness) bool {
	if f.DiskStalled || f.grade() >= leader.grade() {
		return false
	}
	return leader.DeviceFails || leader.DiskLatency >= max(slowSync, muchFaster*f.DiskLatency)
}

// countsForSuccessorOf reports whether the node counts towards the majority that an unfit leader's successor needs. A new leader needs new
// connections, and therefore working devices. If its majority includes a disk as slow as the old leader's, every commit still waits, and a
// successor of release 0.4 times out before it gets that node's vote.
func (f Fitness) countsForSuccessorOf(leader Fitness) bool {
	return !f.DeviceFails && (f.grade() < leader.grade() || muchFaster*f.DiskLatency < leader.DiskLatency)
}

// Fitness returns the fitness of this node.
func (n *Node) Fitness() Fitness {
	f := n.parts.fitness()
	for _, l := range n.Links() {
		if l.Via != "" || l.Impaired {
			f.FaultyLinks++
		}
	}
	return f
}

// MemberFitness returns the fitness of this node, and of each member that answers its probes.
func (n *Node) MemberFitness() map[NodeID]Fitness {
	all := map[NodeID]Fitness{n.cfg.ID: n.Fitness()}
	for id, r := range n.freshReports() {
		all[id] = r.Fitness
	}
	return all
}

// isShutOut reports whether this node's end of the links is at fault: every link that answers is impaired, in one direction or the other.
// Like a failing device, such a fault would keep a restarted node from reaching its leader.
func (n *Node) isShutOut(own Fitness, reports map[NodeID]linkReport) bool {
	for _, r := range reports {
		if _, heard := r.Hears[n.cfg.ID]; heard || r.Distance == unreported {
			return own.FaultyLinks > 0 && !slices.ContainsFunc(n.Links(), func(l Link) bool { return !l.Impaired && !l.Silent })
		}
	}
	return true
}

// freshReports returns the members' latest answers to the probes, and leaves out answers that are out of date.
func (n *Node) freshReports() map[NodeID]linkReport {
	all, silence := map[NodeID]linkReport{}, n.silenceLimit()
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	for id, p := range n.links.peers {
		if p.hasFreshReport(silence) {
			all[id] = p.report
		}
	}
	return all
}

// parts judges the health of this node's disk and HSM device from the results of their probes (selfprobe.go).
type parts struct {
	mu           sync.Mutex
	syncs        [diskLooks]time.Duration // the latest is last
	latency      time.Duration
	strikes      [deviceStrikes]time.Time // the device's last bad looks
	disk, device sickness
}

func (p *parts) fitness() Fitness {
	p.mu.Lock()
	defer p.mu.Unlock()
	slow := p.disk.isActive()
	return Fitness{
		DiskLatency: p.latency, DiskSlow: slow, DiskStalled: slow && p.latency >= stalledSync,
		DeviceFails: p.device.isActive(),
	}
}

// isPastProbation reports whether the node is fit, and past any probation.
func (p *parts) isPastProbation() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.disk.until) >= p.disk.probation && time.Since(p.device.until) >= p.device.probation
}

// noteSync records one look at the disk.
func (p *parts) noteSync(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	copy(p.syncs[:], p.syncs[1:])
	p.syncs[diskLooks-1] = took
	sorted := p.syncs
	slices.Sort(sorted[:])
	if p.latency = sorted[diskLooks-stalledLooks]; p.latency < stalledSync {
		p.latency = sorted[diskLooks-slowLooks]
	}
	if min(took, p.latency) >= slowSync {
		p.disk.extend()
	}
}

// noteDeviceStrike records a bad look at the device.
func (p *parts) noteDeviceStrike() {
	p.mu.Lock()
	defer p.mu.Unlock()
	copy(p.strikes[:], p.strikes[1:])
	p.strikes[deviceStrikes-1] = time.Now()
	if time.Since(p.strikes[0]) < longestCalm || p.device.isActive() {
		p.device.extend()
	}
}

// sickness marks a disk or a device as unfit. It lasts beyond the last bad look, so that a part with an intermittent fault stays unfit.
type sickness struct {
	until           time.Time
	calm, probation time.Duration
}

func (s *sickness) isActive() bool { return time.Now().Before(s.until) }

func (s *sickness) extend() {
	if well := time.Since(s.until); well >= 0 {
		s.calm, s.probation = min(2*s.calm, longestCalm), min(4*s.probation, longestProbation)
		if well > longestCalm {
			s.calm = firstCalm
		}
		if well > 2*longestProbation {
			s.probation = firstProbation
		}
	}
	s.until = time.Now().Add(s.calm)
}
