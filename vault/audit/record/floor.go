package record

import (
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/control"
)

// Shortening lets old events leave a node. With the zero value it signs no receipt, and keeps what it has unless it is a witness.
type Shortening struct {
	// ReadBack is the highest leaf, at most limit, before which the node's events are old enough and its archive has given them back; 0: there is none.
	ReadBack func(limit uint64) uint64
	// Needed is the first leaf that something on this node has yet to read.
	Needed func() uint64
}

// Kinds of calls between nodes.
const (
	kindOffer   = "floor-offer"
	kindReceipt = "floor-receipt"
)

const (
	// raiseEvery is how often a node that could drop events asks the others.
	raiseEvery = 10 * time.Second
	// raiseTimeout bounds one try.
	raiseTimeout = 30 * time.Second
)

// archived refuses what lies below the floor.
func archived(f fsm.Floor, what, command string) error {
	names := make([]string, len(f.Archives))
	for i, n := range f.Archives {
		names[i] = string(n)
	}
	return fmt.Errorf("%w: %s, and the nodes' log begins at leaf %d; earlier events are in the archives (the last ones in those of %s): %s",
		control.ErrInvalid, what, f.Leaf, strings.Join(names, ", "), command)
}

const listArchive = "conclave log list --data-dir ARCHIVE/NODE --log-key FILE"

// overtaken is for a call that began before the floor rose.
func overtaken(err error) error {
	if errors.Is(err, journal.ErrDropped) {
		return fmt.Errorf("%w: %w; try again, or read them with: %s", control.ErrUnavailable, err, listArchive)
	}
	return err
}

// fromFloor moves the beginning of a page up to the floor. If it is there, earlier events may be wanted too, and the floor is returned.
func fromFloor(s *fsm.State, leaf uint64) (uint64, fsm.Floor) {
	if f := s.Cluster().Floor; leaf <= f.Leaf {
		return f.Leaf, f
	}
	return leaf, fsm.Floor{}
}

// frontierAt reads the frontier at a leaf from the stored tree, and checks it against the state's root.
func (k *Keeper) frontierAt(s *fsm.State, leaf uint64) (frontier [][32]byte, err error) {
	tree := s.Tree()
	if err := k.wholeTree(tree.Size); err != nil {
		return nil, err
	}
	stretch, err := proof.ProveStretch(leaf, leaf, tree.Size, k.cfg.Journal.Hashes())
	if err != nil {
		return nil, err
	}
	if stretch.Check(nil, tree.Root) != nil {
		return nil, k.brokenTree()
	}
	for _, h := range stretch.Before {
		frontier = append(frontier, h)
	}
	return frontier, nil
}

// dropOld drops what the cluster lets go and this node needs no more. A witness has no archive, and goes by the cluster's word alone.
func (k *Keeper) dropOld(s *fsm.State) error {
	allowed := k.cfg.Shortening.ReadBack
	if self, _ := s.Node(k.plane.Node); allowed == nil && self.Witness {
		allowed = func(limit uint64) uint64 { return limit }
	}
	if allowed == nil {
		return nil
	}
	floor, own := allowed(s.Cluster().Floor.Leaf), k.cfg.Journal.Floor().Leaf
	if floor > own && k.cfg.Shortening.Needed != nil {
		floor = allowed(min(floor, k.cfg.Shortening.Needed()))
	}
	if floor <= own {
		return nil
	}
	frontier, err := k.frontierAt(s, floor)
	if err == nil {
		err = k.cfg.Journal.Raise(floor, frontier)
	}
	if err == nil {
		k.log.Info("archived events have left this node", "from", own, "to", floor)
	}
	return err
}

// skipToFloor gives up what this node has before the cluster's floor, because some of it is missing, and no node has to have it.
func (k *Keeper) skipToFloor(s *fsm.State) error {
	floor := s.Cluster().Floor
	k.log.Info("this node's lifecycle log begins at the cluster's floor; earlier events are in the archives, and what it had of them in the folder evidence", "leaf", floor.Leaf)
	return k.cfg.Journal.Skip(floor.Leaf, floor.Frontier)
}

// offer is the highest floor that this node would sign; 0: none.
func (k *Keeper) offer(s *fsm.State) uint64 {
	roster, _ := s.Roster()
	if k.cfg.Shortening.ReadBack == nil || k.cfg.Journal.Floor().Leaf > s.Cluster().Floor.Leaf || k.plane.Replica.Complete(s) != nil || !control.Enrolled(s, roster, k.plane.Node) {
		return 0
	}
	return min(k.cfg.Shortening.ReadBack(math.MaxUint64), s.Tree().Size)
}

// signReceipt takes nothing from the asker but the leaf.
func (k *Keeper) signReceipt(leaf uint64) ([]byte, error) {
	s := k.plane.State()
	if leaf <= s.Cluster().Floor.Leaf || leaf > k.offer(s) {
		return nil, fmt.Errorf("%w: it signs no receipt for the events before leaf %d now", control.ErrUnavailable, leaf)
	}
	frontier, err := k.frontierAt(s, leaf)
	if err != nil {
		return nil, err
	}
	digest := fsm.RaiseFloor{Leaf: leaf, Frontier: frontier}.Digest(s, k.plane.Node)
	return k.cfg.Identity.Sign(rand.Reader, digest[:], crypto.SHA256)
}

// RunFloor raises the cluster's floor as far as enough archives allow. Every node with an archive tries; of two at once, one is refused.
func (k *Keeper) RunFloor(ctx context.Context) error {
	for said := ""; k.cfg.Shortening.ReadBack != nil; {
		select {
		case <-time.After(raiseEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := k.raiseFloor(ctx); err == nil {
			said = ""
		} else if ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			k.log.Info("old events stay on the nodes for now", "err", err)
		}
	}
	return nil
}

func (k *Keeper) raiseFloor(ctx context.Context) error {
	s := k.plane.State()
	least, own, need := s.Cluster().Floor.Leaf+fsm.MinFloorStep, k.offer(s), s.ReceiptsNeeded()
	if own < least {
		return nil
	}
	ctx, cancel := k.plane.WithWriteTimeout(ctx, raiseTimeout)
	defer cancel()
	offers := control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) uint64 {
		leaf, _ := control.Ask[uint64](ctx, k.plane, n.ID, kindOffer, struct{}{}) // who does not answer offers nothing
		return min(leaf, own)
	})
	offers = slices.DeleteFunc(offers, func(leaf uint64) bool { return leaf < least })
	slices.Sort(offers)
	signed := min(len(offers), need-1)
	// The highest leaf that enough nodes offer; a lower one if some of them do not sign what they have offered.
	for _, leaf := range slices.Backward(slices.Compact(offers[:max(0, len(offers)-need+1)])) {
		c, err := k.gatherReceipts(ctx, s, leaf)
		if err != nil {
			return err
		}
		if signed = len(c.Receipts); signed >= need {
			result, err := k.plane.Report(ctx, c)
			if err != nil || k.plane.State().Cluster().Floor.Leaf != s.Cluster().Floor.Leaf { // by this node or another
				return err
			}
			return control.Refusal(result)
		}
	}
	return fmt.Errorf("%d nodes have them in an archive and allow their removal (archive.keep_events), and %d are required", signed, need)
}

func (k *Keeper) gatherReceipts(ctx context.Context, s *fsm.State, leaf uint64) (c fsm.RaiseFloor, err error) {
	c.Leaf = leaf
	if c.Frontier, err = k.frontierAt(s, leaf); err != nil {
		return c, err
	}
	all := control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) fsm.ArchiveReceipt {
		signature, _ := control.Ask[[]byte](ctx, k.plane, n.ID, kindReceipt, leaf) // without one the receipt does not count
		return fsm.ArchiveReceipt{Node: n.ID, Signature: signature}
	})
	c.Receipts = slices.DeleteFunc(all, func(r fsm.ArchiveReceipt) bool { return c.Check(s, r) != nil })
	return c, nil
}
