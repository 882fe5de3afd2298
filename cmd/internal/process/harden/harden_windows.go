package harden

import "errors"

// Process does nothing. Go switches Windows' crash dumps off by itself, and the manual says that a user's other programs can read this one.
func Process() error { return nil }

// Memory fails, because Windows cannot lock a whole process.
func Memory() error { return errors.ErrUnsupported }
