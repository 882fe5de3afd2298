package factors

import (
	"encoding/binary"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ChallengeAt is one that was made at another time.
func (p Party) ChallengeAt(c policy.Principal, at time.Time) ([]byte, error) {
	head := make([]byte, headSize)
	binary.BigEndian.PutUint64(head, uint64(fsm.TimeOf(at)))
	return p.complete(c, head)
}
