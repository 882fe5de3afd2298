package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/internal/space"
)

// Keys of stable values that a roll writes. They lie with the log, so that they are lost with it.
var (
	// KeyCut: entries before this index were deleted by a roll, and must not come back.
	KeyCut = []byte("conclave/cut")
	// KeyErased: a roll through this index is complete.
	KeyErased = []byte("conclave/erased")
)

// turn is a lock. It is a channel because its holder waits for a disk, and tests with a fake clock stand still at a mutex.
type turn chan struct{}

func (t turn) take() (release func()) {
	t <- struct{}{}
	return func() { <-t }
}

// resealStep is how many entries are rewritten in one transaction. Raft's own writes wait for one step at most.
const resealStep = 256

// Reseal writes every stable value and log entry again whose sealed form is stale. Raft may go on writing meanwhile, under the present key.
func (s *Store) Reseal(ctx context.Context, stale func(sealed []byte) bool) error {
	for _, key := range stableKeys {
		if err := s.resealValue(key, stale); err != nil {
			return err
		}
	}
	release := s.writingLogs.take() // a write that was sealed under the earlier key has landed after this
	first, errFirst := s.FirstIndex()
	last, errLast := s.LastIndex()
	release()
	err := errors.Join(errFirst, errLast)
	for ; err == nil && first <= last; first += resealStep {
		if err = ctx.Err(); err == nil {
			err = s.resealLogs(first, min(last, first+resealStep-1), stale)
		}
	}
	return err
}

func (s *Store) resealValue(key []byte, stale func([]byte) bool) error {
	defer s.writingValues.take()()
	return s.fault.refusable(space.Entries, "resealing "+string(key), func() error {
		sealed, err := s.stable.Get(key)
		if Absent(err) || err == nil && !stale(sealed) {
			return nil
		}
		if err == nil {
			sealed, err = s.reseal(stableRecord(key), sealed)
		}
		if err != nil {
			return err
		}
		return s.stable.Set(key, sealed)
	})
}

func (s *Store) resealLogs(first, last uint64, stale func([]byte) bool) error {
	defer s.writingLogs.take()()
	return s.fault.refusable(space.Entries, fmt.Sprintf("resealing log entries %d to %d", first, last), func() error {
		var again []*raft.Log
		for i := first; i <= last; i++ {
			l := new(raft.Log)
			err := s.logs.GetLog(i, l)
			if errors.Is(err, raft.ErrLogNotFound) || err == nil && !stale(l.Data) {
				continue
			}
			if err == nil {
				l.Data, err = s.reseal(logRecord(l), l.Data)
			}
			if err != nil {
				return err
			}
			again = append(again, l)
		}
		if len(again) == 0 {
			return nil
		}
		return s.logs.StoreLogs(again)
	})
}

func (s *Store) reseal(r Record, sealed []byte) ([]byte, error) {
	plaintext, err := s.sealer.Open(r, sealed)
	if err != nil {
		return nil, err
	}
	return s.sealer.Seal(r, plaintext)
}
