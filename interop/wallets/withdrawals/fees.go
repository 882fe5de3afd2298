package main

import (
	"context"
	"fmt"
	"math/big"

	"github.com/ethereum/go-ethereum"
	"github.com/ethereum/go-ethereum/core/types"
)

// firstTerms chooses the gas and the prices of a withdrawal's first transaction. It fails if the chain would not execute that now,
// because the transaction would hold up every later nonce.
func (s *service) firstTerms(ctx context.Context, w *withdrawal, head *types.Header) (terms, error) {
	gas, err := s.chain.EstimateGas(ctx, ethereum.CallMsg{From: s.from, To: &w.To, Value: w.Wei})
	if err != nil {
		return terms{}, fmt.Errorf("estimating gas: %w", err)
	}
	t, err := s.price(ctx, terms{Gas: gas + gas/5, Tip: new(big.Int), FeeCap: new(big.Int)}, head) // a contract may need more by then
	if err == nil && t.FeeCap.Cmp(head.BaseFee) < 0 {
		err = fmt.Errorf("%d gas at the base fee of %s wei cost more than -max-fee", t.Gas, head.BaseFee)
	}
	return t, err
}

// higherTerms chooses the prices of a replacement. Nodes accept one only if both of its prices are at least a tenth higher.
func (s *service) higherTerms(ctx context.Context, old terms, head *types.Header) (terms, error) {
	least := terms{Nonce: old.Nonce, Gas: old.Gas, Tip: plusAnEighth(old.Tip), FeeCap: plusAnEighth(old.FeeCap)}
	t, err := s.price(ctx, least, head)
	if err == nil && t.FeeCap.Cmp(least.FeeCap) < 0 {
		err = fmt.Errorf("a replacement would cost more than -max-fee, which is %s wei", s.maxFee)
	}
	return t, err
}

// price raises the prices to those of the market, with room for the base fee to double, and then cuts them to the highest fee.
func (s *service) price(ctx context.Context, t terms, head *types.Header) (terms, error) {
	tip, err := s.chain.SuggestGasTipCap(ctx)
	if err != nil {
		return terms{}, fmt.Errorf("reading the market's tip: %w", err)
	}
	t.Tip = larger(t.Tip, tip)
	t.FeeCap = larger(t.FeeCap, new(big.Int).Add(t.Tip, new(big.Int).Lsh(head.BaseFee, 1)))
	t.FeeCap = smaller(t.FeeCap, new(big.Int).Div(s.maxFee, new(big.Int).SetUint64(t.Gas)))
	t.Tip = smaller(t.Tip, t.FeeCap)
	return t, nil
}

func plusAnEighth(n *big.Int) *big.Int {
	sum := new(big.Int).Add(n, new(big.Int).Rsh(n, 3))
	return sum.Add(sum, big.NewInt(1)) // rounds up
}

func larger(a, b *big.Int) *big.Int {
	if a.Cmp(b) > 0 {
		return a
	}
	return b
}

func smaller(a, b *big.Int) *big.Int {
	if a.Cmp(b) < 0 {
		return a
	}
	return b
}
