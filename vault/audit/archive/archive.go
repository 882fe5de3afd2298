package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// Head is the end of the lifecycle log, signed by the node.
type Head struct {
	proof.Checkpoint `json:"-"`
	Epoch            uint32   `json:"-"`
	Floor            uint64   `json:"-"` // of the state that was signed
	Note             string   `json:"checkpoint"`
	Certificates     [][]byte `json:"certificates"`

	sealed []byte // its file
}

// Config of an Archiver; every field is needed.
type Config struct {
	Node  string
	Store Store
	// Every is how old a record gets before it is copied. A full file of the usage log is copied at once.
	Every time.Duration
	// Keep is how long a file of the usage log stays on the node. It leaves earlier if the log has half of its size, or if Scarce says that the disk needs the space.
	Keep   time.Duration
	Scarce func() bool
	// KeepEvents is how long an event stays on the node; 0: for ever. See ReadBack.
	KeepEvents time.Duration
	// Timeout bounds one call of the store.
	Timeout time.Duration
	// Progress is the path of the progress file.
	Progress string
	// Key is the node's log key. Deposit is the path of the file that has it sealed to the custodians; it is missing until the cluster has a master.
	Key     *datakey.Key
	Deposit string
	Usage   *usage.Log
	Journal *journal.Journal
	// Head signs a checkpoint. One of size 0 says that the node has no state yet.
	Head func() (Head, error)
	// Sent: see feed.Feeds.Sent. A file waits for receivers only while it need not leave early.
	Sent   func() (below uint64, slowest string)
	Logger *slog.Logger
}

const (
	// lookEvery is how often the logs are looked at, and a store that failed is called again.
	lookEvery = 10 * time.Second
	// filesAtOnce bounds each step of a round, so that a long backlog of one log does not hold up the other.
	filesAtOnce = 16
	// grace is how late a copy may be before that is trouble.
	grace = 15 * time.Minute
)

// progress is what the archive has confirmed.
type progress struct {
	Folder string `json:"folder"`
	// Witness is the latest small file. An archive that lacks it is not the one that has the rest.
	Witness string `json:"witness"`
	// Uses has the size of each confirmed file that is still on the node, by stamp.
	Uses map[string]int64 `json:"uses"`
	// Deposits has the name of the latest sealed log key, by folder.
	Deposits map[string]string `json:"deposits"`
	// The archive has the events of Epoch below Leaf, and a checkpoint of the size Signed.
	Epoch  uint32 `json:"epoch"`
	Leaf   uint64 `json:"leaf"`
	Signed uint64 `json:"signed"`
	shortening
}

// stamp tells a file from a later one of the same name, in a log that began anew.
func stamp(c usage.Closed) string {
	return fmt.Sprintf("%s@%d", filepath.Base(c.Path), c.Last.UnixNano())
}

// Archiver keeps a node's archive.
type Archiver struct {
	cfg Config

	// Only Run touches these.
	done    progress
	saved   []byte    // what the progress file has
	cut     time.Time // when the logs' ends were last taken
	keyAt   time.Time // the cut after which the sealed log key was last seen beside the usage log
	head    *Head     // that is being copied. It stays until that is done, so that a second try writes the same files
	headAt  time.Time
	events  time.Time // the archive has all events from before
	present bool      // this round has found the witness
	absent  bool      // this round has looked for it in vain

	mu       sync.Mutex
	complete time.Time
	began    time.Time
	err      error
	receipts []receipt // only Run writes them
}

// New reads the progress file, and starts nothing. Without one that can be read, all that the node has is copied.
func New(cfg Config) *Archiver {
	a := &Archiver{cfg: cfg, began: time.Now()}
	b, err := readFile(cfg.Progress)
	if err != nil || json.Unmarshal(b, &a.done) != nil || a.done.Folder != a.folder() || a.done.Uses == nil || a.done.Deposits == nil {
		a.forget()
	} else {
		a.saved = b
	}
	return a
}

// folder is the node's own in the archive. A node that joins anew under its old name has another log key, and so another folder.
func (a *Archiver) folder() string {
	return fmt.Sprintf("%s-%08x", a.cfg.Node, a.cfg.Key.Tag("conclave archive folder")>>32)
}

func (a *Archiver) forget() {
	a.done = progress{Folder: a.folder(), Uses: map[string]int64{}, Deposits: map[string]string{}}
	a.saved, a.head, a.cut, a.events = nil, nil, time.Time{}, time.Time{}
	a.setReceipts(nil)
}

// Status says up to when the archive has all of both logs (zero: not known yet), and what is wrong (nil: nothing).
func (a *Archiver) Status() (complete time.Time, trouble error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if late := time.Since(cmp.Or(a.complete, a.began)); a.err == nil && late > a.cfg.Every+grace {
		return a.complete, fmt.Errorf("it has not caught up for %s", late.Round(time.Minute))
	}
	return a.complete, a.err
}

// Run archives until ctx ends. It has no other end: the node serves whatever the archive does.
func (a *Archiver) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if more, err := a.Round(ctx); more && err == nil {
			continue
		}
		select {
		case <-time.After(min(lookEvery, a.cfg.Every)):
		case <-ctx.Done():
		}
	}
	return nil
}

// Round does a bounded piece of what is due, and says whether there is more. It must not be called beside Run.
func (a *Archiver) Round(ctx context.Context) (more bool, err error) {
	if _, err := os.Stat(a.cfg.Progress); a.saved != nil && errors.Is(err, os.ErrNotExist) { // the operator's word that the archive is a new one
		a.forget()
	}
	a.present, a.absent = false, false
	if now := time.Now(); now.Sub(a.cut) >= a.cfg.Every {
		if err := a.cfg.Usage.Rotate(ctx); err != nil {
			return false, err
		}
		a.cut = now
	}
	moreUses, usesErr := a.copyUses(ctx)
	moreDrops, dropErr := a.dropUses(ctx) // also if nothing could be copied: an archive that is full still has the older files
	moreEvents, eventsErr := a.copyEvents(ctx)
	if !moreEvents && eventsErr == nil {
		moreEvents, eventsErr = a.readBack(ctx)
	}
	if a.absent { // what the node has may be the only copy again
		a.setReceipts(nil)
	}
	if err = cmp.Or(usesErr, eventsErr, dropErr, a.save()); ctx.Err() != nil {
		return false, ctx.Err()
	}
	a.mu.Lock()
	was := a.err
	if a.err = err; usesErr == nil && !moreUses && !a.events.IsZero() {
		a.complete = a.events
	}
	a.mu.Unlock()
	switch {
	case err != nil && (was == nil || was.Error() != err.Error()):
		attrs := []any{"err", err}
		if p, ok := errors.AsType[*programError](err); ok {
			attrs = append(attrs, "stderr", p.said)
		}
		a.cfg.Logger.Warn("the archive falls behind; the logs stay on the node", attrs...)
	case err == nil && was != nil:
		a.cfg.Logger.Info("the archive works again")
	}
	return moreUses || moreDrops || moreEvents, err
}

// save writes the progress file. If it cannot, as on a full disk, the work goes on: an old file costs repeats and loses nothing.
func (a *Archiver) save() error {
	b, err := json.Marshal(a.done)
	if err != nil || bytes.Equal(b, a.saved) {
		return err
	}
	if err := wholefile.Replace(a.cfg.Progress, b); err != nil {
		return fmt.Errorf("saving its progress: %w", err)
	}
	a.saved = b
	return nil
}

func (a *Archiver) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, a.cfg.Timeout, fmt.Errorf("no answer within %s", a.cfg.Timeout))
}

func (a *Archiver) get(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := a.limited(ctx)
	defer cancel()
	return a.cfg.Store.Get(ctx, name)
}

// confirm returns when the archive has given the bytes back. It reads first: a store that lets nothing be overwritten would refuse a second write.
func (a *Archiver) confirm(ctx context.Context, name string, content []byte) error {
	if err := a.findWitness(ctx); err != nil {
		return err
	}
	if there, err := a.get(ctx, name); err == nil && bytes.Equal(there, content) {
		return nil
	}
	putting, cancel := a.limited(ctx)
	defer cancel()
	if err := a.cfg.Store.Put(putting, name, content); err != nil {
		return fmt.Errorf("writing %s: %w", name, err)
	}
	there, err := a.get(ctx, name)
	if err != nil {
		return fmt.Errorf("%s was written, but cannot be read back: %w", name, err)
	}
	if !bytes.Equal(there, content) {
		return fmt.Errorf("%s was written, but other bytes came back (%d for %d)", name, len(there), len(content))
	}
	return nil
}

// findWitness keeps files from going into an empty mount point or a wrong bucket, where nobody would look for them.
func (a *Archiver) findWitness(ctx context.Context) error {
	if a.present || a.done.Witness == "" {
		return nil
	}
	b, err := a.get(ctx, a.done.Witness)
	if err == nil && !fits(a.done.Witness, b) {
		err = errors.New("other bytes came back")
	}
	if err != nil {
		a.absent = true
		return fmt.Errorf("it does not return a file that it had: %w; mount the archive, or restore the file; only if it is "+
			"a new archive, remove %s from the data directory", err, filepath.Base(a.cfg.Progress))
	}
	a.present = true
	return nil
}

// deposit puts the sealed log key into a folder, unless it is known to be there and need not be seen again. there is false if the node has none yet.
func (a *Archiver) deposit(ctx context.Context, folder string, again bool) (there bool, err error) {
	b, err := readFile(a.cfg.Deposit)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	name := a.name(folder, "log-key", b, depositSuffix)
	if a.done.Deposits[folder] == name && !again {
		return true, nil
	}
	if err := a.confirm(ctx, name, b); err != nil {
		return false, err
	}
	if a.done.Deposits[folder] != name {
		a.done.Deposits[folder], a.done.Witness = name, name
	}
	return true, nil
}

func (a *Archiver) name(folder, stem string, content []byte, suffix string) string {
	return path.Join(a.done.Folder, folder, stem+"."+sum(content)+suffix)
}

// confirmUses reads a file of the usage log anew, and has the archive confirm it. One that is damaged goes as it is: it is evidence.
func (a *Archiver) confirmUses(ctx context.Context, c usage.Closed) error {
	first, err := segment.FirstOf(c.Path)
	if err != nil {
		return err
	}
	b, err := readFile(c.Path)
	if err != nil {
		return err
	}
	return a.confirm(ctx, a.name(usageFolder, number(first), b, segment.Suffix), b)
}

func (a *Archiver) copyUses(ctx context.Context) (more bool, err error) {
	if _, err := a.deposit(ctx, usageFolder, !a.keyAt.Equal(a.cut)); err != nil {
		return false, err
	}
	a.keyAt = a.cut
	files, err := a.cfg.Usage.Closed()
	if err != nil {
		return false, err
	}
	var due []usage.Closed
	known := map[string]int64{}
	for _, c := range files {
		if size, ok := a.done.Uses[stamp(c)]; ok && size == c.Size {
			known[stamp(c)] = size
		} else {
			due = append(due, c)
		}
	}
	a.done.Uses = known
	for _, c := range due[:min(len(due), filesAtOnce)] {
		if err := a.confirmUses(ctx, c); err != nil {
			return false, err
		}
		known[stamp(c)] = c.Size
	}
	return len(due) > filesAtOnce, nil
}

// dropUses removes the oldest files of the usage log from the node.
func (a *Archiver) dropUses(ctx context.Context) (more bool, err error) {
	files, err := a.cfg.Usage.Closed()
	if err != nil {
		return false, err
	}
	var total int64
	for _, c := range files {
		total += c.Size
	}
	for i, c := range files {
		half := total > a.cfg.Usage.MaxBytes()/2 // the other half is for the time that an archive is down
		crowded, age := half || a.cfg.Scarce(), time.Since(c.Last)
		if _, copied := a.done.Uses[stamp(c)]; !copied || !crowded && age < a.cfg.Keep {
			break
		}
		if i == filesAtOnce {
			return true, nil
		}
		below, slowest := a.cfg.Sent()
		if pressing := half || crowded && age > time.Minute; c.End > below && !pressing { // a feed that works is some seconds behind
			if age > a.cfg.Keep+grace {
				return false, fmt.Errorf("old files of the usage log stay on the node until the receiver %s has them", slowest)
			}
			break
		}
		if i == 0 {
			if there, err := a.deposit(ctx, usageFolder, true); !there {
				if err == nil && crowded {
					err = errors.New("old files of the usage log stay on the node until its log key is sealed to the custodians; that needs a master")
				}
				return false, err
			}
		}
		if err := a.confirmUses(ctx, c); err != nil {
			return false, err
		}
		if err := a.cfg.Usage.Drop(ctx, c); err != nil {
			return false, err
		}
		if total -= c.Size; c.End > below {
			a.cfg.Logger.Warn("a file of the usage log made room before a receiver had it; its records are in the archive", "receiver", slowest, "file", filepath.Base(c.Path))
		}
	}
	return false, nil
}

// copyEvents copies the lifecycle log up to a checkpoint, and then the checkpoint.
func (a *Archiver) copyEvents(ctx context.Context) (more bool, err error) {
	if a.head == nil {
		if a.events.Equal(a.cut) {
			return false, nil
		}
		head, err := a.cfg.Head()
		if err != nil {
			return false, fmt.Errorf("signing a checkpoint: %w", err)
		}
		if head.Epoch > a.done.Epoch { // it gives the numbers of lost events again
			a.done.Epoch, a.done.Leaf, a.done.Signed, a.done.shortening = head.Epoch, 0, 0, shortening{}
		}
		if head.Size == 0 || head.Epoch < a.done.Epoch || head.Size < a.done.Leaf || a.cfg.Journal.TreeSize() < head.Size {
			return false, nil // the node still applies its log, or fetches it. If that lasts, Status says so
		}
		a.head, a.headAt = &head, a.cut
	}
	if a.head.Floor < a.cfg.Journal.Floor().Leaf { // a folder's checkpoint must cover the event that allows its beginning
		a.head = nil
		return false, nil
	}
	if err := a.beginAtFloor(ctx); err != nil {
		return false, err
	}
	folder := a.done.eventsFolder()
	if _, err := a.deposit(ctx, folder, true); err != nil {
		return false, err
	}
	for n := 0; a.done.Leaf < a.head.Size; n++ {
		if n == filesAtOnce {
			return true, nil
		}
		file, end, err := a.excerpt()
		if err != nil {
			a.head = nil
			return false, fmt.Errorf("events from leaf %d on wait until the node's lifecycle log is whole (conclave log verify): %w", a.done.Leaf, err)
		}
		if err := a.confirm(ctx, a.name(folder, number(a.done.Leaf), file, segment.Suffix), file); err != nil {
			return false, err
		}
		a.done.Leaf = end
		a.noteEnd(end)
	}
	if a.done.Signed != a.head.Size {
		if err := a.confirmHead(ctx, folder); err != nil {
			return false, err
		}
	}
	a.head, a.events = nil, a.headAt
	return false, nil
}

// excerpt makes the next file of events, and proves that they are in the tree of the checkpoint.
func (a *Archiver) excerpt() (file []byte, end uint64, err error) {
	file, hashes, err := a.cfg.Journal.Excerpt(a.done.Leaf, a.head.Size)
	if err != nil {
		return nil, 0, err
	}
	end = a.done.Leaf + uint64(len(hashes))
	stretch, err := proof.ProveStretch(a.done.Leaf, end, a.head.Size, a.cfg.Journal.Hashes())
	if err != nil {
		return nil, 0, err
	}
	return file, end, stretch.Check(hashes, a.head.Root)
}

// confirmHead writes the checkpoint. It is sealed, because a root can confirm a guess of an event.
func (a *Archiver) confirmHead(ctx context.Context, folder string) error {
	if a.head.sealed == nil {
		text, err := json.Marshal(a.head)
		if err != nil {
			return err
		}
		a.head.sealed = a.cfg.Key.Seal(nil, text, headPlace(a.head.Size))
	}
	name := a.name(folder, number(a.head.Size), a.head.sealed, headSuffix)
	if err := a.confirm(ctx, name, a.head.sealed); err != nil {
		return err
	}
	a.done.Signed, a.done.Witness = a.head.Size, name
	return nil
}
