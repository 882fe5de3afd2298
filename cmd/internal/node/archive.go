package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

const (
	// archiveTimeout is for one file of some 8 MiB: enough for 30 KiB a second.
	archiveTimeout = 5 * time.Minute
	// warnFull is how long before the usage log is full that is said, as for the disk.
	warnFull = 7 * 24 * time.Hour
)

// newArchiver returns nil if the node has no archive.
func (n *node) newArchiver() *archive.Archiver {
	want := n.cfg.Archive
	if !want.Wanted() {
		return nil
	}
	var store archive.Store = archive.Program{Write: want.Write, Read: want.Read}
	if want.Directory != "" {
		store = archive.Directory(want.Directory)
	}
	return archive.New(archive.Config{
		Node: n.cfg.Node, Store: store, Every: cmp.Or(want.Every, config.DefaultArchiveEvery), Keep: cmp.Or(want.Keep, config.DefaultArchiveKeep), Timeout: archiveTimeout,
		Scarce: func() bool { return n.disk.Report().Low }, Progress: filepath.Join(n.cfg.DataDir, datadir.ArchiveFile),
		Key: n.rest.Logs, Deposit: filepath.Join(n.cfg.DataDir, datadir.UsageDir, logkey.DepositFile), Usage: n.usage, Journal: n.journal,
		KeepEvents: want.KeepEvents,
		Head:       n.signedHead, Sent: func() (uint64, string) { return n.feeds.Sent() }, Logger: n.log,
	})
}

func (n *node) signedHead() (head archive.Head, err error) {
	s := n.replica.State()
	if own, _ := s.Node(n.membership.Node); len(own.Certificate) == 0 && !own.Witness { // nobody could verify the checkpoint yet
		return head, nil
	}
	c, err := n.vault.Record.OwnCheckpoint(s)
	if err != nil {
		return head, err
	}
	head = archive.Head{Checkpoint: proof.Checkpoint{Size: c.Size, Root: tlog.Hash(c.Root)}, Floor: c.Floor.Leaf, Note: c.Note, Certificates: c.Certificates}
	if begun := s.Cluster().Begun; begun != nil {
		head.Epoch = begun.Epoch
	}
	return head, nil
}

func (n *node) runArchiver(ctx context.Context) error {
	if n.archiver == nil {
		<-ctx.Done()
		return nil
	}
	return n.archiver.Run(ctx)
}

// archiveStatus is archive.Archiver.Status, also of a node without an archive.
func (n *node) archiveStatus() (complete time.Time, trouble error) {
	if n.archiver == nil {
		return complete, nil
	}
	return n.archiver.Status()
}

// usageFullIn is when uses will stay out of the usage log; 0: not known, or never. An archive that works makes room in time.
func (n *node) usageFullIn() time.Duration {
	if _, trouble := n.archiveStatus(); n.archiver != nil && trouble == nil && n.usage.Trouble() == "" {
		return 0
	}
	return n.usage.FullIn()
}

// logsTrouble is for status, health and doctor: the usage log is full or will be, or the archive is behind.
func (n *node) logsTrouble() string {
	var all []string
	if now := n.usage.Trouble(); now != "" {
		all = append(all, now)
	} else if in := n.usageFullIn(); in != 0 && in < warnFull {
		all = append(all, fmt.Sprintf("its usage log will be full in about %s at the current rate", plain.Roughly(in)))
	}
	if _, trouble := n.archiveStatus(); trouble != nil {
		all = append(all, fmt.Sprintf("its archive is behind: %.600s", strings.ToValidUTF8(trouble.Error(), "?")))
	}
	return strings.Join(all, "; ")
}

func (n *node) archiveGauges(p metrics.Scrape) {
	left := math.Inf(1)
	if in := n.usageFullIn(); in != 0 {
		left = in.Seconds()
	}
	p.Gauge("conclave_usage_log_time_left_seconds", "Time until the usage log is so full that uses are not recorded; +Inf if it is not known to fill, or an archive makes room.", left)
	if complete, _ := n.archiveStatus(); n.archiver != nil {
		p.Time("conclave_archive_timestamp_seconds", "The archive has all that both logs had at this time; 0 if that is not known since the start.", complete)
	}
}
