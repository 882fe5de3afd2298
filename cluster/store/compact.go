package store

import (
	"errors"

	"github.com/conclave-vault/conclave/internal/space"
)

// DeleteStep is how many old entries are deleted in one transaction. Raft's own writes wait for one step at most.
const DeleteStep = 1024

// compactStep deletes the first entries of a range, if the range is a long beginning of the log. After a bulk import, a snapshot makes
// Raft delete so many entries that one transaction would hold up every write, revocations too. A range that includes the last entry is
// never divided: that is a conflict or a replacement, of which a crash must not leave a part.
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
