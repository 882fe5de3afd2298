package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"time"

	"github.com/ethereum/go-ethereum"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/rpc"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// roundTimeout keeps a node that does not answer from stopping the service. A round can be interrupted anywhere.
	roundTimeout = 5 * time.Minute
	// limitPause is the number of blocks to wait for a limit or a release. The cluster records every refusal, so do not ask in each round.
	limitPause = 25
)

// store keeps the withdrawals. Implement it with your own database.
type store interface {
	// unfinished returns the withdrawals that are not finished, the oldest first.
	unfinished() ([]*withdrawal, error)
	// save returns only when the withdrawal would survive a power failure.
	save(*withdrawal) error
}

// cluster is the part of Conclave's client.Client that the service uses.
type cluster interface {
	SignTransaction(context.Context, *vaultpb.SignTransactionRequest, ...grpc.CallOption) (*vaultpb.SignTransactionReply, error)
	GetRequest(context.Context, *vaultpb.GetRequestRequest, ...grpc.CallOption) (*vaultpb.RequestReply, error)
}

// node is the part of go-ethereum's ethclient.Client that the service uses.
type node interface {
	ethereum.ChainReader
	ethereum.ChainStateReader
	ethereum.PendingStateReader
	ethereum.GasEstimator
	ethereum.GasPricer1559
	ethereum.TransactionReader
	ethereum.TransactionSender
}

// service pays withdrawals. Only one goroutine runs it, so nothing competes for a nonce.
type service struct {
	store    store
	conclave cluster
	chain    node
	log      *slog.Logger

	wallet    string
	from      common.Address
	chainID   *big.Int
	bumpAfter uint64   // in blocks
	maxFee    *big.Int // of one transaction, in wei
}

// run does rounds until ctx is cancelled. There is no recovery code: the first round after a crash is like any other.
func (s *service) run(ctx context.Context, interval time.Duration) {
	for {
		if err := s.round(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("the next round will try again", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// round takes every withdrawal as far as it can go now.
func (s *service) round(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	all, err := s.store.unfinished()
	if err != nil {
		return err
	}
	head, err := s.chain.HeaderByNumber(ctx, nil)
	if err != nil {
		return fmt.Errorf("reading the latest block: %w", err)
	}
	if head.BaseFee == nil {
		return errors.New("the chain does not have the fees of EIP-1559")
	}

	var problems []error
	for _, step := range []struct {
		state state
		do    func(context.Context, *withdrawal, *types.Header) error
	}{{signing, s.sign}, {queued, s.begin}, {sent, s.follow}} {
		for _, w := range all {
			if w.State != step.state {
				continue
			}
			if err := step.do(ctx, w, head); err != nil {
				problems = append(problems, fmt.Errorf("withdrawal %s: %w", w.ID, err))
			}
		}
	}
	return errors.Join(problems...)
}

// update stores a change. If that fails, w stays as it was, so the rest of the round never acts on what a crash would undo.
func (s *service) update(w *withdrawal, change func(*withdrawal)) error {
	next := *w
	change(&next)
	if err := s.store.save(&next); err != nil {
		return fmt.Errorf("saving: %w", err)
	}
	*w = next
	s.log.Info("withdrawal updated", "id", w.ID, "state", w.State, "transactions", len(w.Signed), "note", w.Note)
	return nil
}

func (s *service) fail(w *withdrawal, why string) error {
	return s.update(w, func(w *withdrawal) { w.State, w.Note = failed, why })
}

// begin gives a queued withdrawal the next nonce and has it signed, unless it still has to wait.
func (s *service) begin(ctx context.Context, w *withdrawal, head *types.Header) error {
	if head.Number.Uint64() < w.RetryAt {
		return nil
	}
	switch waiting, refusal, err := s.approval(ctx, w); {
	case waiting || err != nil:
		return err
	case refusal != "":
		return s.fail(w, refusal)
	}
	t, err := s.firstTerms(ctx, w, head)
	if err != nil { // for example, the wallet has too little, or the recipient rejects the payment
		return s.update(w, func(w *withdrawal) { w.RetryAt, w.Note = head.Number.Uint64()+1, err.Error() })
	}
	if t.Nonce, err = s.nextNonce(ctx); err != nil {
		return err
	}
	if err := s.update(w, func(w *withdrawal) { w.State, w.Terms, w.Request, w.Note = signing, t, "", "" }); err != nil {
		return err
	}
	return s.sign(ctx, w, head)
}

// approval reads the request that w waits for, if any. Signing is no way to find out: after a rejection, it would open a new request.
func (s *service) approval(ctx context.Context, w *withdrawal) (waiting bool, refusal string, _ error) {
	if w.Request == "" {
		return false, "", nil
	}
	reply, err := s.conclave.GetRequest(ctx, &vaultpb.GetRequestRequest{Id: w.Request})
	if errors.Is(err, kind.NotFound) { // a restore has lost it, so signing opens a new request
		return false, "", nil
	} else if err != nil {
		return false, "", fmt.Errorf("reading request %s: %w", w.Request, err)
	}
	switch r := reply.GetRequest(); r.GetState() {
	case "waiting":
		return true, "", nil
	case "approved", "executed", "outdated": // executed: the answer to a fee bump was lost; outdated: signing opens a new request
		return false, "", nil
	default:
		return false, fmt.Sprintf("request %s is %s", w.Request, r.GetState()), nil
	}
}

// nextNonce returns the lowest nonce that neither the chain nor a withdrawal has.
func (s *service) nextNonce(ctx context.Context) (uint64, error) {
	next, err := s.chain.PendingNonceAt(ctx, s.from)
	if err != nil {
		return 0, fmt.Errorf("reading the nonce: %w", err)
	}
	all, err := s.store.unfinished()
	if err != nil {
		return 0, err
	}
	for _, w := range all {
		switch w.State {
		case signing: // it may yet give its nonce back, and the chain executes nothing behind a gap
			return 0, fmt.Errorf("it waits until the cluster has answered for withdrawal %s", w.ID)
		case sent: // the node may never have seen it
			next = max(next, w.Terms.Nonce+1)
		}
	}
	return next, nil
}

// sign asks for a withdrawal's first signature. The withdrawal keeps its nonce until the cluster has decided about it.
func (s *service) sign(ctx context.Context, w *withdrawal, head *types.Header) error {
	err := s.addTransaction(ctx, w, w.Terms, head)
	switch refusal := client.WalletRefusalOf(err); {
	case refusal.Class == kind.RefusalSignedAlready:
		return s.update(w, func(w *withdrawal) {
			w.State, w.Terms, w.Note = duplicate, terms{}, "it was signed already, in transaction "+refusal.SignedTransaction
		})
	case refusal.Class == kind.RefusalNever:
		return s.fail(w, err.Error())
	case refusal.Class == kind.RefusalLater && refusal.SignedWithdrawal == "": // otherwise a reply was lost, and the id has this nonce
		return s.update(w, func(w *withdrawal) { // an approval does not name a nonce, so the withdrawal can take any later one
			w.State, w.Terms, w.Request, w.Note = queued, terms{}, refusal.Request, err.Error()
			if refusal.Request == "" {
				w.RetryAt = head.Number.Uint64() + limitPause
			}
		})
	}
	return err
}

// addTransaction has a transaction signed, and stores it. It does not broadcast.
func (s *service) addTransaction(ctx context.Context, w *withdrawal, t terms, head *types.Header) error {
	reply, err := s.conclave.SignTransaction(ctx, s.request(w, t))
	if err != nil {
		return err
	}
	for _, warning := range reply.GetWarnings() {
		s.log.Warn("the cluster warns of a transaction", "id", w.ID, "warning", warning)
	}
	tx := new(types.Transaction)
	if err := tx.UnmarshalBinary(reply.GetTransaction()); err != nil {
		return fmt.Errorf("decoding the signed transaction: %w", err)
	}
	return s.update(w, func(w *withdrawal) {
		w.State, w.Terms, w.Signed = sent, t, append(w.Signed, tx)
		w.RetryAt, w.Request, w.Note = head.Number.Uint64()+s.bumpAfter, "", ""
	})
}

func (s *service) request(w *withdrawal, t terms) *vaultpb.SignTransactionRequest {
	transaction, _ := json.Marshal(map[string]string{ // strings always encode
		"chainId": s.chainID.String(), "to": w.To.Hex(), "value": w.Wei.String(), "nonce": fmt.Sprint(t.Nonce), "gas": fmt.Sprint(t.Gas),
		"maxFeePerGas": t.FeeCap.String(), "maxPriorityFeePerGas": t.Tip.String(),
	})
	return &vaultpb.SignTransactionRequest{
		Name: s.wallet, Transaction: string(transaction), Confirmation: &vaultpb.Confirmation{WithdrawalId: w.ID},
	}
}

// follow keeps a withdrawal's transaction before the chain until its nonce is used in a finalised block.
func (s *service) follow(ctx context.Context, w *withdrawal, head *types.Header) error {
	used, err := s.chain.NonceAt(ctx, s.from, head.Number)
	if err != nil {
		return fmt.Errorf("reading the nonce: %w", err)
	}
	if w.Terms.Nonce < used {
		return s.settle(ctx, w)
	}
	// The withdrawal is not mined, or a reorganisation has removed it. If the bump fails, the previous transaction is still good.
	return errors.Join(s.bump(ctx, w, head), s.broadcast(ctx, w.Signed[len(w.Signed)-1]))
}

// bump signs the same payment with the same nonce and a higher fee. The cluster counts it once, and an earlier approval covers it.
func (s *service) bump(ctx context.Context, w *withdrawal, head *types.Header) error {
	if head.Number.Uint64() < w.RetryAt {
		return nil
	}
	if waiting, refusal, err := s.approval(ctx, w); waiting || refusal != "" || err != nil {
		return err
	}
	t, err := s.higherTerms(ctx, w.Terms, head)
	if err == nil {
		err = s.addTransaction(ctx, w, t, head)
	}
	if err == nil {
		return nil
	}
	// No refusal frees a withdrawal that has a stored transaction, because the chain may still execute it. A restored cluster may have
	// forgotten the id, so its refusal need not even say that the withdrawal was signed.
	return s.update(w, func(w *withdrawal) {
		w.RetryAt, w.Request = head.Number.Uint64()+s.bumpAfter, kind.Metadata(err)[kind.MetaRequest]
		w.Note = "the fee was not raised: " + err.Error()
	})
}

// broadcast sends a transaction unless the node has it. An error proves nothing, because other nodes may have the transaction.
func (s *service) broadcast(ctx context.Context, tx *types.Transaction) error {
	if _, _, err := s.chain.TransactionByHash(ctx, tx.Hash()); err == nil {
		return nil
	}
	if err := s.chain.SendTransaction(ctx, tx); err != nil {
		return fmt.Errorf("broadcasting %s: %w", tx.Hash(), err)
	}
	return nil
}

// settle finishes a withdrawal once the use of its nonce is final. The chain may have chosen any of its transactions.
func (s *service) settle(ctx context.Context, w *withdrawal) error {
	final, err := s.chain.NonceAt(ctx, s.from, big.NewInt(int64(rpc.FinalizedBlockNumber)))
	if err != nil {
		return fmt.Errorf("reading the finalised nonce: %w", err)
	}
	if w.Terms.Nonce >= final {
		return nil
	}
	for _, tx := range w.Signed {
		receipt, err := s.chain.TransactionReceipt(ctx, tx.Hash())
		if errors.Is(err, ethereum.NotFound) {
			continue
		} else if err != nil {
			return fmt.Errorf("reading the receipt of %s: %w", tx.Hash(), err)
		}
		return s.update(w, func(w *withdrawal) {
			w.State, w.Mined, w.Request, w.Note = paid, tx.Hash(), "", ""
			if receipt.Status != types.ReceiptStatusSuccessful {
				w.State, w.Note = failed, "the transaction has reverted"
			}
		})
	}
	// Do not try another nonce: the other transaction may be a fee bump that an operator has signed for this very withdrawal.
	return s.fail(w, fmt.Sprintf("a transaction that this service does not know has used nonce %d", w.Terms.Nonce))
}
