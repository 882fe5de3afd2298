package record

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/control"
)

// What tending the log costs: a look at scanRecords records twice a second, so that the log of a million keys is looked through in
// about eight minutes, then rest.
const (
	scanRecords = 2000
	scanRest    = time.Hour
	// maxFetchPause is the longest pause between two tries to get what no node gave.
	maxFetchPause = time.Minute
	// damagedLeaves that wait to be looked at; more are found again by the scan.
	damagedLeaves = 64
)

// Run keeps the lifecycle log on this disk whole. What an installed snapshot skipped is fetched from other nodes; what does not
// read as it was written is replaced by what they have, and kept as evidence. Nothing is stored that does not lead to the root
// in this node's own state. A log that reads well and has other events than the state is left as it is.
func (k *Keeper) Run(ctx context.Context) error {
	pause, scan := control.LookAgain, scan{}
	for k.plane.Replica.Differs() == nil {
		err := k.mendLog(ctx, &scan)
		if err != nil && ctx.Err() == nil {
			k.log.Warn("the lifecycle log on this disk is not whole yet", "err", err)
			pause = min(2*pause, maxFetchPause)
		} else {
			pause = control.LookAgain
		}
		select {
		case leaf := <-k.damaged:
			k.healNoticed(ctx, leaf, &scan)
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// wholeLog, as a noticed leaf, has the whole log looked through.
const wholeLog = math.MaxUint64

func (k *Keeper) healNoticed(ctx context.Context, leaf uint64, at *scan) {
	if leaf == wholeLog {
		at.restart(time.Time{})
		return
	}
	if err := k.healLeaf(ctx, leaf); err != nil && ctx.Err() == nil {
		k.log.Warn("the lifecycle log on this disk is damaged and could not be healed yet", "leaf", leaf, "err", err)
		at.restart(k.plane.Now().Add(maxFetchPause)) // which finds it again
	}
}

// noticeDamage has a leaf looked at soon.
func (k *Keeper) noticeDamage(leaf uint64) {
	select {
	case k.damaged <- leaf:
	default: // the scan finds it
	}
}

// mendLog closes gaps, indexes new records, drops what may leave, and looks at some more records.
func (k *Keeper) mendLog(ctx context.Context, at *scan) error {
	if err := k.fetchMissing(ctx); err != nil {
		return err
	}
	if err := k.cfg.Journal.IndexAhead(); err != nil { // the log is whole without it, and a lookup returns the error
		k.log.Debug("the lifecycle log could not be indexed", "err", err)
	}
	return errors.Join(k.dropOld(k.plane.State()), k.lookThrough(ctx, at))
}

// scan is how far the look through the log is.
type scan struct {
	next  uint64
	after time.Time // nothing is looked at before
}

func (s *scan) restart(after time.Time) { s.next, s.after = 0, after }

// lookThrough checks the next records against the hashes beside them and against the tree. It checks the tree against the state
// at every look, because an installed snapshot can bring another history at any time.
func (k *Keeper) lookThrough(ctx context.Context, at *scan) error {
	s := k.plane.State()
	if s.Tree().Size <= k.cfg.Journal.Floor().Leaf { // a node that starts applies its log from below the floor
		return nil
	}
	return errors.Join(k.checkRecords(ctx, at, s), k.compareRoots(s))
}

func (k *Keeper) checkRecords(ctx context.Context, at *scan, s *fsm.State) error {
	if k.plane.Now().Before(at.after) {
		return nil
	}
	next, err := k.cfg.Journal.Check(at.next, scanRecords)
	var damage *journal.Damage
	switch {
	case errors.As(err, &damage):
		at.next = damage.Number
		return k.healScanned(ctx, at)
	case errors.Is(err, journal.ErrTree):
		at.next = next
		return k.healScanned(ctx, at)
	case err != nil:
		return err
	}
	if at.next = next; next < s.Tree().Size {
		return nil
	}
	at.restart(k.plane.Now().Add(scanRest))
	return nil
}

// healScanned heals the leaf that the scan has come to. One that cannot be healed does not stop the scan from finding others
// later: it begins anew after a while.
func (k *Keeper) healScanned(ctx context.Context, at *scan) error {
	leaf := at.next
	if err := k.healLeaf(ctx, leaf); err != nil {
		at.restart(k.plane.Now().Add(maxFetchPause))
		return fmt.Errorf("leaf %d: %w", leaf, err)
	}
	return nil
}

// compareRoots reports another history if the state has another root, even after the tree was rebuilt from intact records.
func (k *Keeper) compareRoots(s *fsm.State) error {
	for anew := range 2 {
		if k.cfg.Journal.TreeSize() < s.Tree().Size { // a record is missing or damaged, and must be healed first
			return nil
		}
		root, err := tlog.TreeHash(int64(s.Tree().Size), k.cfg.Journal.Hashes())
		if err != nil || root == s.Tree().Root {
			return err
		}
		if anew == 0 {
			if err := k.cfg.Journal.Rebuild(); err != nil {
				return err
			}
		}
	}
	k.plane.Replica.Differ(fmt.Errorf("the first %d have another root", s.Tree().Size))
	return nil
}

// fetchMissing closes the gaps that snapshots, or somebody who deleted files, left in the journal. Each piece is verified and durable
// before the next one is asked for, so memory does not grow with the gap, and a fetch that breaks off goes on where it was.
func (k *Keeper) fetchMissing(ctx context.Context) error {
	s := k.plane.State()
	for {
		from, to := k.cfg.Journal.Gap(s.Tree().Size)
		if from == to {
			return nil
		}
		if from < s.Cluster().Floor.Leaf {
			if err := k.skipToFloor(s); err != nil {
				return err
			}
			continue
		}
		for at := from; at < to; {
			data, err := k.fromPeers(ctx, at, to, s)
			if err != nil {
				return fmt.Errorf("events from leaf %d to %d are missing: %w", at, to, err)
			}
			if err := k.cfg.Journal.Fill(at, data); err != nil {
				return err
			}
			at += uint64(len(data))
		}
		k.log.Info("events fetched", "from", from, "to", to)
	}
}

// healLeaf replaces the segment that holds a damaged leaf. It takes the records from other nodes. Those that no other node has it takes from the
// damaged segment itself, if they prove to be right.
func (k *Keeper) healLeaf(ctx context.Context, leaf uint64) error {
	s := k.plane.State()
	first, end, there := k.cfg.Journal.Extent(leaf)
	if !there {
		return k.fetchMissing(ctx)
	}
	end = min(end, s.Tree().Size)
	var data [][]byte
	for at := first; at < end; {
		piece, err := k.fromAnybody(ctx, at, end, s)
		if err != nil && ctx.Err() == nil && at < s.Cluster().Floor.Leaf {
			if err := k.skipToFloor(s); err != nil {
				return err
			}
			return k.healLeaf(ctx, leaf)
		}
		if err != nil {
			return err
		}
		data = append(data, piece...)
		at += uint64(len(piece))
	}
	if first < end && k.holdsAll(first, data) {
		return k.healTree(leaf)
	}
	evidence, err := k.cfg.Journal.Replace(leaf, first, data)
	if err != nil {
		return err
	}
	k.log.Warn("the lifecycle log on this disk was damaged and is healed from other nodes", "leaf", leaf, "from", first, "to", first+uint64(len(data)), "evidence", evidence)
	return k.fetchMissing(ctx)
}

// holdsAll is holds for consecutive leaves.
func (k *Keeper) holdsAll(first uint64, data [][]byte) bool {
	for len(data) > 0 {
		recs, err := k.cfg.Journal.Read(first, len(data), maxRecordBytes)
		if err != nil || len(recs) == 0 {
			return false
		}
		for i, r := range recs {
			if !bytes.Equal(r.Data, data[i]) || !r.Verifies() {
				return false
			}
		}
		first, data = first+uint64(len(recs)), data[len(recs):]
	}
	return true
}

// healTree: the records are good, so if the tree over them is not it is the file of hashes that was changed.
func (k *Keeper) healTree(leaf uint64) error {
	if _, err := k.cfg.Journal.Check(leaf, 1); !errors.Is(err, journal.ErrTree) {
		return err // somebody healed it already
	}
	if err := k.cfg.Journal.Rebuild(); err != nil {
		return err
	}
	k.log.Warn("the stored tree of the lifecycle log was damaged and is made anew from the records", "leaf", leaf)
	return nil
}

// errNobody: there is no other node to ask.
var errNobody = errors.New("there is no other node that could have them")

// fromPeers gets leaves from at on, before to, from another node, and verifies them against the root of s.
func (k *Keeper) fromPeers(ctx context.Context, at, to uint64, s *fsm.State) ([][]byte, error) {
	failed := errNobody
	for _, n := range s.Nodes() {
		if n.ID == k.plane.Node {
			continue
		}
		piece, err := k.fromNode(ctx, n.ID, at, to, s)
		if err == nil {
			return piece, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		failed = fmt.Errorf("node %s: %w", n.ID, err)
	}
	return nil, failed
}

func (k *Keeper) fromAnybody(ctx context.Context, at, to uint64, s *fsm.State) ([][]byte, error) {
	piece, err := k.fromPeers(ctx, at, to, s)
	if err == nil || ctx.Err() != nil {
		return piece, err
	}
	own, ownErr := k.fromNode(ctx, k.plane.Node, at, to, s)
	if ownErr != nil {
		return nil, errors.Join(err, ownErr)
	}
	return own, nil
}

func (k *Keeper) fromNode(ctx context.Context, n fsm.NodeID, at, to uint64, s *fsm.State) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	tree := s.Tree()
	p, err := control.Ask[piece](ctx, k.plane, n, kindStretch, stretchQuery{From: at, To: to, Size: tree.Size})
	if err != nil {
		return nil, err
	}
	hashes := make([]tlog.Hash, len(p.Data))
	for i, d := range p.Data {
		hashes[i] = tlog.RecordHash(d)
	}
	switch {
	case len(p.Data) == 0, p.Proof.From != at, p.Proof.Size != tree.Size, uint64(len(p.Data)) > to-at:
		return nil, errors.New("its response does not match the request")
	case p.Proof.Check(hashes, tree.Root) != nil:
		return nil, errors.New("its records do not lead to the tree root in this node's state")
	}
	return p.Data, nil
}

// fetchTimeout bounds one question for records: a few megabytes over a slow line.
const fetchTimeout = 30 * time.Second

// stretchQuery asks for leaves from From on, before To, with what proves them in the tree of Size leaves.
type stretchQuery struct {
	From uint64 `cbor:"from"`
	To   uint64 `cbor:"to"`
	Size uint64 `cbor:"size"`
}

// piece is some leaves and their proof.
type piece struct {
	Data  [][]byte      `cbor:"data"`
	Proof proof.Stretch `cbor:"proof"`
}

// localStretch answers with the good records from From on, up to the first that is not.
func (k *Keeper) localStretch(q stretchQuery) (piece, error) {
	if q.From >= q.To || q.To > q.Size {
		return piece{}, fmt.Errorf("%w: leaves %d to %d of %d", control.ErrInvalid, q.From, q.To, q.Size)
	}
	if have := k.cfg.Journal.TreeSize(); have < q.Size {
		return piece{}, fmt.Errorf("%w: its own log has %d leaves of %d", control.ErrUnavailable, have, q.Size)
	}
	recs, err := k.cfg.Journal.Read(q.From, int(min(q.To-q.From, defaultRecords)), maxRecordBytes)
	if d := (*journal.Damage)(nil); errors.As(err, &d) {
		return piece{}, fmt.Errorf("%w: its own log is damaged at leaf %d", control.ErrUnavailable, d.Number)
	}
	if err != nil {
		return piece{}, overtaken(err)
	}
	var p piece
	for _, r := range recs {
		if !r.Verifies() || r.Leaf >= q.To {
			break
		}
		p.Data = append(p.Data, r.Data)
	}
	p.Proof, err = proof.ProveStretch(q.From, q.From+uint64(len(p.Data)), q.Size, k.cfg.Journal.Hashes())
	return p, err
}
