package bitcoin

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// ErrInvalid reports input that is malformed, inconsistent or too large.
var ErrInvalid = errors.New("invalid Bitcoin request")

var errIncomplete = errors.New("a multisig wallet has no addresses until its rules have a descriptor")

// invalid and refused take the arguments of fmt.Sprintf.
func invalid(field, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrInvalid, field, fmt.Sprintf(format, args...))
}

func refused(field, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", chain.ErrRefused, field, fmt.Sprintf(format, args...))
}
