package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/process/cpuwait"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func (n *node) newAlerts() *alert.Watch {
	cfg := alert.Config{File: filepath.Join(n.cfg.DataDir, datadir.AlertsFile), Logger: n.log}
	cpu := cpuwait.Meter{Root: os.DirFS("/"), Process: "self"}
	logDamage := sync.OnceFunc(func() { // an alert's text may not name the key
		n.log.Error("this node saves no snapshot or backup until it restarts", "err", n.replica.State().Damage())
	})
	cfg.Facts = func() alert.Facts {
		f := n.facts()
		if f.RecordDamaged {
			logDamage()
		}
		f.Node = fsm.NodeID(n.cfg.Node)
		f.CPUShortage = cpu.Shortage(time.Now())
		return f
	}
	cfg.IsCurrent = (&freshness{node: n}).check
	cfg.Outage = func(ctx context.Context) string { return n.vault.Members.Outage(ctx) } // the vault is made later
	if len(n.feeds) > 0 {
		cfg.Record = n.recordAlert
	}
	return alert.New(cfg)
}

// facts has the same sources as status and the metrics. It asks no other node.
func (n *node) facts() alert.Facts {
	plane, s := n.vault.Control, n.replica.State()
	now, _ := plane.Clock.Known()
	self, member := s.Node(plane.Node)
	_, led := n.cluster.Leader()
	_, mastered := s.Master()
	f := alert.Facts{
		Now: fsm.TimeOf(now), State: s, Complete: s.Initialised() && n.replica.Complete(s) == nil,
		Leaderless: !led, OtherTree: n.replica.Differs() != nil || n.cluster.Leases.Disputed(), Clock: plane.Clock.Alarm(),
		Disk: n.disk.Report().Trouble(), UsageLog: n.usage.Trouble(), Logs: n.logsTrouble(),
		Anchor: n.vault.Uses.LostRecordsWarning(), Refused: n.api.Refused(), Authority: notAfter(s.Cluster().Authority.Certificate),
	}
	f.AddressConflict = n.addressConflict()
	f.RefusedLeader = n.cluster.Usurped() != nil
	f.Shares = n.vault.Seal.DescribeInconsistentShares()
	f.RecordDamaged = s.Damage() != nil
	compared := n.vault.Replicas.Report().Last
	if f.NotCompared = compared == nil; compared != nil {
		f.ReplicaGroups = compared.Groups
	}
	f.Summarised = n.usage.Summarised()
	if hung := n.hung.Load(); hung != nil {
		f.Hung = *hung
	}
	damaged, fault := n.vault.Integrity()
	f.Fault = fault
	for _, d := range damaged {
		f.Damaged = append(f.Damaged, alert.DamagedVersion(d))
	}
	// A node that has started without a quorum may have no state, and is sealed all the same.
	f.Sealed = !n.cfg.Witness && (!f.Complete || mastered && member && s.Standing(self) == fsm.StandingServing) && n.vault.Seal.Unsealed(s) != nil
	unsealed := !n.cfg.Witness && n.vault.Seal.Unsealed(s) == nil
	f.NoLease = unsealed && member && s.Standing(self) == fsm.StandingServing && n.vault.Seal.Ready() != nil
	// While elections follow each other, a node has a leader for moments, and none that lasts until it has a lease.
	var ledTerm uint64
	if led {
		ledTerm = n.cluster.Term()
	}
	f.NewLeader = n.ledTerm.Swap(ledTerm) != ledTerm && led
	f.Leaderless = !led || (f.NewLeader && f.NoLease)
	f.NoRestart = unsealed && n.vault.Seal.RestartTrouble() != ""
	f.ConsensusTrouble, f.MayDecrypt = plane.Proposer.Trouble() != nil, len(control.Holding(s))
	f.Manual, f.BackupsDeclined = n.lastManualBackup(), n.cfg.Backup.None
	f.Network, f.FeatureLevel, f.Labels = []topology.View{plane.Network()}, s.FeatureLevel(), map[fsm.NodeID]string{}
	f.Unresolved = n.cluster.Unresolved()
	for _, l := range n.cluster.Links() {
		if l.Impaired && l.Via == "" {
			f.Impaired = append(f.Impaired, string(l.To))
		}
	}
	roster, _ := s.Roster()
	for _, m := range s.Nodes() {
		f.Labels[m.ID] = m.Datacenter
		if m.RemovedAt == 0 && !m.Witness && !control.Enrolled(s, roster, m.ID) {
			f.Unenrolled++
		}
	}
	f.HostCertificate = n.hosts.NotAfter()
	f.Certificate = n.certificateEnd()
	for _, m := range s.Nodes() {
		if n.cfg.Gossip.Bind != "" && m.RemovedAt == 0 && m.ID != plane.Node && plane.Peers.Gossip(m.ID) != "alive" {
			f.Gone = append(f.Gone, string(m.ID))
		}
	}
	for _, r := range n.feeds.Status() {
		if r.Err != nil || r.Behind > warnBehind {
			f.Receivers++
		}
	}
	if n.backups != nil && (mastered || !f.Complete) { // without a master none is made
		b := n.backups.Status()
		f.BackupEvery, f.BackupAt, f.BackupFailed = b.Every, b.At, b.Error != ""
		f.Unsaved = n.backups.Unsaved()
	}
	return f
}

// dates are this node's entries of the calendar. Estimates are cut to the hour, so that the pages of a listing agree.
func (n *node) dates() calendar.NodeDates {
	now, _ := n.vault.Control.Clock.Known()
	estimate := func(in time.Duration) fsm.Time {
		if in == 0 || in > fsm.MaxPeriod {
			return 0
		}
		return fsm.TimeOf(now.Add(in).Truncate(time.Hour))
	}
	d := calendar.NodeDates{
		Certificate: fsm.TimeOf(n.certificateEnd()), HostCertificate: fsm.TimeOf(n.hosts.NotAfter()),
		DiskFull: estimate(n.disk.Report().FullIn), UsageLogFull: estimate(n.usageFullIn()),
	}
	for _, a := range n.alerts.Raised() {
		d.Raised = append(d.Raised, a.Name)
	}
	return d
}

// certificateEnd is when the node's certificate for clients expires; zero: it has none.
func (n *node) certificateEnd() time.Time {
	if shown := n.shown.now.Load(); shown != nil && !n.cfg.Witness {
		return notAfter(shown.Certificate[0])
	}
	return time.Time{}
}

// recordAlert puts a change into the usage log, from which every receiver is sent it.
func (n *node) recordAlert(ctx context.Context, a alert.Alert, raised bool) bool {
	action, r := feed.Cleared, a.Rule()
	if raised {
		action = feed.Raised
	}
	durable := n.usage.AppendAlert(action, a.What, usage.Alert{Name: a.Name, Severity: r.Severity, ID: fmt.Sprintf("%s/%s/%d", n.cfg.Node, a.Name, a.Since), Why: r.Why, Next: r.Next})
	if durable == nil {
		return false
	}
	select {
	case <-durable:
	case <-ctx.Done(): // the usage log ends after the alerts, and writes what it has
	}
	return true
}

func (n *node) alertGauges(p metrics.Scrape) {
	raised := n.alerts.Raised()
	for _, r := range alert.Rules {
		if !r.Watched() {
			continue
		}
		is := slices.ContainsFunc(raised, func(a alert.Alert) bool { return a.Name == r.Name })
		p.Flag("conclave_alert", "1 while this node has raised an alert; conclave alerts says what to do.", is,
			"name", r.Name, "severity", r.SeverityOnNode())
	}
}

// levelTrouble is nodesocket.HealthReport.Level.
func (n *node) levelTrouble() string {
	what := alert.Describe(alert.LevelTooLow, alert.Facts{Summary: alert.Summary{FeatureLevel: n.replica.State().FeatureLevel()}})
	if what == "" {
		return ""
	}
	return what + ", and serves no application until an administrator runs: " + alert.Alert{Name: alert.LevelTooLow}.Rule().Next
}
