//go:build !linux

package descriptors

import "errors"

// OfProcess fails, because nodes run only on Linux.
func OfProcess() (Limit, error) { return 0, errors.ErrUnsupported }
