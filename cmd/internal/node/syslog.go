package node

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/vault/feed"
	"github.com/conclave-vault/conclave/vault/feed/syslog"
	"github.com/conclave-vault/conclave/vault/usage"
)

// warnBehind is how long a receiver that works may lag before status says so.
const warnBehind = 30 * time.Second

func (n *node) newFeeds() feed.Feeds {
	var all []feed.Config
	for _, s := range n.cfg.Syslog {
		all = append(all, feed.Config{
			Name: s.Name, Cluster: n.membership.ClusterID, Node: n.cfg.Node, Classes: s.Uses, Settle: cmp.Or(s.Settle, config.DefaultSettle),
			Sink:   &syslog.Sink{Address: s.Address, ServerName: s.ServerName, CA: s.CA, Cert: s.Cert, Key: s.Key},
			Cursor: filepath.Join(n.cfg.DataDir, "syslog-"+s.Name+".json"), Head: n.logHead, Journal: n.journal, Usage: n.usage, Logger: n.log,
		})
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

// refusals is where the ports record whom they refuse; nil if no receiver would read it.
func (n *node) refusals() *usage.Log {
	if len(n.cfg.Syslog) == 0 {
		return nil
	}
	return n.usage
}

func (n *node) refusedPeer(remote net.Addr, purpose string, err error) {
	if log := n.refusals(); log != nil {
		log.RefuseConnection("cluster", remote, purpose, err)
	}
}

// syslogTrouble is for conclave status.
func (n *node) syslogTrouble() string {
	var all []string
	for i, s := range n.feeds.Status() {
		behind := fmt.Sprintf("syslog receiver %s is behind by %d records and %s", s.Name, s.Backlog, s.Behind.Round(time.Second))
		if s.Err != nil {
			all = append(all, fmt.Sprintf("%s: %.400s", behind, strings.ToValidUTF8(s.Err.Error(), "?"))) // it may quote the receiver's certificate
		} else if s.Behind > warnBehind {
			all = append(all, behind)
		}
		for _, class := range n.cfg.Syslog[i].Uses {
			if state := n.replica.State(); state.Initialised() && state.Classes().Record(class) == nil {
				all = append(all, fmt.Sprintf("syslog receiver %s is to get the uses of class %q, which does not exist", s.Name, class))
			}
		}
	}
	return strings.Join(all, "; ")
}
