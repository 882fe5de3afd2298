package node

import (
	"github.com/conclave-vault/conclave/vault/audit/record"
)

// shortening says which events may leave this node.
func (n *node) shortening() record.Shortening {
	s := record.Shortening{Needed: func() uint64 {
		if n.backups == nil {
			return n.feeds.Needed()
		}
		return min(n.feeds.Needed(), n.backups.Needed())
	}}
	if n.cfg.Archive.KeepEvents > 0 {
		s.ReadBack = n.archiver.ReadBack
	}
	return s
}
