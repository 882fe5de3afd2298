package warrant

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"time"
)

// NewRequestID makes the id of a write: a UUIDv7 (RFC 9562 §5.7) of that time. The cluster refuses ids that are too old, and ids of the future.
//
// The libraries' ids never go back within a process. After a clock that was a day ahead for a moment, theirs would be refused for a day.
func NewRequestID(now time.Time) string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], uint64(now.UnixMilli())<<16)
	_, _ = rand.Read(id[6:]) // it never fails
	id[6], id[8] = 0x70|id[6]&0x0f, 0x80|id[8]&0x3f
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}
