package store

import (
	"errors"

	"github.com/conclave-vault/conclave/internal/space"
)

// DeleteStep is how many old entries are deleted in one transaction. Raft's own writes wait for one step at most.
const DeleteStep = 1024

// compactStep deletes the first DeleteStep entries of a range, if the range is a long prefix of the log. After a bulk import, a snapshot
// makes Raft delete so many entries that one transaction would hold up every write, including revocations. A range that includes the last
// entry is never divided. Such a range is a conflict or a replacement of the log, and a crash must not leave part of it behind.
func (s *Store) compactStep(lowest, highest uint64) (deleted bool, _ error) {
	defer s.writingLogs.take()()
	err := s.fault.refusable(space.Vital, "deleting log entries", func() error {
		first, errFirst := s.logs.FirstIndex()
		last, errLast := s.logs.LastIndex()
		if err := errors.Join(errFirst, errLast); err != nil || lowest > first || highest >= last || highest < first+DeleteStep {
			return err
		}
		deleted = true
		return s.logs.DeleteRange(first, first+DeleteStep-1)
	})
	return deleted, err
}
