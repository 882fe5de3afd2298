//go:build !linux

package autobackup

import (
	"errors"
	"os"
)

// spool needs inotify. Only a node makes one, and nodes run only on Linux.
type spool struct{ *os.File }

func newSpool(string) (*spool, error) { return nil, errors.ErrUnsupported }
func (*spool) close() error           { return nil }
func (*spool) consumed(int64) error   { return errors.ErrUnsupported }
