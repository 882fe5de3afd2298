package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// WarnBefore is how long before its end a certificate is warned of.
const WarnBefore = 30 * 24 * time.Hour

// MayDecrypt says until when a node decrypts without a quorum.
func MayDecrypt(g *vaultpb.Grace) string {
	return fmt.Sprintf("%s may decrypt until %s", g.GetNode(), plain.Stamp(g.GetUntil().AsTime()))
}

// RotationStep says what a rotation of the master waits for, and who does it.
func RotationStep(r *vaultpb.Rotation) string {
	switch fsm.Step(r.GetStep()) {
	case fsm.StepUnseal:
		if len(r.GetNodesWaiting()) > 0 {
			return fmt.Sprintf("the new master key has not reached %s; custodians can deliver it with: "+
				"conclave unseal --identity FILE", strings.Join(r.GetNodesWaiting(), ", "))
		}
		fallthrough
	case fsm.StepRewrap:
		return fmt.Sprintf("%d of %d key versions are rewrapped under the new master key",
			r.GetVersions()-r.GetVersionsLeft(), r.GetVersions())
	case fsm.StepBackup:
		return "all keys are rewrapped, and older backups open with the old shares only; an administrator must save a new backup and " +
			"erase the former master key: conclave ceremony retire-master --backup FILE"
	case fsm.StepErase:
		return fmt.Sprintf("the former master is not yet erased on %s; a node that is down erases it when it returns",
			strings.Join(r.GetReceiptsMissing(), ", "))
	}
	return "the former master is destroyed; after a rehearsed restore, each custodian should delete their old share: " +
		"conclave ceremony forget --identity FILE"
}

// RotationWarnings say how far a rotation of the master is, and what holds it up; nothing when none is under way.
func RotationWarnings(s *vaultpb.StatusReply) (all []string) {
	if !rotating(s) {
		return nil
	}
	for _, n := range s.GetNodes() {
		if n.GetRotationTrouble() != "" {
			all = append(all, fmt.Sprintf("node %s: %s; see: conclave help rotate-master", n.GetId(), quote.Line(n.GetRotationTrouble())))
		}
	}
	return append([]string{RotationStep(s.GetRotation())}, all...)
}

// standing are the nodes that stand so.
func standing(s *vaultpb.StatusReply, as string) (all []string) {
	for _, n := range s.GetNodes() {
		if n.GetStanding() == as {
			all = append(all, n.GetId())
		}
	}
	return all
}

// Sealed reports whether a node says that it is sealed, and could use keys otherwise. The status marks a witness, and a node that does not
// answer, as sealed too. A node that is behind does not count, because it may unseal itself when it has caught up.
func Sealed(n *vaultpb.NodeStatus) bool {
	answered := n.GetError() == "" || n.GetStanding() == "sealed" // a node that answers reports a lost HSM or a wrong clock as its error
	return n.GetSealed() && answered && !n.GetBehind() && n.GetStanding() != fsm.StandingWitness.String()
}

// sealedNodes are those that answer, could use keys, and wait for custodians. Unsealing does not help a node whose
// history differs.
func sealedNodes(s *vaultpb.StatusReply) []string {
	var all []string
	for _, n := range s.GetNodes() {
		differs := func(a *vaultpb.Alert) bool { return a.GetName() == alert.TreeDiffers && a.GetNode() == n.GetId() }
		if Sealed(n) && n.GetInRoster() && !slices.ContainsFunc(s.GetAlerts(), differs) {
			all = append(all, n.GetId())
		}
	}
	return all
}

// DatacenterRisks says what the loss of a single datacenter would stop, and what helps. Nothing where all nodes are in one: nobody there expects to survive it.
func DatacenterRisks(s *vaultpb.StatusReply) []string {
	if !holds(alert.DatacenterNeeded, alert.Facts{Summary: summaryOf(s)}) {
		return nil
	}
	var risks []string
	for _, place := range s.GetNeededDatacenters() {
		risks = append(risks, fmt.Sprintf("if datacenter %s is lost the cluster stops, because too few voters are left; start those that "+
			"are down, or add a node in another datacenter", quote.Line(place)))
	}
	if place := s.GetUnsealedDatacenter(); place != "" {
		risks = append(risks, fmt.Sprintf("if datacenter %s is lost no key can be used, because all unsealed nodes are there; custodians "+
			"can unseal the others: conclave unseal --identity FILE", quote.Line(place)))
	}
	return risks
}

// RosterRemarks say which members get no shares, and which nodes could get some and are none any more.
func RosterRemarks[N interface {
	GetId() string
	GetInRoster() bool
	GetStanding() string
}](members []N, gone []string, convened bool) (all []string) {
	without := []string{fsm.StandingRemoving.String(), fsm.StandingWitness.String()}
	for _, n := range members {
		if convened && !n.GetInRoster() && !slices.Contains(without, n.GetStanding()) {
			gone = slices.DeleteFunc(slices.Clone(gone), func(name string) bool { return name == n.GetId() }) // the same roster admits it and forgets its former keys
			all = append(all, fmt.Sprintf("node %s is not in the roster: it gets no shares, has no vote and does not act for "+
				"clients; custodians can admit it with: %s", n.GetId(),
				suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(n.GetId()))))
		}
	}
	if len(gone) > 0 {
		all = append(all, fmt.Sprintf("the roster still has %s, whose keys no longer belong to a member; custodians can sign a new roster "+
			"with: conclave ceremony roster", strings.Join(gone, ", ")))
	}
	return all
}

// newestBackup is the node that made the newest backup by itself; nil where none makes any: then people do, or another program.
func newestBackup(nodes []*vaultpb.NodeStatus) *vaultpb.NodeStatus {
	var newest *vaultpb.NodeStatus
	for _, n := range nodes {
		if b := n.GetBackup(); b != nil && (newest == nil || b.GetAt().AsTime().After(newest.GetBackup().GetAt().AsTime())) {
			newest = n
		}
	}
	return newest
}

// BackupAge says how old the newest backup is that a node made by itself; "" if there is none.
func BackupAge(nodes []*vaultpb.NodeStatus, now time.Time) string {
	newest := newestBackup(nodes)
	b := newest.GetBackup()
	if b.GetAt() == nil {
		return ""
	}
	text := fmt.Sprintf("the newest backup is %s old, by node %s", plain.Roughly(now.Sub(b.GetAt().AsTime())), newest.GetId())
	if !b.GetVerified() {
		text += ", and was not read back: download and verify it periodically"
	}
	return text
}
