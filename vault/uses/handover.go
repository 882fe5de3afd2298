package uses

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

// These are the calls between nodes with which a removed node's usage summary is copied. See audit/usage/DESIGN.md.
const (
	kindInherit     = "inherit-summary"
	kindSummaryPart = "summary-part"
)

const (
	// handoverTimeout limits how long the copying of a node's usage summary may delay the node's removal. It is a third of a
	// client's default timeout.
	handoverTimeout = 10 * time.Second
	// inheritEvery is how often a node checks whether it needs to fetch removed nodes' usage summaries from its peers.
	inheritEvery = time.Minute
)

type inheritQuery struct {
	Removal uint64 `cbor:"removal"` // the log index of the command that removes the node
}

// handovers copies the usage summary of a removed node to all nodes of the roster, so that the record of its key uses is not lost.
type handovers struct {
	plane *control.Plane
	uses  *Evidence
}

func (h *handovers) registerPeerHandlers() {
	h.plane.BeforeBarrierEnds(h.startHandover)
	// A summary contains callers' names. As with a lookup, HandleClient therefore serves only peers that may ask on behalf of clients.
	control.HandleClient(h.plane, kindSummaryPart, h.uses.usage.SummaryPart)
	control.Handle(h.plane, kindInherit, func(ctx context.Context, q inheritQuery) (struct{}, error) {
		return struct{}{}, h.inheritSummaries(ctx, q.Removal)
	})
}

// leavingNode returns the node that the command at a log index removes. It returns false if there is no such node, or if the node may have
// been removed as stolen. The state has no flag for a stolen node. The only sign is that the cluster's CA is first marked for replacement
// (Outlived), and then replaced (Since).
func leavingNode(s *fsm.State, index uint64) (fsm.Node, bool) {
	ca := s.Cluster().Authority
	for _, n := range s.Nodes() {
		if n.RemovedAt == index && max(ca.Outlived, ca.Since) < index {
			return n, true
		}
	}
	return fsm.Node{}, false
}

// startHandover asks the other nodes to copy the usage summary of a node that is being removed by the command at index. At this point the
// leaving node no longer uses keys, so its summary is final, but it is still a member and can be called. silent lists the nodes that did
// not acknowledge the command, so that the leader had to wait for their leases to expire.
func (h *handovers) startHandover(ctx context.Context, index uint64, silent []fsm.NodeID) {
	s := h.plane.State()
	leaving, found := leavingNode(s, index)
	if !found {
		return
	}
	// The summary is requested from the leaving node even if that node is listed as silent. It may well be running: a new leader never
	// hears from a node that has left Raft's configuration.
	err := h.askToInherit(ctx, index, slices.DeleteFunc(s.Nodes(), func(n fsm.Node) bool {
		return !control.Trusted(s, n.ID) || slices.Contains(silent, n.ID)
	}))
	if err != nil && ctx.Err() == nil {
		h.plane.Logger.Warn("a node leaves without handing over its usage summary", "node", leaving.ID, "err", err)
	}
}

// askToInherit asks each of the nodes to copy the leaving node's usage summary. It returns nil if at least one node succeeds. Nodes that
// are too slow fetch the summary from that node later.
func (h *handovers) askToInherit(ctx context.Context, index uint64, nodes []fsm.Node) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	results := make(chan error, len(nodes))
	for _, n := range nodes {
		asking.Go(func() {
			_, err := control.Ask[struct{}](ctx, h.plane, n.ID, kindInherit, inheritQuery{index})
			results <- err
		})
	}
	var (
		failed error
		enough <-chan time.Time
	)
	for range nodes {
		select {
		case <-enough:
			return nil
		case err := <-results:
			failed = errors.Join(failed, err)
			if err == nil && enough == nil {
				enough = time.After(h.plane.AskTimeout())
			}
		}
	}
	if enough != nil {
		return nil
	}
	return failed
}

// inheritSummaries copies usage summaries from the node that is being removed by the command at index. It copies that node's own summary,
// and also the copies that the node holds for nodes that were removed earlier.
func (h *handovers) inheritSummaries(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	s, err := h.plane.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= index })
	if err != nil {
		return err
	}
	n, found := leavingNode(s, index)
	if !found {
		return fmt.Errorf("%w: no node hands over its usage summary at index %d", control.ErrInvalid, index)
	}
	log := h.uses.usage
	// A witness never uses a key. Store an empty summary for it, because the state will soon forget that the node was a witness.
	if n.Witness {
		return log.Inherit(originOf(n), func([]byte) (usage.SummaryPart, error) { return usage.SummaryPart{}, nil })
	}
	offer := h.uses.lookupOnNode(ctx, n, usage.Lookup{})
	if offer.err != nil {
		return offer.err
	}
	return errors.Join(log.Inherit(originOf(n), h.partFetcher(ctx, n.ID, "")), h.copyInherited(ctx, offer))
}

func (h *handovers) partFetcher(ctx context.Context, from fsm.NodeID, of usage.OriginID) func([]byte) (usage.SummaryPart, error) {
	return func(after []byte) (usage.SummaryPart, error) {
		if err := ctx.Err(); err != nil {
			return usage.SummaryPart{}, err
		}
		return control.Ask[usage.SummaryPart](ctx, h.plane, from, kindSummaryPart, usage.PartQuery{Origin: of, After: after})
	}
}

func (h *handovers) copyInherited(ctx context.Context, from nodeSummary) (err error) {
	for _, o := range from.Inherited {
		err = errors.Join(err, h.uses.usage.Inherit(o, h.partFetcher(ctx, from.node.ID, o.ID())))
	}
	return err
}

// run fetches from other nodes any usage summaries of removed nodes that this node lacks. It may lack them because it is new, was
// down, or has a damaged file. Once it has caught up with all other nodes, it asks again only after a node is
// removed or a local copy is lost.
func (h *handovers) run(ctx context.Context) error {
	type position struct {
		lastLeft fsm.Time
		held     int
	}
	var compared position
	tick := time.NewTicker(inheritEvery)
	defer tick.Stop()
	for {
		s := h.plane.State()
		now := position{held: len(h.uses.usage.Inherited())}
		if former := s.Cluster().Former; len(former) > 0 && control.Trusted(s, h.plane.Node) {
			now.lastLeft = former[len(former)-1].LeftAt
			if now != compared && h.catchUp(ctx, s) {
				compared = position{now.lastLeft, len(h.uses.usage.Inherited())}
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// catchUp copies the usage summaries of removed nodes from every other node of the roster. It reports whether this node now has them all.
func (h *handovers) catchUp(ctx context.Context, s *fsm.State) bool {
	complete := true
	for _, n := range s.Nodes() {
		if n.ID == h.plane.Node || !control.Trusted(s, n.ID) {
			continue
		}
		offer := h.uses.lookupOnNode(ctx, n, usage.Lookup{})
		err := h.copyInherited(ctx, offer)
		if err != nil && ctx.Err() == nil {
			h.plane.Logger.Warn("the usage summaries of former nodes are not copied yet", "node", n.ID, "err", err)
		}
		complete = complete && offer.err == nil && err == nil
	}
	return complete
}
