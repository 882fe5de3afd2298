package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// ErrRulesChanged means that a wallet's rules have changed since they allowed the signature. The request must be decided again.
var ErrRulesChanged = errors.New("the wallet's rules have changed: try again")

// checkWalletRulesUnchanged returns an error if a wallet's rules have changed since they allowed this signature, which must then be
// withheld. Tightening the rules thus works like a revocation. Once the change is acknowledged, no signature that only the old rules
// allowed leaves the node, even if it was committed earlier.
func (r Request) checkWalletRulesUnchanged(s *fsm.State) error {
	if r.Rules == 0 {
		return nil
	}
	if w := s.Wallets().Of(r.Name); w == nil || w.LastRestrictionIndex() != r.Rules {
		return fmt.Errorf("%w: %w", ErrUnavailable, ErrRulesChanged)
	}
	return nil
}

// RecordRefusal writes a refused request to the usage log. It is for refusals by a wallet's rules, which are checked before the
// request reaches the guard.
func (g *Guard) RecordRefusal(ctx context.Context, req Request, why error) {
	g.refused(ctx, req, walletRefusal{why})
}

// walletRefusal wraps a refusal by a wallet's rules, so that the guard records it as an ErrKeyState with its original text.
type walletRefusal struct{ error }

func (walletRefusal) Is(target error) bool { return target == ErrKeyState }
