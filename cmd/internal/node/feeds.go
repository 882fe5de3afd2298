package node

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/files"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
	"github.com/conclave-vault/conclave/vault/audit/feed/syslog"
)

// warnBehind is how long a receiver that works may lag before status says so.
const warnBehind = 30 * time.Second

// receivers are all that the configuration names, without what they have in common.
func receivers(cfg config.Config) (all []feed.Config) {
	for _, s := range cfg.Syslog {
		sink := &syslog.Sink{Address: s.Address, ServerName: s.ServerName, CA: s.CA, Cert: s.Cert, Key: s.Key}
		all = append(all, feed.Config{
			Kind: "syslog", Name: s.Name, Classes: s.Uses, MinSeverity: s.MinSeverity,
			Settle: cmp.Or(s.Settle, config.DefaultSettle), Sink: sink,
		})
	}
	for _, w := range cfg.Webhooks {
		chat := w.Format == config.FormatChat
		all = append(all, feed.Config{
			Kind: "webhook", Name: w.Name, Classes: w.Uses, MinSeverity: w.MinSeverity, OnlyAlerts: chat, Sink: w.Sink(),
		})
	}
	for _, f := range cfg.Files {
		sink := &files.Sink{
			Path: filepath.Join(f.Directory, cfg.Node+"-"+f.Name+".log"), MaxBytes: int64(cmp.Or(f.MaxMiB, config.DefaultFileMiB)) << 20, Keep: cmp.Or(f.Keep, config.DefaultFiles),
			Line: func(b []byte, r feed.Record) ([]byte, error) { return ocsf.Append(b, r), nil },
		}
		if f.Format == config.FormatSyslog {
			sink.Line = syslog.Append
		}
		all = append(all, feed.Config{Kind: "file", Name: f.Name, Classes: f.Uses, MinSeverity: f.MinSeverity, Sink: sink})
	}
	return all
}

func (n *node) newFeeds() feed.Feeds {
	all := receivers(n.cfg)
	for i := range all {
		c := &all[i]
		c.Cluster, c.Node, c.Cursor = n.membership.ClusterID, n.cfg.Node, filepath.Join(n.cfg.DataDir, datadir.FeedFile(c.Kind, c.Name))
		c.Head, c.Journal, c.Usage, c.Logger = n.logHead, n.journal, n.usage, n.log
	}
	return feed.New(all...)
}

func (n *node) logHead() feed.Head {
	s := n.replica.State()
	head := feed.Head{Size: s.Frontier().Size()}
	if begun := s.Cluster().Begun; begun != nil {
		head.Epoch, head.Begins = begun.Epoch, begun.Size
	}
	return head
}

func (n *node) refusedPeer(remote net.Addr, purpose string, err error) {
	n.usage.RefuseConnection("cluster", remote, purpose, err)
}

// syslogTrouble is for conclave status, and is about receivers of every kind.
func (n *node) syslogTrouble() string {
	var all []string
	for _, s := range n.feeds.Status() {
		behind := fmt.Sprintf("%s receiver %s is behind by %d records and %s", s.Kind, s.Name, s.Backlog, s.Behind.Round(time.Second))
		if s.Err != nil {
			all = append(all, fmt.Sprintf("%s: %.400s", behind, strings.ToValidUTF8(s.Err.Error(), "?"))) // it may quote the receiver's certificate
		} else if s.Behind > warnBehind {
			all = append(all, behind)
		}
		for _, class := range s.Classes {
			if state := n.replica.State(); state.Initialised() && state.Classes().Record(class) == nil {
				all = append(all, fmt.Sprintf("%s receiver %s is configured for the uses of class %q, which does not exist", s.Kind, s.Name, class))
			}
		}
	}
	return strings.Join(all, "; ")
}
