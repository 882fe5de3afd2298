package tron

import "math/big"

// The prices of the main network in millionths of a TRX. No field of a transaction bounds them, and its operators can change them by a
// vote. A wallet's rules make up for that with data_per_byte.
const (
	bytePrice       = 1_000
	activationPrice = 1_100_000 // of a recipient that has no account yet, with the bandwidth for that
	memoPrice       = 1_000_000

	resultSize = 64 // bytes that a node adds for the result
)

// size is the bandwidth that the transaction uses.
func (t *transaction) size() int { return len(t.signed(make([]byte, signatureSize))) + resultSize }

// maxFee is what the transaction burns if its sender has no free or staked resources.
func (t *transaction) maxFee() *big.Int {
	fee := uint64(t.size()) * bytePrice
	switch t.contract {
	case transferType:
		fee += activationPrice
	case triggerType: // the chain ignores fee_limit in any other contract
		fee += t.feeLimit
	}
	if t.memo != "" {
		fee += memoPrice
	}
	return new(big.Int).SetUint64(fee)
}
