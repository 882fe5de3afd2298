package main

import (
	"math/big"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
)

// state is how far a withdrawal has come:
//
//	queued → signing → sent → paid
//	   ↑        │
//	   └────────┘ it must wait for approvers, or for a limit
type state string

const (
	queued  state = "queued"  // it has no nonce
	signing state = "signing" // it has a nonce, and the cluster may have signed it
	sent    state = "sent"    // it has signed transactions, and the chain may have any of them
	paid    state = "paid"    // one of them has succeeded in a finalised block
	// duplicate means that the cluster has signed the withdrawal before, and the database has lost that. Look for the note's transaction.
	duplicate state = "duplicate"
	// failed means that the service has given up. It does not prove that the customer has nothing: read the note and the wallet's history
	// before you refund or order again.
	failed state = "failed"
)

// withdrawal is all that the service knows about one order. Nothing else survives from one round to the next.
type withdrawal struct {
	ID       string         `json:"id"`
	Sequence uint64         `json:"sequence"` // the order of arrival
	To       common.Address `json:"to"`
	Wei      *big.Int       `json:"wei"`

	State   state  `json:"state"`
	Note    string `json:"note,omitempty"`    // why it waits, or has failed
	Request string `json:"request,omitempty"` // the request for approval that it waits for
	RetryAt uint64 `json:"retry_at"`          // the cluster is not asked to sign it again before this block

	Terms  terms                `json:"terms,omitzero"`   // of the latest transaction
	Signed []*types.Transaction `json:"signed,omitempty"` // all have the same nonce; the last has the highest fee
	Mined  common.Hash          `json:"mined,omitzero"`
}

// terms are the parts of a transaction that the service chooses. Prices are in wei for each unit of gas.
type terms struct {
	Nonce  uint64   `json:"nonce"`
	Gas    uint64   `json:"gas"`
	Tip    *big.Int `json:"tip"`
	FeeCap *big.Int `json:"fee_cap"`
}

func (w *withdrawal) finished() bool {
	return w.State == paid || w.State == duplicate || w.State == failed
}
