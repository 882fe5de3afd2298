package fsm

import "time"

const (
	// maxValidity limits how long a transaction's expiration time can keep its withdrawal id in memory. The limit is needed because the
	// client chooses the expiration time.
	maxValidity = 30 * day
)

// Validity says how long a chain with neither nonces nor inputs will accept a signed transaction. Signing another transaction for the same
// payment is safe only after that time, because until then the chain could execute both.
type Validity struct {
	Expiration Time `cbor:"1,keyasint,omitempty"`
	// Blockhash is set for a transaction that names a recent block instead of an expiration time. The transaction expires when that block
	// becomes too old.
	Blockhash string `cbor:"2,keyasint,omitempty"`
}

func (v Validity) malformed() bool {
	return !v.Expiration.inCalendar() || v.Blockhash != "" && !isWord(v.Blockhash, maxShort)
}

// readValidity parses a transaction's validity from the fields of its event, which decision.detail wrote.
func readValidity(fields map[string]string) Validity {
	v := Validity{Blockhash: fields["blockhash"]}
	if at, err := time.Parse(time.RFC3339, fields["expiration"]); err == nil {
		v.Expiration = TimeOf(at)
	}
	return v
}
