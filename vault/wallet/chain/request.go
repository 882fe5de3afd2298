package chain

import (
	"errors"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Request has exactly one of Transaction, TypedData, Message and PSBT. A chain refuses the forms and the fields that it does not use.
type Request struct {
	Name                                  fsm.KeyName // empty: the wallet whose first address is the sender, see SenderFinder
	Transaction, TypedData, Message, PSBT []byte

	From   string // the sender, which is checked; empty: as the transaction or the path says
	Path   string // of the sender in an HD wallet
	ToPath string // of the recipient, if it is the wallet's own
	// Recipients own the token accounts that are paid, on a chain whose transactions name only those. Other chains ignore them.
	Recipients []string

	Withdrawal   string
	Confirmation fsm.Confirmation
	Withdrawals  []Withdrawal // of single payments, in place of the two above

	// Rules are the wallet's. They say which contracts a chain decodes as batches, and which Safes count. The keeper sets them.
	Rules *fsm.WalletRules
	// Rescue says that the result is judged as fsm.SignRescue, which needs approvers and pays only the rescue address or the wallet.
	// A chain then also decodes some transactions that no limit could count. The keeper sets it.
	Rescue bool
}

// Withdrawal is the id of one payment in a transaction with several, with its confirmation if it has one.
type Withdrawal struct {
	ID, To       string
	Amount       string // in the smallest unit; it tells payments to one address apart, and may be empty
	Confirmation fsm.Confirmation
}

// Size is the number of bytes to decode.
func (r Request) Size() int {
	return len(r.Transaction) + len(r.TypedData) + len(r.Message) + len(r.PSBT)
}

// Check refuses a request that is malformed for every chain.
func (r Request) Check() error {
	if given := max(len(r.Transaction), len(r.TypedData), len(r.Message), len(r.PSBT)); given == 0 || given != r.Size() {
		return errors.New("give exactly one of transaction, typed_data, message and psbt")
	}
	if len(r.Recipients) > fsm.MaxPayments {
		return errors.New("there are more recipients than a transaction can pay")
	}
	if len(r.PSBT) > 0 && r.From+r.Path+r.ToPath != "" {
		return errors.New("from, path and to_path are for Ethereum; a PSBT has its own paths")
	}
	return nil
}

// Decoded is a request as the state machine judges it, and how it is signed.
type Decoded struct {
	// Command has what the chain knows: Transfer, Fee, Size, Address, Coins, Expires and, if fsm.Family.Replaces, Consumes and Nonce. An
	// approval covers only the Transfer, so leave out of it what changes on a retry, such as the fee or a recent block.
	Command fsm.SignTransfer
	Inputs  []hsm.WalletInput
	// Expiration is when the chain stops accepting the transaction; zero if it names no time. The chain accepts it only within
	// Lifetime before that.
	Expiration fsm.Time
	Lifetime   time.Duration
	Blockhash  string // of a transaction that expires with its recent block instead
	// HasID reports whether Assemble would return this id. A retry after a restore is recognised by it. It may be nil for a transaction
	// with a nonce.
	HasID func(id string) bool
	// Warnings name what is visibly wrong, but is not in the Transfer. The caller and the approvers read them, so they quote no text of
	// the caller's.
	Warnings []string
	// Contradiction says how the request describes another transaction than the one that would be signed; empty if it does not.
	Contradiction string
	// Assemble takes one signature for each input.
	Assemble func(signatures [][]byte) (Signed, error)
}

// Reaches notes that the transaction involves one of the wallet's own addresses.
func (d *Decoded) Reaches(path hd.Path) {
	if len(path) > 0 {
		d.Command.Address = max(d.Command.Address, path[len(path)-1])
	}
}

// Signed is a transaction that is ready to broadcast, or the signature of a message.
type Signed struct {
	ID                           string // the transaction's hash or id, or the message's digest
	Transaction, Signature, PSBT []byte
	Text                         string // the transaction as the chain's nodes take it, unless that is 0x and hex, or a PSBT

	// A chain leaves the rest zero.
	Index      uint64   // of the state that released it
	Expiration fsm.Time // as in Decoded
	Warnings   []string
}
