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

// Calls between nodes. audit/usage/DESIGN.md describes the handover of a usage summary.
const (
	kindInherit     = "inherit-summary"
	kindSummaryPart = "summary-part"
)

const (
	// handoverTimeout bounds what a handover adds to a removal. It is a third of the time that a client waits by default.
	handoverTimeout = 10 * time.Second
	// inheritEvery is how often a node considers whether others may have summaries that it lacks.
	inheritEvery = time.Minute
)

type inheritQuery struct {
	Removal uint64 `cbor:"removal"` // index of the command
}

// handovers keeps the usage summaries of removed nodes on all nodes of the roster.
type handovers struct {
	plane *control.Plane
	uses  *Evidence
}

func (h *handovers) answerPeers() {
	h.plane.BeforeBarrierEnds(h.startHandover)
	control.HandleClient(h.plane, kindSummaryPart, h.uses.usage.SummaryPart) // it has callers' names, as a lookup does
	control.Handle(h.plane, kindInherit, func(ctx context.Context, q inheritQuery) (struct{}, error) {
		return struct{}{}, h.inherit(ctx, q.Removal)
	})
}

// leavingNode returns the node that the command at an index removes, unless the node may be stolen. The state
// shows that a node was stolen only in the cluster's CA, which is first marked and then replaced.
func leavingNode(s *fsm.State, index uint64) (fsm.Node, bool) {
	ca := s.Cluster().Authority
	for _, n := range s.Nodes() {
		if n.RemovedAt == index && max(ca.Outlived, ca.Since) < index {
			return n, true
		}
	}
	return fsm.Node{}, false
}

// startHandover asks the other nodes to copy the summary of the node that the restriction at index removes. By now that node uses no
// key, so its summary is final. It is still a member, so it can be called. silent lists the nodes whose leases had to run out.
func (h *handovers) startHandover(ctx context.Context, index uint64, silent []fsm.NodeID) {
	s := h.plane.State()
	leaving, found := leavingNode(s, index)
	if !found {
		return
	}
	// The leaving node is asked even if it was silent: once it has left Raft's configuration, a new leader never hears from it.
	err := h.askToInherit(ctx, index, slices.DeleteFunc(s.Nodes(), func(n fsm.Node) bool {
		return !control.Trusted(s, n.ID) || slices.Contains(silent, n.ID)
	}))
	if err != nil && ctx.Err() == nil {
		h.plane.Logger.Warn("a node leaves without handing over its usage summary", "node", leaving.ID, "err", err)
	}
}

// askToInherit asks the nodes to copy the summary, and returns nil if at least one of them has it. Slow nodes get it from that node later.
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

// inherit copies the summary of the node that the command at an index removes, and the summaries that this leaving node has inherited.
func (h *handovers) inherit(ctx context.Context, index uint64) error {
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
	if n.Witness { // it never used a key, and the state is about to forget that it was a witness
		return log.Inherit(originOf(n), func([]byte) (usage.SummaryPart, error) { return usage.SummaryPart{}, nil })
	}
	offer := h.uses.lookupAt(ctx, n, usage.Lookup{})
	if offer.err != nil {
		return offer.err
	}
	if offer.HandsOver {
		return errors.Join(log.Inherit(originOf(n), h.partFetcher(ctx, n.ID, "")), h.copyInherited(ctx, offer))
	}
	return log.Inherit(originOf(n), func([]byte) (usage.SummaryPart, error) {
		var q usage.Lookup
		for _, k := range s.Keys("", "", 0) {
			q.KeyIDs = append(q.KeyIDs, string(k.ID))
		}
		all := h.uses.lookupAt(ctx, n, q)
		return all.AsPart(), all.err
	})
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

// run copies the summaries that this node lacks because it is new, was down, ran release 0.5 or has a damaged file. Once it
// has compared its summaries with all other nodes, it asks them again only after a node is removed or a summary is lost.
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

// catchUp reports whether this node now has every summary that another node of the roster has inherited.
func (h *handovers) catchUp(ctx context.Context, s *fsm.State) bool {
	complete := true
	for _, n := range s.Nodes() {
		if n.ID == h.plane.Node || !control.Trusted(s, n.ID) {
			continue
		}
		offer := h.uses.lookupAt(ctx, n, usage.Lookup{})
		err := h.copyInherited(ctx, offer)
		if err != nil && ctx.Err() == nil {
			h.plane.Logger.Warn("the usage summaries of former nodes are not copied yet", "node", n.ID, "err", err)
		}
		complete = complete && offer.HandsOver && err == nil
	}
	return complete
}
