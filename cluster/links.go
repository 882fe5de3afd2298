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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// Distant is the round trip above which two nodes are in different sites.
	Distant = 10 * time.Millisecond
	// remoteRoundTrip is the round trip at which the LAN() timers stop working. Load alone cannot cause it, so a short measurement is enough.
	remoteRoundTrip = 50 * time.Millisecond
	// probePeriod is the time between two probes of a member. Across sites it is half as long, because a cut must be noticed in time.
	probePeriod = 500 * time.Millisecond
	// silentProbes is the number of probe periods without an answer after which a link is silent. Across sites, that is 1.5 s.
	silentProbes = 6
	// The round trip is estimated as the lowest of several samples, because load and retransmissions can only add to it.
	firstSamples, recentSamples, keptSamples = 3, 30, 240
)

// Link is what this node knows of the path to another member.
type Link struct {
	To        NodeID
	RoundTrip time.Duration // measured on the direct path; 0 until then. A silent link keeps its last value
	Steady    bool          // RoundTrip rests on enough samples to act on it
	Silent    bool          // the direct path does not answer now
	Impaired  bool          // the direct path answers but fails its trials, and neither node's HSM is failing
	Via       NodeID        // the member that relays this node's connections; empty if they are direct, or no member can
}

// linkReport is the answer to a probe. A node of release 0.3 sends no report, which leaves the zero value.
type linkReport struct {
	Distance distance
	// Hears lists the members that the node reaches directly and could relay to, with their round trips.
	Hears    map[NodeID]time.Duration
	Term     uint64
	Standing Standing
	Rank     rank
	Fitness  Fitness
	Fsync    time.Duration // see parts.fsyncLatency
}

// links probes every other member on a direct connection. It needs no leader, and its results never decide whether a lease is valid.
type links struct {
	node   *Node
	probes *pool

	sidelined atomic.Bool // see isSidelined

	mu       sync.Mutex
	peers    map[NodeID]*peerLink
	unprobed map[raft.ServerID]*route // see firstRoute
}

// peerLink is guarded by links.mu, except for its atomic fields.
type peerLink struct {
	server            raft.Server
	answered          atomic.Pointer[time.Time] // when bytes last came in on a direct connection that this node dialed
	lastProbeReceived atomic.Pointer[time.Time] // when the peer's last probe came in

	addr            string          // where the peer last proved its key
	samples         []time.Duration // the latest is last
	roundTrip       time.Duration
	healthySince    time.Time // since when the link has been neither silent nor impaired
	report          linkReport
	reported        time.Time
	hasLongDeadline bool // see noteRenewalDeadline
	route           *route
	trials          trials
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
		if _, relays := l.detour(p.route.via, id, silence); relays {
			link.Via = p.route.via
		}
		all = append(all, link)
	}
	return all
}

// probeEvery is the time between two probes of a member.
func (n *Node) probeEvery() time.Duration {
	if n.AcrossSites() {
		return probePeriod / 2
	}
	return probePeriod
}

// silenceLimit is how long a member may leave probes unanswered before its link counts as cut.
func (n *Node) silenceLimit() time.Duration { return silentProbes * n.probeEvery() }

// loop probes the members, and acts on the results. A probe does not wait for the previous probe. A sudden delay therefore interrupts the
// answers only once, and TCP notices a lost packet when the next probe is sent.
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
		if err := n.fitTimers(); err != nil {
			return err
		}
		if !pause(ctx, n.probeEvery()) {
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
			p.trials.replaceKept(nil)
		}
	}
	for _, s := range members {
		if id := nodeOf(s.ID); s.ID != l.node.self && l.peers[id] == nil {
			now, p := time.Now(), &peerLink{server: s, route: l.firstRoute(s.ID)}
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
	_, relayed := l.detour(p.route.via, id, silence)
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
	if err := conn.Invoke(ctx, methodProbe, nothing{}, &reply); err != nil && status.Code(err) != codes.Unimplemented {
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

// reachableMembers returns the value for linkReport.Hears. It leaves out a member that has only just returned, so that no node relays to
// that member while direct connections are still being made.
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
