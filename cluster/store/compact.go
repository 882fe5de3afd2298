package store

import (
	"errors"

	"github.com/conclave-vault/conclave/internal/space"
)

// DeleteStep is how many old log entries are deleted in one transaction. During a long deletion, a write by Raft waits for at most one such
// transaction.
const DeleteStep = 1024

// compactStep lets a large deletion proceed in small transactions. If the range is a long prefix of the log, it deletes the first
// DeleteStep entries and returns true. After a bulk import, a snapshot makes Raft delete so many entries that a single transaction would
// hold up every write, including revocations. A range that includes the log's last entry is never split. Raft deletes such a range to
// resolve a conflict or to replace the whole log, and a crash must not leave part of it behind.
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
