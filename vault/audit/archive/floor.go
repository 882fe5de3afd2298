package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

const (
	// receiptLife is how long a file counts as read back. If its events are still on the node then, it is read again.
	receiptLife = 24 * time.Hour
	// maxReceipts bounds what is read again each day while other nodes do not follow: 2 GiB.
	maxReceipts = 256
	// fromMark stands in the name of a folder whose log begins at a floor, before that leaf.
	fromMark = "-from-"
)

// shortening is the part of the progress that lets events leave the node.
type shortening struct {
	// First is the leaf with which the folder begins, and Floor the journal's file for it.
	First uint64 `json:"first,omitempty"`
	Floor []byte `json:"floor,omitempty"`
	// Ends are those of the archived files whose events are still on the node, ascending. They are kept only with Config.KeepEvents.
	Ends []uint64 `json:"ends,omitempty"`
}

// receipt says that the archive gave back the events from the journal's floor up to end, the last file of them at that time.
type receipt struct {
	end uint64
	at  time.Time
}

func (p progress) eventsFolder() string {
	if p.First == 0 {
		return eventsFolder(p.Epoch)
	}
	return eventsFolder(p.Epoch) + fromMark + strconv.FormatUint(p.First, 10)
}

// ReadBack is the highest leaf, at most limit, before which all events on the node are older than KeepEvents and were lately given back by the archive; 0: there is none.
func (a *Archiver) ReadBack(limit uint64) (leaf uint64) {
	floor := a.cfg.Journal.Floor().Leaf
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.receipts {
		if r.end <= floor {
			continue
		}
		if r.end > limit || time.Since(r.at) > receiptLife {
			break
		}
		leaf = r.end
	}
	return leaf
}

func (a *Archiver) setReceipts(all []receipt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.receipts = all
}

// beginAtFloor begins a new folder if the node lacks the events that come next. So no folder has a gap.
func (a *Archiver) beginAtFloor(ctx context.Context) error {
	floor := a.cfg.Journal.Floor()
	if floor.Leaf <= a.done.Leaf {
		return nil
	}
	next := a.done
	next.shortening, next.Leaf, next.Signed = shortening{First: floor.Leaf, Floor: floor.File}, floor.Leaf, 0
	if err := a.confirmFloor(ctx, next); err != nil {
		return err
	}
	a.done = next
	return nil
}

func (a *Archiver) confirmFloor(ctx context.Context, p progress) error {
	if p.First == 0 {
		return nil
	}
	return a.confirm(ctx, a.name(p.eventsFolder(), number(p.First), p.Floor, journal.FloorSuffix), p.Floor)
}

// noteEnd remembers where a file of events ends, so that the same file can be made again.
func (a *Archiver) noteEnd(end uint64) {
	if at, known := slices.BinarySearch(a.done.Ends, end); !known && a.cfg.KeepEvents > 0 {
		a.done.Ends = slices.Insert(a.done.Ends, at, end)
	}
}

// readBack has the archive give back the files whose events are old enough to leave. What it has lost or changed is written again.
func (a *Archiver) readBack(ctx context.Context) (more bool, err error) {
	floor := a.cfg.Journal.Floor().Leaf
	if a.cfg.KeepEvents == 0 || a.events.IsZero() || floor > a.done.Leaf { // until a copy is complete, the progress may be of another epoch
		return false, nil
	}
	a.noteEnd(a.done.Signed)
	a.done.Ends = slices.DeleteFunc(a.done.Ends, func(end uint64) bool { return end <= floor })
	have := slices.DeleteFunc(slices.Clone(a.receipts), func(r receipt) bool { return r.end <= floor })
	if len(have) > 0 && time.Since(have[0].at) > receiptLife {
		have = nil
	}
	defer func() { a.setReceipts(have) }()
	var head Head
	for n := 0; len(have) < maxReceipts; n++ {
		from := floor
		if len(have) > 0 {
			from = have[len(have)-1].end
		}
		next, _ := slices.BinarySearch(a.done.Ends, from+1)
		if next == len(a.done.Ends) || a.done.Ends[next] > a.done.Signed { // events without a checkpoint cannot be verified
			break
		}
		to := a.done.Ends[next]
		if to-from > longestFile { // it was copied before the setting was made, in files whose ends nobody knows
			to = from + longestFile
			a.noteEnd(to)
		}
		if old, err := a.old(to - 1); err != nil || !old {
			return false, err
		}
		if n == filesAtOnce {
			return true, nil
		}
		if n == 0 {
			if head, err = a.confirmKeys(ctx); err != nil || head.Size == 0 {
				return false, err
			}
		}
		if to, err = a.confirmEvents(ctx, from, to, head); err != nil {
			return false, err
		}
		a.noteEnd(to)
		have = append(have, receipt{to, time.Now()})
	}
	return false, nil
}

// longestFile is more events than any file has.
const longestFile = 1 << 17

// old goes by this node's clock and the event's stamp.
func (a *Archiver) old(leaf uint64) (bool, error) {
	found, err := a.cfg.Journal.Read(leaf, 1, journal.MaxRecord)
	if errors.Is(err, journal.ErrDropped) { // just now
		return false, nil
	}
	if err != nil || len(found) == 0 {
		return false, err
	}
	e, err := fsm.DecodeEvent(found[0].Data)
	if err != nil {
		return false, fmt.Errorf("leaf %d of the node's lifecycle log is damaged (conclave log verify): %w", leaf, err)
	}
	return time.Since(e.Time.Time()) >= a.cfg.KeepEvents, nil
}

// confirmKeys confirms what is needed to read the folder's events, and signs the head that they are to lead to. A head of size 0 says: not now.
func (a *Archiver) confirmKeys(ctx context.Context) (Head, error) {
	there, err := a.deposit(ctx, a.done.eventsFolder(), true)
	if err = cmp.Or(err, a.confirmFloor(ctx, a.done)); err != nil || !there {
		return Head{}, err
	}
	head, err := a.cfg.Head()
	if err != nil || head.Epoch != a.done.Epoch || head.Size < a.done.Signed || a.cfg.Journal.TreeSize() < head.Size {
		return Head{}, err
	}
	return head, nil
}

// confirmEvents makes one file of events anew, proves it, and has the archive confirm it. It may end before to.
func (a *Archiver) confirmEvents(ctx context.Context, from, to uint64, head Head) (end uint64, err error) {
	file, hashes, err := a.cfg.Journal.Excerpt(from, to)
	if err != nil {
		return 0, err
	}
	end = from + uint64(len(hashes))
	stretch, err := proof.ProveStretch(from, end, head.Size, a.cfg.Journal.Hashes())
	if err == nil {
		err = stretch.Check(hashes, head.Root)
	}
	if err != nil {
		return 0, fmt.Errorf("events from leaf %d on stay until the node's lifecycle log is whole (conclave log verify): %w", from, err)
	}
	return end, a.confirm(ctx, a.name(a.done.eventsFolder(), number(from), file, segment.Suffix), file)
}
