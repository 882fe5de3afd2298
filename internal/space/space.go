package space

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/internal/system"
)

const (
	// lowBytes and lowPart say when a disk is nearly full: below so many bytes or one part in so many, whichever is less.
	lowBytes, lowPart = 256 << 20, 20
	// reserveBytes and reservePart are the size of the reserve in the same way.
	reserveBytes, reservePart = 32 << 20, 20
	// pieces is in how many steps the reserve is given out. Not at once: who else writes to the disk would take it all.
	pieces  = 16
	block   = 4096
	period  = time.Second
	reserve = "reserve" // the file in the data directory
)

// Share is how much of the reserve a writer leaves to others, in pieces.
type Share int64

const (
	// Vital is what a node cannot go on without: raft's term and vote, the events of what is committed.
	Vital Share = 0
	// Entries of raft's log can be refused, and come again.
	Entries Share = pieces / 4
	// Bulk is what there can be much of: the usage log.
	Bulk Share = pieces / 2
	// All is for who gets nothing.
	All Share = pieces
)

// Config of a Disk.
type Config struct {
	Dir    string // the data directory; made (0700) if missing
	Logger *slog.Logger
	// Measure tells the bytes that are free, and all; nil: statfs(2).
	Measure func(dir string) (free, total uint64, err error)
}

// Disk is the disk of a data directory.
type Disk struct {
	cfg  Config
	file *os.File

	growing growing

	mu     sync.Mutex
	held   int64 // bytes of the reserve that are there
	want   int64 // all of it
	needed uint64
	growth growth
	now    Report
	warned time.Time
	mute   bool // that no reserve can be made was said
}

// Report is how a disk is.
type Report struct {
	Free  uint64 `cbor:"free"`  // bytes; without what is left of the reserve, and less what it lacks
	Total uint64 `cbor:"total"` // 0: not known
	Limit uint64 `cbor:"limit"` // below it the disk is nearly full
	Low   bool   `cbor:"low"`   // it is, or was a moment ago
	// Held and Reserve are the bytes of the reserve that are left, and all of it.
	Held    uint64 `cbor:"held"`
	Reserve uint64 `cbor:"reserve"`
	// FullIn is when the limit is reached if it goes on like this; 0: not known, or never.
	FullIn time.Duration `cbor:"full_in"`
}

// Open looks at the disk and makes the reserve if there is space for it. On a disk that is full it gives out of the reserve what a start needs.
func Open(cfg Config) (*Disk, error) {
	if cfg.Measure == nil {
		cfg.Measure = system.DiskSpace
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(cfg.Dir, reserve), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("the reserve for a full disk: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the reserve for a full disk: %w", err), f.Close())
	}
	d := &Disk{cfg: cfg, file: f, held: info.Size()}
	if inode, _ := system.InodeOf(info); inode.Allocated < d.held { // a copy, which has holes
		d.held = 0
	}
	d.look(time.Now())
	return d, nil
}

// Limit is the number of free bytes below which a disk of a size is nearly full.
func Limit(total uint64) uint64 { return min(lowBytes, total/lowPart) }

// Run watches the disk until ctx ends.
func (d *Disk) Run(ctx context.Context) error {
	if d == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	tick := time.NewTicker(period)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			d.look(now)
			d.allocate()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Report is the latest.
func (d *Disk) Report() Report {
	if d == nil {
		return Report{}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now
}

// Need says how large the latest snapshot is. The next one must fit beside it: with less space than that the disk is nearly full, too.
func (d *Disk) Need(snapshot uint64) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.needed = snapshot + snapshot/4
}

// Fits returns an error if there is no space for the next snapshot.
func (d *Disk) Fits() error {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.now.Total != 0 && d.now.Free < d.needed {
		return fmt.Errorf("no space for a snapshot: %s are free, and it takes about %s; free some, or enlarge the disk", Size(d.now.Free), Size(d.needed))
	}
	return nil
}

// Write runs write, and again after it has given a piece of the reserve out, for as long as the disk is full and there is more than the writer
// must leave. So write must leave nothing behind where it fails, or the same as before.
func (d *Disk) Write(leave Share, write func() error) error {
	for {
		err := write()
		if !Full(err) || !d.release(leave) {
			return err
		}
	}
}

// Scarce reports whether a writer must stop, because no more is left of the reserve than is for others.
func (d *Disk) Scarce(leave Share) bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now.Low && d.held <= d.piece()*int64(leave)
}

// Full reports whether a write failed for want of space, and nothing else: what a failed fsync has lost is not known.
func Full(err error) bool {
	var path *fs.PathError
	return (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) && errors.As(err, &path) && path.Op != "sync"
}

func (d *Disk) piece() int64 { return max(d.want/pieces, block) }

// release gives a piece out.
func (d *Disk) release(leave Share) bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.shrink(leave)
}

func (d *Disk) shrink(leave Share) bool {
	if d.held <= d.piece()*int64(leave) {
		return false
	}
	left := max(d.held-d.piece(), 0)
	if err := d.file.Truncate(left); err != nil {
		d.cfg.Logger.Error("the reserve cannot be given out", "err", err)
		return false
	}
	d.held = left
	return true
}

// look measures, says what has changed, and keeps a little free for small writes that ask for nothing.
func (d *Disk) look(now time.Time) {
	free, total, err := d.cfg.Measure(d.cfg.Dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		d.cfg.Logger.Warn("the free space of the data directory is not known", "err", err)
		return
	}
	d.want = int64(min(reserveBytes, total/reservePart)) / (pieces * block) * (pieces * block)
	for free < uint64(2*d.piece()) && d.shrink(Bulk) {
		free += uint64(d.piece())
	}
	lacks := uint64(max(d.want-d.held, 0))
	r := Report{Free: free - min(free, lacks), Total: total, Limit: max(Limit(total), d.needed), Held: uint64(d.held), Reserve: uint64(d.want)}
	d.growth.add(now, r.Free)
	r.FullIn = d.growth.until(r.Free, r.Limit)
	r.Low = r.Free < r.Limit || d.now.Low && r.Free < r.Limit+r.Limit/4
	if !r.Low && lacks > 0 {
		d.fill()
		r.Held = uint64(d.held)
	}
	was := d.now
	d.now = r
	d.say(now, was)
}

// fill makes the reserve whole. Its blocks are allocated and never written.
func (d *Disk) fill() {
	err := system.Allocate(d.file, d.want)
	if err == nil {
		d.held, d.mute = d.want, false
		return
	}
	if err := d.file.Truncate(d.held); err != nil { // what it got of it
		d.cfg.Logger.Error("the reserve for a full disk", "err", err)
	}
	if !d.mute {
		d.mute = true
		d.cfg.Logger.Warn("there is no reserve for a full disk: the file system gives none", "bytes", d.want, "err", err)
	}
}

const (
	// soon is how long before a disk is nearly full that is said, again each so often.
	soon, again = 7 * 24 * time.Hour, 12 * time.Hour
)

func (d *Disk) say(now time.Time, was Report) {
	r := d.now
	attrs := []any{"free", r.Free, "limit", r.Limit, "total", r.Total, "dir", d.cfg.Dir}
	switch {
	case r.Low && !was.Low:
		d.cfg.Logger.Error("the disk is nearly full: the cluster makes no new keys, versions, labels and certificates until there is space; free some, or enlarge the disk", attrs...)
	case was.Low && !r.Low:
		d.cfg.Logger.Info("the disk has space again", attrs...)
	case !r.Low && r.FullIn != 0 && r.FullIn < soon && now.Sub(d.warned) >= again:
		d.warned = now
		d.cfg.Logger.Warn("the disk will be nearly full soon; free space, or enlarge it", append(attrs, "in", r.FullIn.Round(time.Minute))...)
	}
}

// Close lets go of the reserve's file, which stays.
func (d *Disk) Close() error {
	if d == nil {
		return nil
	}
	return d.file.Close()
}

// Trouble says for people what is wrong with the disk, or will be; empty: nothing.
func (r Report) Trouble() string {
	switch {
	case r.Low:
		return fmt.Sprintf("its disk is nearly full: %s free of %s, and %s are needed", Size(r.Free), Size(r.Total), Size(r.Limit))
	case r.FullIn != 0 && r.FullIn < soon:
		return fmt.Sprintf("its disk will be nearly full in about %s at the current rate: %s free of %s",
			Span(r.FullIn), Size(r.Free), Size(r.Total))
	}
	return ""
}

// Span is a time that is left, for people.
func Span(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	}
	return fmt.Sprintf("%d minutes", d/time.Minute)
}

// Size in the unit in which it has at most four digits.
func Size(bytes uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	unit := 0
	for bytes >= 10<<10 && unit < len(units)-1 {
		bytes, unit = bytes>>10, unit+1
	}
	return fmt.Sprintf("%d %s", bytes, units[unit])
}
