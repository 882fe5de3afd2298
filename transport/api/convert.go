package api

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// each converts a list; nil stays nil.
func each[D, P any](list []D, convert func(D) P) []P {
	if list == nil {
		return nil
	}
	out := make([]P, len(list))
	for i, item := range list {
		out[i] = convert(item)
	}
	return out
}

// stamp leaves absent times absent.
func stamp(t fsm.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t.Time())
}

func moment(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

func duration(d *durationpb.Duration) time.Duration {
	if d == nil {
		return 0
	}
	return d.AsDuration()
}

// period leaves no duration absent.
func period(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

func momentOrNil(t *timestamppb.Timestamp) *fsm.Time {
	if t == nil {
		return nil
	}
	at := fsm.TimeOf(t.AsTime())
	return &at
}

var nodeActions = map[vaultpb.NodeAction]members.NodeAction{
	vaultpb.NodeAction_NODE_ACTION_DRAIN:   members.NodeDrain,
	vaultpb.NodeAction_NODE_ACTION_UNDRAIN: members.NodeUndrain,
	vaultpb.NodeAction_NODE_ACTION_REMOVE:  members.NodeRemove,

	vaultpb.NodeAction_NODE_ACTION_REMOVE_IF_SAFE: members.NodeRemoveIfSafe,
}

func eventToPB(e fsm.Event) *vaultpb.Event {
	return &vaultpb.Event{
		Leaf: e.Leaf, Index: e.Index, Time: stamp(e.Time), Actor: string(e.Actor), Action: string(e.Action), Subject: e.Subject, SubjectId: e.SubjectID,
		Version: uint32(e.Version), From: e.From, To: e.To, Reason: e.Reason, RequestId: string(e.RequestID), Detail: e.Detail,
	}
}

func eventsToPB(p record.EventPage) *vaultpb.EventList {
	return &vaultpb.EventList{Items: each(p.Events, eventToPB), NextPageToken: p.Next, Index: p.Index, Archived: archivedToPB(p.Archived)}
}

func nodeName(n fsm.NodeID) string { return string(n) }

func nodeStatusToPB(n members.NodeStatus) *vaultpb.NodeStatus {
	return &vaultpb.NodeStatus{
		Id: string(n.ID), Addr: n.Addr, Datacenter: n.Datacenter, Hsm: n.HSM, HsmLibrary: n.Library, Sealed: n.Sealed, Role: n.Role, Applied: n.Applied, Digest: n.Digest,
		DigestIndex: n.DigestIndex, Standing: n.Standing, InRoster: n.InRoster, Voter: n.Voter, Lease: n.Lease, Term: n.Term, Error: n.Error, Version: n.Version,
		RestartTrouble: n.RestartTrouble, RestartKeepers: each(n.RestartKeepers, nodeName), RestartedAt: stamp(n.RestartedAt), RotationTrouble: n.RotationTrouble,
		Understands: n.Understands, Backup: backupStatusToPB(n.Backup),
		DiskFree: n.DiskFree, DiskTotal: n.DiskTotal, DiskFullIn: period(n.DiskFullIn), DiskTrouble: n.DiskTrouble, UsageTrouble: n.UsageTrouble, SyslogTrouble: n.SyslogTrouble,
		AnchorTrouble: n.AnchorTrouble,
		TangAddr:      n.TangAddr,
		Seal:          string(n.Seal), Network: n.Network.Setting, AcrossSites: n.Network.AcrossSites, Links: each(n.Network.Links, nodeLinkToPB),
		Fitness: fitnessToPB(n.Fitness), Behind: n.Behind, HostChecks: each(n.HostChecks, hostCheckToPB),
	}
}

func hostCheckToPB(c members.HostCheck) *vaultpb.HostCheck {
	return &vaultpb.HostCheck{Name: c.Name, Status: c.Status, Found: c.Found, Advice: c.Advice}
}

func fitnessToPB(f *topology.Fitness) *vaultpb.NodeFitness {
	if f == nil {
		return nil
	}
	return &vaultpb.NodeFitness{
		DiskLatency: period(f.DiskLatency), DiskSlow: f.DiskSlow, DiskStalled: f.DiskStalled, DeviceFails: f.DeviceFails,
		FaultyLinks: f.FaultyLinks,
	}
}

func nodeLinkToPB(l topology.Link) *vaultpb.NodeLink {
	return &vaultpb.NodeLink{
		To: string(l.To), RoundTrip: period(l.RoundTrip), Steady: l.Steady, Distant: l.Distant, Silent: l.Silent, Via: string(l.Via),
	}
}

func alertToPB(a alert.Alert) *vaultpb.Alert {
	r := a.Rule()
	return &vaultpb.Alert{Name: a.Name, Severity: r.Severity, Node: a.Node, Since: stamp(a.Since), What: a.What, Why: r.Why, Next: r.Next}
}

func backupStatusToPB(b *members.BackupStatus) *vaultpb.BackupStatus {
	if b == nil {
		return nil
	}
	return &vaultpb.BackupStatus{At: stamp(fsm.TimeOf(b.At)), Index: b.Index, Every: period(b.Every), Error: b.Error, Verified: b.Verified}
}

func nodeToPB(n members.ListedNode) *vaultpb.Node {
	return &vaultpb.Node{
		Id: string(n.ID), Addr: n.APIAddr, ClusterAddr: n.ClusterAddr, Datacenter: n.Datacenter, Hsm: n.Device.HSM, HsmLibrary: n.Device.Library,
		Standing: n.Standing.String(), HardwareSafe: n.Device.HardwareSafe, Algorithms: n.Device.Algorithms, Lacks: each(n.Device.Lacks, lackToPB), JoinedAt: stamp(n.JoinedAt), Gossip: n.Gossip, Voter: n.Voter, InRoster: n.InRoster, ExchangeKey: n.ExchangeKey, InvitedWith: n.With,
		Fingerprint:  n.RosterNode().Fingerprint().Spoken("-"),
		Capabilities: capabilitiesToPB(n.Device),
	}
}

func lackToPB(l fsm.Lack) *vaultpb.Lack { return &vaultpb.Lack{Algorithm: l.Algorithm, Why: l.Why} }

func certificateToPB(c fsm.Certificate) *vaultpb.Certificate {
	return &vaultpb.Certificate{
		Serial: c.Serial, Role: string(c.Role), Name: c.Name, NotBefore: stamp(c.NotBefore), NotAfter: stamp(c.NotAfter),
		Revoked: c.RevokedAt != 0, Reason: c.Reason, KeySha256: c.Key.String(), IssuedBy: string(c.By), IssuedWith: c.With, Origin: c.Origin,
		RevokedIndex: c.RevokedAt,
	}
}

func recordToPB(r record.Record) *vaultpb.Record {
	return &vaultpb.Record{Leaf: r.Leaf, Data: r.Data, Hash: r.Hash}
}

func headToPB(h record.Head) *vaultpb.TreeHead {
	return &vaultpb.TreeHead{
		Node: string(h.Node), Size: h.Size, Root: h.Root, Index: h.Index, Error: h.Error, Floor: floorToPB(h.Floor),
		Differs: h.Differs,
	}
}

// capabilitiesToPB puts beside what a device can do what it cannot, and why.
func capabilitiesToPB(d fsm.Device) []*vaultpb.Capability {
	return each(d.Capabilities, func(c fsm.Capability) *vaultpb.Capability {
		pb := &vaultpb.Capability{Algorithm: c.Algorithm, Operations: c.Operations}
		if i := slices.IndexFunc(d.Lacks, func(l fsm.Lack) bool { return l.Algorithm == c.Algorithm }); i >= 0 {
			pb.Missing, pb.Why = d.Lacks[i].Operations, d.Lacks[i].Why
		}
		return pb
	})
}
