//go:build !unix

package filelock

import (
	"errors"
	"os"
)

// Try always fails on this system.
func Try(*os.File) error { return errors.New("file locks are not available on this system") }

func unlock(*os.File) {}
