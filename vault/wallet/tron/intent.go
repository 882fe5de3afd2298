package tron

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// attemptFields are those of raw_data that a client chooses again for each attempt.
var attemptFields = []string{"ref_block_bytes", "ref_block_num", "ref_block_hash", "expiration", "timestamp", "fee_limit"}

// Intent implements chain.Account.
func (account) Intent(r chain.Request) (intent []byte) {
	raw, _, err := readInput(r.Transaction)
	if err != nil {
		return nil
	}
	for len(raw) > 0 {
		number, _, size := protowire.ConsumeField(raw)
		if size < 0 {
			return nil
		}
		if !slices.Contains(attemptFields, rawSchema.fields[number].name) {
			intent = append(intent, raw[:size]...)
		}
		raw = raw[size:]
	}
	return intent
}
