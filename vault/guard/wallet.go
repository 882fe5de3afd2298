package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// ErrRulesChanged means that a wallet's rules have changed since they allowed the signature. The request must be decided again.
var ErrRulesChanged = errors.New("the wallet's rules have changed: try again")

// checkWalletRulesUnchanged withholds a wallet's signature if the wallet's rules have changed since they allowed it. A tightening thus
// works like a revocation: after it is acknowledged, no signature leaves that only the old rules allowed, even if the signature was
// committed before.
func (r Request) checkWalletRulesUnchanged(s *fsm.State) error {
	if r.Rules == 0 {
		return nil
	}
	if w := s.Wallets().Of(r.Name); w == nil || w.LastRestricted() != r.Rules {
		return fmt.Errorf("%w: %w", ErrUnavailable, ErrRulesChanged)
	}
	return nil
}

// RecordRefusal writes to the usage log a use that a wallet's rules refused before the guard was asked.
func (g *Guard) RecordRefusal(ctx context.Context, req Request, why error) {
	g.refused(ctx, req, walletRefusal{why})
}

// walletRefusal wraps a refusal by a wallet's rules, so that the guard records it as an ErrKeyState with its original text.
type walletRefusal struct{ error }

func (walletRefusal) Is(target error) bool { return target == ErrKeyState }
