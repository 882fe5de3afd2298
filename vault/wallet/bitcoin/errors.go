package bitcoin

import (
	"errors"
	"fmt"
)

var (
	// ErrInvalid reports input that is malformed, inconsistent or too large.
	ErrInvalid = errors.New("invalid Bitcoin request")
	// ErrRefused reports a well-formed PSBT that no wallet signs, whatever its rules say.
	ErrRefused = errors.New("a wallet never signs this")
)

// invalid and refused take the arguments of fmt.Sprintf.
func invalid(field, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrInvalid, field, fmt.Sprintf(format, args...))
}

func refused(field, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrRefused, field, fmt.Sprintf(format, args...))
}
