package solana

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// ErrInvalid reports input that is malformed or too large.
var ErrInvalid = errors.New("invalid Solana request")

// invalid and refused take the arguments of fmt.Sprintf.
func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

func refused(format string, args ...any) error {
	return fmt.Errorf("%w: %s", chain.ErrRefused, fmt.Sprintf(format, args...))
}
