package uses

import (
	"context"
	"crypto"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

const kindUsageHead = "usage-head" // a call between nodes

const (
	// anchorEvery is the shortest time between two anchors. A node that is sent a use every second adds some 400 KB a day to the lifecycle log.
	anchorEvery = time.Minute
	// anchorTimeout bounds one proposal. What fails is tried in the next round, with newer heads.
	anchorTimeout = 10 * time.Second
	// brokenFor is how long status says that a log lost its end. Somebody is to see it after a holiday; the lifecycle log says it for ever.
	brokenFor = 14 * 24 * time.Hour
)

// anchors ties the usage logs to the lifecycle log. Each node signs its own head, and the leader proposes those that have changed.
type anchors struct {
	plane    *control.Plane
	usage    *usage.Log
	identity crypto.Signer
	admitted uint64 // see Config.Admitted

	mu      sync.Mutex
	checked usage.Head // the anchor that this node's log was last compared with,
	lacking bool       // and whether the log lacks it
}

func (a *anchors) answerPeers() {
	control.Handle(a.plane, kindUsageHead, func(context.Context, struct{}) (*fsm.UsageHead, error) { return a.sign() })
}

// run counts its minute by this process's own timer, so a wall clock that jumps neither hurries nor stops it.
func (a *anchors) run(ctx context.Context) error {
	for {
		before := newestAnchor(a.plane.State())
		select {
		case <-time.After(anchorEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
		if !a.plane.Leads() || newestAnchor(a.plane.State()) != before { // another leader has anchored within this minute
			continue
		}
		if err := a.propose(ctx, before); err != nil && ctx.Err() == nil {
			a.plane.Logger.Warn("the usage logs could not be anchored; the next try is in a minute", "err", err)
		}
	}
}

func newestAnchor(s *fsm.State) (index uint64) {
	for _, n := range s.Nodes() {
		index = max(index, n.Anchor.Index)
	}
	return index
}

// propose leaves out a node that does not answer, or whose answer the state would refuse: it must not keep the others from their anchors.
func (a *anchors) propose(ctx context.Context, newest uint64) error {
	ctx, cancel := a.plane.WithWriteTimeout(ctx, anchorTimeout)
	defer cancel()
	if err := a.plane.ReadyToLead(ctx); err != nil {
		return err
	}
	s := a.plane.State()
	if newestAnchor(s) != newest {
		return nil
	}
	var c fsm.AnchorUsage
	for _, h := range control.AskAll(ctx, a.plane, s, func(ctx context.Context, n fsm.Node) *fsm.UsageHead {
		h, err := control.Ask[*fsm.UsageHead](ctx, a.plane, n.ID, kindUsageHead, struct{}{})
		if err != nil || h == nil { // status names who does not answer
			return nil
		}
		h.Node = n.ID // whatever it says
		if err := h.Check(s); err != nil {
			a.plane.Logger.Warn("the head of a node's usage log is not anchored", "of", n.ID, "err", err)
			return nil
		}
		return h
	}) {
		if h != nil {
			c.Heads = append(c.Heads, *h)
		}
	}
	if len(c.Heads) == 0 {
		return nil
	}
	slices.SortFunc(c.Heads, func(a, b fsm.UsageHead) int { return strings.Compare(string(a.Node), string(b.Node)) })
	result, err := a.plane.Propose(ctx, c)
	if err != nil {
		return err
	}
	return control.Refusal(result)
}

// own returns this node's record. While the node replays the log up to its admission, its name may still be that of a former machine,
// whose anchors describe another usage log. The identity key cannot tell the two apart, because an HSM token may be reused.
func (a *anchors) own(s *fsm.State) (fsm.Node, bool) {
	if s.Applied() < a.admitted {
		return fsm.Node{}, false
	}
	return s.Node(a.plane.Node)
}

// sign returns nil if this node's log needs no new anchor. It needs no master, so a sealed node signs too.
func (a *anchors) sign() (*fsm.UsageHead, error) {
	s := a.plane.State()
	n, known := a.own(s)
	if !known {
		return nil, nil
	}
	broken, err := a.lacks(n.Anchor)
	if err != nil {
		return nil, err
	}
	now, quiet := a.usage.Head()
	if now.Next == 0 || !broken && min(now.Next, quiet) <= n.Anchor.Next {
		return nil, nil
	}
	h := &fsm.UsageHead{Node: a.plane.Node, Next: now.Next, Hash: now.Hash, Broken: broken}
	digest := h.Digest(s)
	if h.Signature, err = a.identity.Sign(rand.Reader, digest[:], crypto.SHA256); err != nil {
		return nil, fmt.Errorf("signing the head of the usage log: %w", err)
	}
	return h, nil
}

// lacks compares this node's log with an anchor, once.
func (a *anchors) lacks(anchor fsm.Anchor) (bool, error) {
	head := usage.Head{Next: anchor.Next, Hash: anchor.Hash}
	a.mu.Lock()
	defer a.mu.Unlock()
	if head.Next == 0 {
		return false, nil
	}
	if head != a.checked {
		lacking, err := a.usage.Lacks(head)
		if err != nil {
			return false, err
		}
		if a.checked, a.lacking = head, lacking; lacking {
			a.plane.Logger.Error("the usage log lacks records that were anchored: its end was cut off or rewritten; the node goes on; see with: conclave usage verify --node", "records", head.Next)
		}
	}
	return a.lacking, nil
}

// trouble says, for status, that this node's log lost its end; empty: it did not, or long ago.
func (a *anchors) trouble() string {
	n, _ := a.own(a.plane.State())
	switch lacking, err := a.lacks(n.Anchor); {
	case err != nil:
		return fmt.Sprintf("its usage log cannot be compared with its anchor: %v", err)
	case lacking:
		return fmt.Sprintf("its usage log is behind its anchor: it had %d records, and its end was cut off or rewritten", n.Anchor.Next)
	case !n.Anchor.BrokenAt.IsZero() && a.plane.Now().Sub(n.Anchor.BrokenAt.Time()) < brokenFor:
		return errBroken(n).Error()
	}
	return ""
}

func errBroken(n fsm.Node) error {
	return fmt.Errorf("its usage log was behind its anchor on %s: its tail was truncated "+
		"or rewritten", n.Anchor.BrokenAt.Time().UTC().Format(time.RFC3339))
}
