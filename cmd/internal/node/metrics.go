package node

import (
	"context"
	"crypto/x509"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/transport/traces"
)

// maxWorn bounds the keys that a scrape counts one by one.
const maxWorn = 1000

// newRegistry has the numbers of the node, its process and Go's runtime.
func (n *node) newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(metrics.Gauges(n.gauges), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collectors.NewGoCollector())
	return r
}

// gauges says how this node is. It asks no other node and does not walk the catalog. The rules and the dashboard in scripts/package/monitoring read these names.
func (n *node) gauges(p metrics.Scrape) {
	ready := n.vault.Seal.Ready() // first: it notices a device that lost the master
	plane, s := n.vault.Control, n.replica.State()
	clock, _ := plane.Clock.Known()
	now := fsm.TimeOf(clock)
	self, member := s.Node(plane.Node)
	_, led := n.cluster.Leader()

	p.Gauge("conclave_node_info", "Who this node is.", 1, "node", n.cfg.Node, "datacenter", n.cfg.Datacenter, "cluster_id", s.ClusterID(), "version", n.version)
	p.Flag("conclave_serving", "1 if the node uses keys now, as /healthz says.", ready == nil)
	p.Flag("conclave_should_serve", "1 unless the node is a witness, drained or removed.", member && s.Standing(self) == fsm.StandingServing)
	p.Flag("conclave_sealed", "1 if the node waits for custodians.", n.vault.Seal.Unsealed(s) != nil)
	p.Flag("conclave_lease_valid", "1 if the node holds a serving lease.", plane.Lease().Valid())
	p.Flag("conclave_is_leader", "1 if this node leads.", n.cluster.IsLeader())
	p.Flag("conclave_has_leader", "1 if this node knows a leader.", led)
	p.Gauge("conclave_raft_term", "The term, which grows with each election.", float64(n.cluster.Term()))
	p.Gauge("conclave_applied_index", "The last entry that this node has applied. Its lag is the distance to the highest of all nodes.", float64(s.Applied()))
	for _, m := range s.Nodes() {
		gone := n.cfg.Gossip.Bind != "" && m.RemovedAt == 0 && plane.Peers.Gossip(m.ID) != "alive"
		p.Flag("conclave_member_gone", "1 if this node gossips and does not hear a member. This covers witnesses, which cannot be scraped.", gone, "member", string(m.ID))
	}
	for _, m := range s.Nodes() {
		var at int64
		if m.Restart != nil {
			at = m.Restart.At.Time().Unix()
		}
		p.Gauge("conclave_member_restarted_timestamp_seconds", "When a member last got its restart key back, and needed no custodian; 0: never.", float64(at), "member", string(m.ID))
	}
	overdue := slices.DeleteFunc(s.Ceremonies().Drills(), func(d fsm.Drill) bool { return !d.Overdue(now) })
	p.Gauge("conclave_drills_overdue", "Custodians who have not shown their share for 180 days.", float64(len(overdue)))
	p.Flag("conclave_master_exposed", "1 if a copy of a node, or shares of an aborted ceremony, open the master; conclave status says which.", s.Ceremonies().Exposure() != "")
	p.Flag("conclave_master_rotating", "1 from a new master until every node has erased the former one.", s.Rotation().Step(s) != fsm.StepDone)
	n.restrictionGauges(p, s, now)

	trouble := func(part string, is bool) {
		p.Flag("conclave_trouble", "1 if a part of the node needs attention; conclave status says why.", is, "part", part)
	}
	trouble("clock", plane.Clock.Alarm() != "")
	trouble("consensus", plane.Proposer.Trouble() != nil)
	trouble("lifecycle_log", n.replica.Differs() != nil)
	trouble("usage_log", n.usage.Trouble() != "")
	_, behind := n.archiveStatus()
	trouble("archive", behind != nil)
	n.archiveGauges(p)
	trouble("syslog", n.syslogTrouble() != "")
	for _, f := range n.feeds.Status() {
		p.Gauge("conclave_syslog_behind_seconds", "Time since a receiver (syslog, webhook or file) had read all there was.", f.Behind.Seconds(), "receiver", f.Name)
	}

	n.alertGauges(p)
	n.fitnessGauges(p)

	keys, dates := s.CountKeys(), s.Schedule()
	worn := dates.CountWorn(maxWorn)
	p.Gauge("conclave_keys", "Keys that are not destroyed, the cluster's own included.", float64(keys.Living))
	p.Gauge("conclave_keys_left", "Keys that can still be made.", float64(min(keys.Left(), keys.NamesLeft())))
	p.Gauge("conclave_rotations_due", "Rotations that are due within 7 days, the overdue ones included.", float64(worn+dates.Count(now.Add(7*24*time.Hour), fsm.DueRotate)))
	p.Gauge("conclave_rotations_overdue", "Rotations whose date or number of uses has passed.", float64(worn+dates.Count(now, fsm.DueRotate)))
	p.Gauge("conclave_transitions_overdue", "Activations, deactivations and destructions whose date has passed.",
		float64(dates.Count(now, fsm.DueActivate, fsm.DueDeactivate, fsm.DueProcessingEnd, fsm.DueDestroy, fsm.DueWithdraw, fsm.DueRetire)))

	expiry := func(of string, t time.Time) {
		p.Time("conclave_certificate_expiry_timestamp_seconds", "When the certificate of this node, of the authority, or of the last administrator ends; 0 if there is none.", t, "certificate", of)
	}
	expiry("node", notAfter(n.shown.now.Load().Certificate[0]))
	expiry("authority", notAfter(s.Cluster().Authority.Certificate))
	expiry("administrator", s.AdministratorsUntil(now).Time())
	p.Gauge("conclave_clients_expiring", "Clients whose certificates and tokens are all in the last tenth of their life.", float64(dates.CountExpiring(now)))

	p.Flag("conclave_backup_declined", "1 if this node's settings say backup: none.", n.cfg.Backup.None)
	if n.backups != nil {
		b := n.backups.Status()
		p.Time("conclave_backup_timestamp_seconds", "When this node saved its last good backup; 0 if never.", b.At)
		p.Gauge("conclave_backup_interval_seconds", "The setting backup.every.", b.Every.Seconds())
		p.Flag("conclave_backup_failed", "1 if this node's latest backup failed.", b.Error != "")
	}

	disk, left := n.disk.Report(), math.Inf(1)
	if disk.Low {
		left = 0
	} else if disk.FullIn != 0 {
		left = disk.FullIn.Seconds()
	}
	p.Gauge("conclave_disk_free_bytes", "Free space on the disk of the data directory.", float64(disk.Free))
	p.Gauge("conclave_disk_size_bytes", "Size of the disk of the data directory.", float64(disk.Total))
	p.Gauge("conclave_disk_time_left_seconds", "Time until the disk is so full that new keys are refused; +Inf if it is not known to fill.", left)
}

// fitnessGauges cover the other members too, because a node whose HSM fails cannot be scraped.
func (n *node) fitnessGauges(p metrics.Scrape) {
	for id, f := range n.cluster.MemberFitness() {
		if f.DiskLatency > 0 {
			p.Gauge("conclave_member_fsync_seconds", "Time of an fsync on a member's disk, over the last half minute; absent if unknown.",
				f.DiskLatency.Seconds(), "member", string(id))
		}
		for part, is := range map[string]bool{"disk": f.DiskSlow, "hsm": f.DeviceFails, "link": f.FaultyLinks > 0} {
			p.Flag("conclave_member_unfit", "1 if a member's disk is slow, its HSM fails, or one of its links is faulty.",
				is, "member", string(id), "part", part)
		}
	}
}

// restrictionGauges say what is not yet in force, and for how long this node could do without the others.
func (n *node) restrictionGauges(p metrics.Scrape, s *fsm.State, now fsm.Time) {
	plane := n.vault.Control
	var waited time.Duration
	for _, b := range s.Barriers().Pending() {
		waited = max(waited, now.Sub(b.At))
	}
	for _, g := range s.Graces().All() {
		if held, oldest := s.Graces().Held(g); held > 0 {
			waited = max(waited, now.Sub(oldest))
		}
	}
	p.Gauge("conclave_restriction_pending_seconds", "Age of the oldest order that is not yet in force on every node; 0 if there is none.", waited.Seconds())

	var grace time.Duration
	if g := s.Graces().Of(plane.Node, plane.Boot); g != nil && plane.MayUse(s) == nil {
		grace = max(0, g.Length-(plane.Elapsed()-g.Asked))
	}
	p.Gauge("conclave_grace_seconds", "For how long this node would still decrypt without a quorum, by the class that allows it longest; 0: not at all.", grace.Seconds())
}

// notAfter is when a certificate ends; zero if it is none.
func notAfter(der []byte) time.Time {
	if c, err := x509.ParseCertificate(der); err == nil {
		return c.NotAfter
	}
	return time.Time{}
}

// openTraces makes a tracer if the configuration wants one.
func (n *node) openTraces(ctx context.Context) (err error) {
	want := n.cfg.Traces
	if want.Endpoint == "" {
		return nil
	}
	cfg := traces.Config{Endpoint: want.Endpoint, Sample: want.Sample, Node: n.cfg.Node, Version: n.version, Logger: n.log}
	if want.CAFile != "" {
		text, err := stall.Read(ctx, want.CAFile, textfile.ReadPEM)
		if err != nil {
			return fmt.Errorf("traces.ca_file: %w", err)
		}
		if cfg.Roots = x509.NewCertPool(); !cfg.Roots.AppendCertsFromPEM(text) {
			return fmt.Errorf("traces.ca_file: %s has no certificate; give the collector's CA certificate as PEM", want.CAFile)
		}
	}
	n.tracer, err = traces.Open(ctx, cfg)
	return err
}
