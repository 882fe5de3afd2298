package usage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Errors of a log.
var (
	// ErrFull: the log has reached its size, and what must be recorded before it is answered cannot be.
	ErrFull = errors.New("this node's usage log is full")
	// ErrClosed: the log is closed, or has failed.
	ErrClosed = errors.New("the usage log is closed")
)

// FlushEvery is how long a buffered record may be in memory alone: what a kill -9 or a power cut takes with it.
const FlushEvery = 500 * time.Millisecond

const (
	magic = "conclave usage 2\n"
	// bufferBytes is what gathers while the disk is busy; there are two such buffers. Some five thousand records.
	bufferBytes = 1 << 20
	// defaultSegmentBytes is where a new segment begins: small enough to be read through for one page, large enough to keep their number low.
	defaultSegmentBytes = 8 << 20
	// DefaultMaxBytes holds some twenty-five million records.
	DefaultMaxBytes = 8 << 30
	// MinMaxBytes leaves room for a few segments and for what full logs still take.
	MinMaxBytes = 64 << 20
	// margin is kept free below the size: the buffers may still be written, and records of what stayed out.
	margin = 4 * bufferBytes
	// durableShare of the size is for durable uses alone: nobody with an ordinary key can fill the log so far that the most important keys are refused.
	durableShare = 8
	// alarmEvery bounds how often a full log is called so, and its gaps are recorded.
	alarmEvery = time.Minute
)

// Magic is the start of a segment, for callers that check its format before they open the log.
const Magic = magic

// Config of a Log.
type Config struct {
	Dir        string       // made (0700) if missing
	Key        *datakey.Key // that records are sealed under
	Node, Boot string       // whose log this is, and its process
	// MaxBytes is the size of all segments together; 0: DefaultMaxBytes; else at least MinMaxBytes.
	MaxBytes int64
	// Now is the wall clock; the records' time.
	Now    func() time.Time
	Logger *slog.Logger
	// SegmentBytes is where a new segment begins; 0: 8 MiB.
	SegmentBytes int64
	// Disk gives of its reserve when it is full, and says when uses must stay out of the log because others need the rest; nil: there is none.
	Disk *space.Disk
	// Sync makes a file durable; nil: (*os.File).Sync. Tests set it, and the summary is then not synced.
	Sync func(*os.File) error
}

func (c Config) validate() error {
	switch {
	case c.Dir == "" || c.Key == nil || c.Node == "" || c.Boot == "" || c.Now == nil || c.Logger == nil:
		return errors.New("usage: Config is incomplete")
	case c.MaxBytes < MinMaxBytes || c.SegmentBytes < 0:
		return fmt.Errorf("usage: a log of %d bytes; at least %d, or 0 for the default", c.MaxBytes, int64(MinMaxBytes))
	}
	return nil
}

// batch is what is written and made durable in one piece.
type batch struct {
	buf   []byte // entries, each with a u16 length before it
	first uint64 // number of the first record in it
	link  bool   // it begins a segment: its first record, which is not in buf, is the link
	taken chan struct{}
	done  chan struct{} // closed when it is durable
}

func newBatch(buf []byte, first uint64) *batch {
	return &batch{buf: buf[:0], first: first, taken: make(chan struct{}), done: make(chan struct{})}
}

// Log is a node's usage log.
type Log struct {
	cfg  Config
	kick chan struct{} // the disk is wanted now

	index     *index
	inherited *inheritance

	mu      sync.Mutex
	pending *batch
	writing <-chan struct{} // closes when the batch that is being written is durable
	next    uint64          // number of the next record
	durable uint64          // records below it are on the disk
	full    bool            // buffered uses stay out
	spent   bool            // durable ones, too
	scarce  bool            // and it is the disk that is
	filling bool            // it is nearly full
	missing uint64          // records that stayed out and are not recorded
	ending  bool            // the last record is in the buffer
	stopped chan struct{}
	failed  error // why stopped is closed

	before map[operation]latestUses // of earlier processes
	whole  bool                     // the process before ended in good order

	refusals [Connections + 1]*refusals
	room     room
	readers  *readers
	shares   shares      // under mu
	counts   atomic.Bool // see AllowCounts

	// Under mu; see Head.
	durableHash segment.Hash
	quiet       uint64

	// Only Run touches these after Open.
	file    *segment.File
	active  *os.File
	content []byte       // of the active file, see keepActive
	head    segment.Hash // of the last record written
	total   int64        // bytes of all segments
	spare   []byte
	out     []byte
	sealer  sealer
	alarmed time.Time
	mark    *os.File
	marked  time.Time // what it says
	since   time.Time // what it must say when all that was recorded is on the disk
}

// Now is the time that records are stamped with.
func (l *Log) Now() time.Time { return l.cfg.Now() }

// Append records a use in the buffer and gives the entry its number. Where there is no room it waits, and says so: what was decided
// before is old by then. Into a full log it does not go; that is counted. It gets no number either if it goes into a summary.
func (l *Log) Append(ctx context.Context, e *Entry) (waited bool, err error) {
	for {
		b, err := l.append(e, false)
		if b == nil || err != nil {
			return waited, err
		}
		waited = true
		if err := l.await(ctx, b.taken); err != nil {
			return true, err
		}
	}
}

// Settle returns when the record of a use is on the disk, and recorded it first unless that was done. All who wait at a time share one fsync.
func (l *Log) Settle(ctx context.Context, e *Entry) error {
	for e.Sequence == 0 {
		b, err := l.append(e, true)
		if err != nil {
			return err
		}
		if b == nil {
			break
		}
		if err := l.await(ctx, b.taken); err != nil {
			return err
		}
	}
	done := l.doneOf(e.Sequence)
	if done == nil {
		return nil
	}
	l.wake()
	return l.await(ctx, done)
}

// await waits for a batch, but not for a log that has ended.
func (l *Log) await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-l.stopped:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-c: // it came to this before the end
		return nil
	default:
		return l.end()
	}
}

func (l *Log) end() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

// append adds an entry to the pending batch. A batch that is returned has no room for it.
func (l *Log) append(e *Entry, durable bool) (*batch, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.failed != nil:
		return nil, l.failed
	case l.ending:
		return nil, ErrClosed
	case l.spent && durable && l.scarce:
		return nil, fmt.Errorf("%w: there is no space left on the disk of %s; free some, or enlarge the disk", ErrFull, l.cfg.Dir)
	case l.spent && durable:
		return nil, fmt.Errorf("%w: it has reached its limit of %d MiB; move the oldest files in %s to an archive, or raise usage_log.max_mib", ErrFull, l.cfg.MaxBytes>>20, l.cfg.Dir)
	case l.full && !durable:
		l.missing += e.Uses() + e.Missing // a count of refusals or of repeated reads stands for them all
		l.index.note(e, e.Uses()+e.Missing)
		return nil, nil
	}
	share, single := l.shareOf(e), durable || e.Single
	switch exceeded := share != nil && share.exceeded(l.shares.room, single); {
	case exceeded && single:
		return nil, l.errShare()
	case exceeded:
		share.summarise(e)
		return nil, nil
	case len(l.pending.buf) > bufferBytes-maxEntry:
		l.wake()
		return l.pending, nil
	}
	e.Sequence = l.next
	quiet, before := l.quiet, len(l.pending.buf)
	l.add(func(b []byte) []byte { return appendUse(b, e) })
	if share != nil {
		share.take(int64(len(l.pending.buf)-before+segment.Overhead+datakey.Overhead), single)
	}
	if e.quiet {
		l.quiet = quiet
	}
	if len(l.pending.buf) > bufferBytes/2 {
		l.wake()
	}
	return nil, nil
}

// maxEntry is more than any entry has, with the length before it.
const maxEntry = 6 << 10

// add puts an entry into the pending batch, whatever its size; the lock is held.
func (l *Log) add(encode func([]byte) []byte) {
	b := l.pending
	at := len(b.buf)
	b.buf = encode(append(b.buf, 0, 0))
	binary.BigEndian.PutUint16(b.buf[at:], uint16(len(b.buf)-at-2))
	l.next++
	l.quiet = l.next
}

func (l *Log) wake() { signal(l.kick) }

// doneOf is what closes when a record is durable; nil if it is.
func (l *Log) doneOf(sequence uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case sequence < l.durable:
		return nil
	case sequence >= l.pending.first:
		return l.pending.done
	default:
		return l.writing
	}
}
