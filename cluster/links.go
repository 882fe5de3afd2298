package cluster

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// Distant is the round trip above which two nodes are in different sites.
	Distant = 10 * time.Millisecond
	// remoteRoundTrip is the round trip at which the LAN() timers stop working. Load alone cannot make a round trip this long, so a few
	// recent samples are enough to detect it.
	remoteRoundTrip = 50 * time.Millisecond
	// probePeriod is the time between two probes of a member. A cluster that spans several sites probes twice as often, so that it notices
	// a broken link in time.
	probePeriod = 500 * time.Millisecond
	// silentProbes is how many probe periods may pass without an answer before a link counts as silent. In a cluster that spans several
	// sites, they add up to 1.5 s.
	silentProbes = 6
	// A link's round trip is estimated as the lowest of several samples, because load and retransmissions can only lengthen a sample. A
	// first estimate needs firstSamples. The estimate is the minimum of the last recentSamples, or of all keptSamples if the recent minimum
	// is below remoteRoundTrip.
	firstSamples, recentSamples, keptSamples = 3, 30, 240
)

// Link is what this node knows of the path to another member.
type Link struct {
	To NodeID
	// RoundTrip is the round-trip time of the direct path, or 0 if it has not been measured yet. It keeps its last value while the link is
	// silent.
	RoundTrip time.Duration
	// Steady means that RoundTrip is based on enough samples to be relied on.
	Steady bool
	// Silent means that the member currently does not answer on the direct path.
	Silent bool
	// Impaired means that the direct path answers probes, but fails the tests with large packets or new connections (trials.go). It is not
	// set if either node's HSM is failing, because the HSM may be the cause.
	Impaired bool
	// Via is the member that relays this node's connections to To. It is empty if the connections are direct, or if no member can relay
	// them.
	Via NodeID
}

// linkReport is the answer to a probe. A node that answers with an error sends no report, which leaves the zero value.
type linkReport struct {
	Distance distance
	// Hears lists the members that the reporting node reaches directly, with the round trip to each. The node can relay connections to
	// these members.
	Hears    map[NodeID]time.Duration
	Term     uint64
	Standing Standing
	Rank     rank
	Fitness  Fitness
	Fsync    time.Duration // the fsync latency of the reporting node's disk; see parts.fsyncLatency
}

// links monitors the network paths to all other members, by probing each member on a direct connection. It works without a leader. Its
// results never decide whether a lease is valid.
type links struct {
	node   *Node
	probes *pool

	sidelined atomic.Bool // true while network faults make this node unfit to lead; see isSidelined

	mu       sync.Mutex
	peers    map[NodeID]*peerLink
	unprobed map[raft.ServerID]*route // routes to machines that are not probed yet; see routeToUnprobed
}

// peerLink is the state of this node's link to one other member. links.mu guards all fields except the atomic ones.
type peerLink struct {
	server            raft.Server
	answered          atomic.Pointer[time.Time] // when bytes last came in on a direct connection that this node dialed
	lastProbeReceived atomic.Pointer[time.Time] // when the peer's last probe came in

	addr         string          // the address at which the peer last authenticated with its key
	samples      []time.Duration // the durations of recent probes, oldest first
	roundTrip    time.Duration
	healthySince time.Time // the time since which the link has been neither silent nor impaired
	report       linkReport
	reported     time.Time
	route        *route
	trials       trials
}

func newLinks(n *Node) *links {
	l := &links{node: n, peers: make(map[NodeID]*peerLink), unprobed: make(map[raft.ServerID]*route)}
	l.probes = newPool(func(ctx context.Context, to raft.Server) (net.Conn, error) { return n.dialDirect(ctx, protoNode, to) }, n.connectTime)
	return l
}

// Links returns this node's view of the path to each other member, sorted by name.
func (n *Node) Links() []Link {
	l, silence, own := n.links, n.silenceLimit(), n.parts.fitness()
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]Link, 0, len(l.peers))
	for _, id := range slices.Sorted(maps.Keys(l.peers)) {
		p := l.peers[id]
		link := Link{To: id, RoundTrip: p.roundTrip, Steady: p.hasEnoughSamples(), Silent: p.quietFor() > silence}
		link.Impaired = !link.Silent && p.trials.impaired() && !own.DeviceFails && !p.report.Fitness.DeviceFails
		if _, relays := l.relayedRoundTrip(p.route.via, id, silence); relays {
			link.Via = p.route.via
		}
		all = append(all, link)
	}
	return all
}

// probeInterval is the time between two probes of a member.
func (n *Node) probeInterval() time.Duration {
	if n.UsesWANTimers() {
		return probePeriod / 2
	}
	return probePeriod
}

// silenceLimit is how long a member may leave probes unanswered before its link counts as cut.
func (n *Node) silenceLimit() time.Duration { return silentProbes * n.probeInterval() }

// loop probes the members periodically, and adjusts routes and timers to the results. Each probe is sent without waiting for the answer to
// the previous probe. A sudden rise in latency therefore causes only one gap in the answers. It also lets TCP detect a lost packet as soon
// as the next probe is sent.
func (l *links) loop(ctx context.Context) error {
	defer l.endTrials()
	var probing sync.WaitGroup
	defer probing.Wait()
	for n := l.node; ; {
		for _, p := range l.syncPeers(n.members.known()) {
			probing.Go(func() { l.probe(ctx, p) })
			l.startTrials(ctx, p, &probing)
		}
		l.chooseRoutes(n.silenceLimit())
		l.sidelined.Store(l.isSidelined())
		if err := n.adjustTimers(); err != nil {
			return err
		}
		if !pause(ctx, n.probeInterval()) {
			return nil
		}
	}
}

// syncPeers adds and removes links so that there is one peerLink for each other member, and returns all links.
func (l *links) syncPeers(members []raft.Server) []*peerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.peers {
		if find(members, id).ID != p.server.ID {
			delete(l.peers, id)
			l.probes.drop(id)
			p.trials.replaceKeptConn(nil)
		}
	}
	for _, s := range members {
		if id := nodeOf(s.ID); s.ID != l.node.self && l.peers[id] == nil {
			now, p := time.Now(), &peerLink{server: s, route: l.routeToUnprobed(s.ID)}
			delete(l.unprobed, s.ID)
			p.healthySince = now
			p.answered.Store(&now)
			p.lastProbeReceived.Store(&now)
			l.peers[id] = p
		}
	}
	return slices.Collect(maps.Values(l.peers))
}

// peer returns the link to a member, or nil.
func (l *links) peer(id NodeID) *peerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peers[id]
}

// roundTrip returns the round trip to a member, through its relay if it has one. It returns 0 until the path is measured.
func (l *links) roundTrip(id NodeID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	if p == nil {
		return 0
	}
	if relay := l.peers[p.route.via]; relay != nil {
		return relay.roundTrip + relay.report.Hears[id]
	}
	return p.roundTrip
}

// longestKnownRoundTrip is the longest round trip between any two members that this node knows of.
func (l *links) longestKnownRoundTrip() (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.peers {
		longest = max(longest, p.roundTrip)
		for _, onward := range p.report.Hears {
			longest = max(longest, onward)
		}
	}
	return longest
}

// isUnreachable reports whether a member is silent and no relay reaches it.
func (l *links) isUnreachable(id NodeID) bool {
	silence := l.node.silenceLimit()
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	if p == nil || p.quietFor() <= silence {
		return false
	}
	_, relayed := l.relayedRoundTrip(p.route.via, id, silence)
	return !relayed
}

func (l *links) probe(ctx context.Context, p *peerLink) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	to, err := l.node.members.locate(nodeOf(p.server.ID))
	if err != nil {
		return
	}
	conn, err := l.probes.get(ctx, to)
	if err != nil {
		return
	}
	var reply answer[linkReport]
	sent := time.Now()
	if err := conn.Invoke(ctx, methodProbe, nothing{}, &reply); err != nil {
		return
	}
	took := time.Since(sent)
	l.mu.Lock()
	defer l.mu.Unlock()
	p.addSample(took)
	p.report, p.reported = reply.Value, time.Now()
}

func (s *peerServer) probe(ctx context.Context, _ *nothing) (*answer[linkReport], error) {
	n := s.node
	if p := n.links.peer(caller(ctx)); p != nil {
		p.lastProbeReceived.Store(new(time.Now()))
	}
	standing, err := standingOf(n)
	report := linkReport{
		Distance: n.distance(), Hears: n.links.reachableMembers(n.silenceLimit()), Term: n.Term(), Standing: standing, Rank: n.handover.rank(),
		Fitness: n.Fitness(), Fsync: n.parts.fsyncLatency(),
	}
	return answered(ctx, report, err)
}

// reachableMembers returns the members that this node reaches directly, with the round trip to each, for linkReport.Hears. It leaves out a
// member that has only just become reachable again. Otherwise other nodes would switch to a relay while their direct connections to that
// member were still being opened.
func (l *links) reachableMembers(silence time.Duration) map[NodeID]time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make(map[NodeID]time.Duration)
	for id, p := range l.peers {
		if p.hasFreshReport(silence) && time.Since(p.healthySince) > 2*silence {
			all[id] = p.roundTrip
		}
	}
	return all
}

// addSample records the duration of one probe, and updates the round trip.
func (p *peerLink) addSample(took time.Duration) {
	p.samples = append(p.samples[max(0, len(p.samples)+1-keptSamples):], max(took, time.Microsecond))
	if len(p.samples) < firstSamples {
		return
	}
	if p.roundTrip = slices.Min(p.samples[max(0, len(p.samples)-recentSamples):]); p.roundTrip < remoteRoundTrip {
		p.roundTrip = slices.Min(p.samples)
	}
}

func (p *peerLink) hasEnoughSamples() bool { return len(p.samples) >= recentSamples }

// quietFor returns how long the direct path has not answered.
func (p *peerLink) quietFor() time.Duration { return time.Since(*p.answered.Load()) }

// hasFreshReport reports whether the peer's report is recent enough to act on.
func (p *peerLink) hasFreshReport(silence time.Duration) bool {
	return time.Since(p.reported) < silence/2
}
