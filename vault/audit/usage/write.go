package usage

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Run writes until ctx ends, and once more then. An error is one of the disk, and final.
func (l *Log) Run(ctx context.Context) error {
	indexing, stop := context.WithCancel(ctx)
	var indexer sync.WaitGroup
	indexer.Go(func() { l.index.run(indexing) })
	defer func() {
		stop()
		indexer.Wait()
		l.index.finish(context.WithoutCancel(ctx))
		l.inherited.close()
	}()
	tick := time.NewTicker(FlushEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		var err error
		select {
		case <-l.kick:
			err = l.flush()
		case done := <-l.room.rotate:
			err = l.rotate(done)
		case <-tick.C:
			l.countRefusals(countEvery)
			l.countReads(countEvery)
			l.recordSummaries()
			if err = l.lookAtSize(); err == nil {
				err = l.flush()
			}
			l.forecast(l.cfg.Now())
		case <-ctx.Done():
		}
		if err != nil {
			return l.close(err)
		}
	}
	l.countRefusals(0)
	l.countReads(0)
	l.finish(l.cfg.Now())
	err := l.flush()
	if l.since = (time.Time{}); err == nil { // all was counted
		err = l.settleMark()
	}
	if err != nil {
		return l.close(err)
	}
	_ = l.close(nil)
	return ctx.Err()
}

// close refuses everything from here on. Linux reports a lost write once, so the first error is the last word.
func (l *Log) close(err error) error {
	why := ErrClosed
	if err != nil {
		why = fmt.Errorf("%w: %w", ErrClosed, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil {
		l.failed = why
		close(l.stopped)
	}
	if l.active != nil {
		err = errors.Join(err, l.active.Close())
		l.active = nil
	}
	if l.mark != nil {
		err = errors.Join(err, l.mark.Close())
		l.mark = nil
	}
	return err
}

// take swaps the buffers; nil if there is nothing to write. Whether the batch after this one begins a segment is known now, and its link
// takes the next number.
func (l *Log) take() *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.pending
	if len(b.buf) == 0 && !l.room.cutting {
		return nil
	}
	if len(b.buf) == 0 && !b.link {
		b.link = true
		l.next++
	}
	l.room.cutting = l.room.cutting && !b.link
	spare := l.spare
	l.spare = nil
	l.pending, l.writing = newBatch(spare, l.next), b.done
	size := int64(0)
	if !b.link {
		size = l.file.Size
	}
	if l.room.cutting || size+int64(len(b.buf))+int64(l.next-b.first)*int64(segment.Overhead+datakey.Overhead) >= l.cfg.SegmentBytes {
		l.pending.link = true
		l.next++
	}
	close(b.taken)
	return b
}

// flush writes what is pending, and makes it durable.
func (l *Log) flush() error {
	if err := l.keepActive(); err != nil {
		return err
	}
	b := l.take()
	if b == nil {
		return l.settleMark()
	}
	if b.link {
		if err := l.beginSegment(b.first); err != nil {
			return err
		}
	}
	sizes := l.frame(b)
	err := l.cfg.Disk.Write(space.Vital, func() error { // of the last of it only what is in memory already, see judgeSize
		_, err := l.active.WriteAt(l.out, l.file.Size)
		return err
	})
	if err != nil {
		return err
	}
	if err := l.cfg.Sync(l.active); err != nil {
		return err
	}
	l.total += int64(len(l.out))
	l.room.written += int64(len(l.out))
	l.content = append(l.content, l.out...)
	if err := l.judgeSize(); err != nil {
		return err
	}
	l.mu.Lock()
	for _, n := range sizes {
		l.file.Add(n)
	}
	l.durable, l.durableHash = b.first+uint64(len(sizes)), l.head
	l.spare = b.buf
	l.mu.Unlock()
	l.index.written(b, l.head) // first, or a lookup that waits for the batch would read it from the disk
	close(b.done)
	return l.settleMark()
}

// keepActive writes the newest file again if somebody has moved, removed or cut it, as jobs that rotate logs do. Else later records would go where nobody finds them.
func (l *Log) keepActive() error {
	if l.active == nil {
		return nil
	}
	open, err := l.active.Stat()
	if err != nil {
		return err
	}
	if there, err := os.Stat(l.file.Path); err == nil && os.SameFile(open, there) && there.Size() >= l.file.Size {
		return nil
	}
	l.cfg.Logger.Warn("the newest file of the usage log was taken away or cut, and is written again; archive only the older ones", "file", l.file.Path)
	err = l.cfg.Disk.Write(space.Vital, func() error {
		return errors.Join(os.MkdirAll(l.cfg.Dir, 0o700), os.WriteFile(l.file.Path, l.content, 0o600))
	})
	if err = errors.Join(err, l.active.Close(), l.mark.Close()); err != nil {
		return err
	}
	if l.active, err = os.OpenFile(l.file.Path, os.O_RDWR, 0o600); err != nil {
		return err
	}
	return errors.Join(l.cfg.Sync(l.active), l.openMark())
}

// frame seals and chains the entries of a batch into out and returns what each takes on the disk.
func (l *Log) frame(b *batch) (sizes []int64) {
	l.out = l.out[:0]
	number := b.first
	put := func(entry []byte) {
		data := l.sealer.seal(l.cfg.Key, number, entry)
		l.head = chain(l.head, number, data)
		l.out = segment.Append(l.out, segment.Record{Number: number, Data: data, Hash: l.head})
		sizes = append(sizes, int64(segment.Overhead+len(data)))
		number++
	}
	if b.link {
		put(appendSegment(nil, l.cfg.Now(), l.cfg.Boot, l.head))
	}
	for rest := b.buf; len(rest) > 0; {
		n := 2 + int(binary.BigEndian.Uint16(rest))
		put(rest[2:n])
		rest = rest[n:]
	}
	return sizes
}

// chain is the hash beside a record: over the one before, the number, and the data.
func chain(previous segment.Hash, number uint64, data []byte) segment.Hash {
	var room [512]byte // most records fit
	b := append(room[:0], "conclave usage record\x00"...)
	b = append(b, previous[:]...)
	b = binary.BigEndian.AppendUint64(b, number)
	return sha256.Sum256(append(b, data...))
}

// beginSegment opens the next file. The one before is durable: every batch is.
func (l *Log) beginSegment(first uint64) error {
	if l.active != nil {
		if err := l.active.Close(); err != nil {
			return err
		}
		l.active = nil
	}
	var f *segment.File
	err := l.cfg.Disk.Write(space.Vital, func() (err error) {
		f, err = segment.Create(l.cfg.Dir, magic, first)
		return err
	})
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.file = f
	l.total += f.Size
	l.mu.Unlock()
	l.content = append(l.content[:0], segment.Header(magic, first)...)
	l.active, err = os.OpenFile(f.Path, os.O_RDWR, 0o600)
	return err
}

// judgeSize decides whether the log is full. The mark says so before the first use stays out.
func (l *Log) judgeSize() error {
	scarce := l.cfg.Disk.Scarce(space.Bulk)
	spent := scarce || l.total > l.cfg.MaxBytes-margin
	full := spent || l.total > l.fullAt()
	if full && l.since.IsZero() {
		l.since = l.cfg.Now().Add(-FlushEvery) // what was recorded since may be in memory yet
		if l.marked.IsZero() {
			if err := l.setMark(l.since); err != nil {
				return err
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.scarce, l.spent, l.full = scarce, spent, full
	l.judgeRoom()
	return nil
}

// lookAtSize says that the log is full or will be, and sees whether somebody has made room.
func (l *Log) lookAtSize() error {
	if err := l.judgeSize(); err != nil {
		return err
	}
	most := l.cfg.MaxBytes / 5 * 4
	if !l.room.dropped.Swap(false) && l.total < most && l.since.IsZero() {
		l.mu.Lock()
		l.filling = false
		l.mu.Unlock()
		return nil
	}
	total, err := sizeOf(l.cfg.Dir)
	if err != nil {
		return err
	}
	l.total = total
	if err := l.judgeSize(); err != nil {
		return err
	}
	l.mu.Lock()
	l.filling = total >= most
	full, spent, scarce, missing := l.full, l.spent, l.scarce, l.missing
	l.mu.Unlock()
	now := l.cfg.Now()
	due := now.Sub(l.alarmed) >= alarmEvery
	if !l.since.IsZero() && (due || !full) {
		l.recordGap(now)
		if l.since = now; !full {
			l.since = time.Time{}
		}
	}
	if due && (scarce || total >= l.cfg.MaxBytes/5*4) {
		l.alarmed = now
		l.alarm(full, spent, scarce, total, missing)
	}
	return nil
}

// Trouble says, for people, that the log is full, or nearly; empty: neither.
func (l *Log) Trouble() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.scarce:
		return "its usage log has stopped, because the disk has no space for it: keys with a durable usage log are refused, and uses of other keys are not recorded"
	case l.spent:
		return "its usage log is full: keys with a durable usage log are refused, and uses of other keys are not recorded"
	case l.full:
		return "its usage log is full but for what is kept for keys with a durable one: uses of other keys are not recorded"
	case l.filling:
		return "its usage log is nearly full"
	}
	return ""
}

func (l *Log) alarm(full, spent, scarce bool, total int64, missing uint64) {
	attrs := []any{"bytes", total, "limit", l.cfg.MaxBytes, "dir", l.cfg.Dir}
	if scarce {
		l.cfg.Logger.Error("the disk has no space left for the usage log: keys with a durable usage log are refused, and uses of other keys are counted but not recorded; free some, or enlarge the disk",
			"missing", missing, "dir", l.cfg.Dir)
		return
	}
	if full && !spent {
		l.cfg.Logger.Error("the usage log is full but for what is kept for keys with a durable one: uses of other keys are counted but not recorded; move the oldest files to an archive, or raise usage_log.max_mib",
			append(attrs, "missing", missing)...)
		return
	}
	if full {
		l.cfg.Logger.Error("the usage log is full: keys with a durable usage log are refused, and uses of other keys are counted but not recorded; move the oldest files to an archive, or raise usage_log.max_mib",
			append(attrs, "missing", missing)...)
		return
	}
	l.cfg.Logger.Warn("the usage log is nearly full; move the oldest files to an archive, or raise usage_log.max_mib", attrs...)
}

// recordGap records how many records stayed out. It has room in the margin.
func (l *Log) recordGap(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addGap(now)
}

// finish records that nothing follows, and refuses what would.
func (l *Log) finish(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addSummaries(0)
	l.addGap(now)
	l.add(func(b []byte) []byte { return appendHead(b, KindStop, now.UnixNano()) })
	l.ending = true
}

// addGap: the lock is held.
func (l *Log) addGap(now time.Time) {
	if l.missing == 0 {
		return
	}
	n := l.missing
	l.missing = 0
	l.add(func(b []byte) []byte { return appendGap(b, now, n) })
}

func sizeOf(dir string) (int64, error) {
	paths, err := segment.List(dir)
	if err != nil {
		return 0, err
	}
	var total int64
	for _, p := range paths {
		info, err := os.Stat(p)
		if errors.Is(err, os.ErrNotExist) {
			continue // moved away meanwhile
		}
		if err != nil {
			return 0, err
		}
		total += info.Size()
	}
	return total, nil
}
