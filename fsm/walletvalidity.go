package fsm

import "time"

const (
	// maxValidity bounds how long an expiration keeps a withdrawal id in memory, because the client chooses the expiration.
	maxValidity = 30 * day
)

// Validity says how long a chain without a nonce accepts a transaction. A second attempt is safe only after that.
type Validity struct {
	Expiration Time   `cbor:"1,keyasint,omitempty"`
	Blockhash  string `cbor:"2,keyasint,omitempty"` // of a transaction that names no time, and expires with this block
}

func (v Validity) malformed() bool {
	return !v.Expiration.inCalendar() || v.Blockhash != "" && !isWord(v.Blockhash, maxShort)
}

// recordedAt returns as much of the validity as a cluster at the given feature level can store.
func (v Validity) recordedAt(level uint32) Validity {
	if level < validityLevel {
		return Validity{}
	}
	v.Expiration = min(v.Expiration, lastInstant)
	return v
}

// readValidity reads the fields that decision.detail has written.
func readValidity(fields map[string]string) Validity {
	v := Validity{Blockhash: fields["blockhash"]}
	if at, err := time.Parse(time.RFC3339, fields["expiration"]); err == nil {
		v.Expiration = TimeOf(at)
	}
	return v
}
