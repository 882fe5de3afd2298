package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// ErrRulesChanged: a wallet has other rules than those that allowed the signature. The request must be decided again.
var ErrRulesChanged = errors.New("the wallet's rules have changed: try again")

// outdated keeps a signature in the node once other rules are in force. A tightening is then acknowledged like a revocation: after it,
// no signature leaves that only the old rules allowed, even if it was committed before.
func (r Request) outdated(s *fsm.State) error {
	if r.Rules == 0 {
		return nil
	}
	if w := s.Wallets().Of(r.Name); w == nil || w.Decided() != r.Rules {
		return fmt.Errorf("%w: %w", ErrUnavailable, ErrRulesChanged)
	}
	return nil
}

// RecordRefusal puts a use into the usage log that a wallet's rules have refused before the guard was asked.
func (g *Guard) RecordRefusal(ctx context.Context, req Request, why error) {
	g.refused(ctx, req, byRules{why})
}

// byRules is a refusal that the guard records, in its own words.
type byRules struct{ error }

func (byRules) Is(target error) bool { return target == ErrKeyState }
