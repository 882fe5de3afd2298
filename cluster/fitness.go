package cluster

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// lookPeriod is the time between two probes of the disk and of the HSM device. Names in this file call such a probe a "look". The
	// period is not a round number, so that a periodic fault does not always fall between two probes. It must be shorter than
	// handoverPeriod; see escapeLooks.
	lookPeriod = 2900 * time.Millisecond
	// A disk is judged by its most recent fsync probes, of which diskLooks are kept. It is slow if slowLooks of them took at least
	// slowSync, and stalled if stalledLooks of them took at least stalledSync. A machine that is merely busy delays some fsyncs that much,
	// but does not delay most fsyncs for half a minute.
	slowSync, stalledSync              = 100 * time.Millisecond, time.Second
	diskLooks, slowLooks, stalledLooks = 12, 8, 4
	// muchFaster is how many times faster than the leader's disk another node's disk must be to justify a transfer of leadership.
	muchFaster = 4
	// deviceStrikes is the number of failed probes within longestCalm that marks the HSM device as failing. The failures need not be
	// consecutive.
	deviceStrikes = 3
	// An unfit disk or device counts as fit again once it has had no bad probe for a while. That wait starts at firstCalm. It doubles, up
	// to longestCalm, each time the fault returns soon after a recovery.
	firstCalm, longestCalm = 30 * time.Second, 4 * time.Minute
	// After an unfit node recovers, it does not act on its PreferLeader setting during a probation period. The period starts at
	// firstProbation, and grows fourfold, up to longestProbation, each time the fault returns.
	firstProbation, longestProbation = time.Minute, time.Hour
)

// Fitness says how well a node's disk, HSM device and links work, judged by the node's own probes and work. It affects which node leads and
// which node relays, but never a lease or a vote. The zero value is fit, and also stands for a node of release 0.4 or older.
type Fitness struct {
	// DiskLatency is the typical duration of an fsync over the last half minute. An fsync that has not finished yet is included.
	DiskLatency time.Duration
	DiskSlow    bool
	// DiskStalled means that the disk hangs, or is so slow that a quorum should not depend on it. It implies DiskSlow.
	DiskStalled bool
	// DeviceFails means that the HSM device fails to sign, hangs, or keeps disconnecting. Every TLS handshake needs the device, so the node
	// cannot rely on opening new connections.
	DeviceFails bool
	// FaultyLinks counts the links that are relayed or impaired. Either end may be at fault, so the count ranks the nodes
	// but makes no node unfit.
	FaultyLinks uint32
}

// Fit reports whether the node's disk and device work well.
func (f Fitness) Fit() bool { return f.grade() == 0 }

// grade rates the harm that the node would do as a leader, from 0 for a fit node to 3 for a node whose HSM device fails.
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

// canSupportSuccessorOf reports whether this node is healthy enough to be part of the majority behind a new leader, when the given unfit
// leader is replaced. The node's HSM device must work, because a new leader needs new connections. The node must also be fitter than the
// old leader, or have a much faster disk. With an equally slow disk in the majority, every commit would still wait, and a new leader of
// release 0.4 would time out before it got that node's vote.
func (f Fitness) canSupportSuccessorOf(leader Fitness) bool {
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

// hasLocalNetworkFault reports whether the network fault is at this node's end. That is the case if no other member reaches this node, or
// if every link that answers probes is impaired. Like a failing HSM device, such a fault would keep this node from reaching its leader
// after a restart.
func (n *Node) hasLocalNetworkFault(own Fitness, reports map[NodeID]linkReport) bool {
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
	syncs        [diskLooks]time.Duration // the durations of the most recent fsync probes, oldest first
	latency      time.Duration
	strikes      [deviceStrikes]time.Time // the times of the HSM device's most recent failed probes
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

// isPastProbation reports whether the disk and the HSM device are both fit, and the probation period after their last fault has ended.
func (p *parts) isPastProbation() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.disk.until) >= p.disk.probation && time.Since(p.device.until) >= p.device.probation
}

// noteSync records the duration of one fsync probe, and updates the disk's latency and health.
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

// noteDeviceProbeFailure records a failed probe of the HSM device, and marks the device as failing if such failures are frequent.
func (p *parts) noteDeviceProbeFailure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	copy(p.strikes[:], p.strikes[1:])
	p.strikes[deviceStrikes-1] = time.Now()
	if time.Since(p.strikes[0]) < longestCalm || p.device.isActive() {
		p.device.extend()
	}
}

// sickness records until when a disk or an HSM device counts as unfit. That time extends beyond the last bad probe, so that hardware with
// an intermittent fault stays unfit between failures.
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
