package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/alert"
	"github.com/conclave-vault/conclave/vault/quote"
)

// WarnBefore is how long before its end a certificate is warned of.
const WarnBefore = 30 * 24 * time.Hour

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// detail describes a row of alert.Rules from the status, with the names that an alert must not have. It needs no waiting time,
// and works with nodes of an older release.
type detail struct {
	condition string
	lines     func(s *vaultpb.StatusReply, now time.Time) []string
}

func line(is bool, format string, args ...string) []string {
	if !is {
		return nil
	}
	values := make([]any, len(args)) // fmt takes no []string
	for i, a := range args {
		values[i] = a
	}
	return []string{fmt.Sprintf(format, values...)}
}

// perNode reports a trouble that each node describes itself.
func perNode(trouble func(*vaultpb.NodeStatus) string, remedy string) func(*vaultpb.StatusReply, time.Time) []string {
	return func(s *vaultpb.StatusReply, _ time.Time) (all []string) {
		for _, n := range s.GetNodes() {
			all = append(all, line(trouble(n) != "", "node %s: %s%s", n.GetId(), quote.Line(trouble(n)), remedy)...)
		}
		return all
	}
}

var details = []detail{
	{"master-missing", func(s *vaultpb.StatusReply, _ time.Time) []string {
		return line(s.GetRosterVersion() == 0,
			"there is no master key yet, so no key can be made or used; custodians make it with: conclave ceremony generate")
	}},
	{"node-sealed", func(s *vaultpb.StatusReply, _ time.Time) []string {
		return line(s.GetRosterVersion() > 0 && len(sealedNodes(s)) > 0,
			"sealed: %s; no key can be used there until custodians come: conclave ceremony unseal", strings.Join(sealedNodes(s), ", "))
	}},
	{"node-no-lease", func(s *vaultpb.StatusReply, _ time.Time) []string {
		return line(s.GetRosterVersion() > 0 && len(sealedNodes(s))+len(standing(s, "serving")) == 0, "no node uses keys now")
	}},
	{"node-drained", func(s *vaultpb.StatusReply, _ time.Time) []string {
		drained := append(standing(s, "drained"), standing(s, "draining")...)
		return line(len(drained) > 0,
			"taken out of service: %s; no key is used there until somebody says: conclave node undrain NODE", strings.Join(drained, ", "))
	}},
	{"administrator-ending", func(s *vaultpb.StatusReply, now time.Time) []string {
		if s.GetAdministratorsUntil() == nil {
			return []string{"no administrator's certificate is valid; custodians appoint an administrator with: conclave ceremony appoint"}
		}
		until := s.GetAdministratorsUntil().AsTime()
		return line(until.Sub(now) < alert.AuthorityWithin,
			"the last administrator's certificate ends on %s; its holder renews it with: conclave pki renew", date(until))
	}},
	{"keys-running-out", func(s *vaultpb.StatusReply, _ time.Time) []string {
		keys, names := s.GetKeys(), s.GetKeys()+s.GetDestroyedKeys()
		return append(
			line(alert.Scarce(keys, s.GetKeysLeft()), "the cluster has %s keys and room for %s more; "+
				"destroy those that nobody needs any more: conclave key destroy", fmt.Sprint(keys), fmt.Sprint(s.GetKeysLeft())),
			line(alert.Scarce(names, s.GetNamesLeft()), "%s names are taken by living and destroyed keys for ever, and %s are left; "+
				"plan another cluster for further keys", fmt.Sprint(names), fmt.Sprint(s.GetNamesLeft()))...)
	}},
	{"keys-held", func(s *vaultpb.StatusReply, _ time.Time) []string {
		return line(s.GetHeldSince() != nil, "keys from before %s are held, because the cluster began epoch %s without its latest entries; "+
			"release those that were not revoked: conclave key release", date(s.GetHeldSince().AsTime()), fmt.Sprint(s.GetEpoch()))
	}},
	{"restriction-unheard", func(s *vaultpb.StatusReply, _ time.Time) (all []string) {
		for _, g := range s.GetMayDecrypt() {
			all = append(all, fmt.Sprintf("%s, against restrictions that it has not heard of (%d); "+
				"they are done when it is back, or then; see: conclave help classes", MayDecrypt(g), g.GetRestrictions()))
		}
		return all
	}},
	{alert.NodeGone, perNode((*vaultpb.NodeStatus).GetError, "")},
	{"disk-full", perNode((*vaultpb.NodeStatus).GetDiskTrouble, "; free space or enlarge the disk")},
	{"receiver-behind", perNode((*vaultpb.NodeStatus).GetSyslogTrouble, "; see: conclave help siem")},
	{"usage-log-cut", perNode((*vaultpb.NodeStatus).GetAnchorTrouble, "; see: conclave help audit")},
	{"usage-log-full", perNode(usageTrouble, "")},
	{"master-rotation-unfinished", func(s *vaultpb.StatusReply, _ time.Time) []string { return RotationWarnings(s) }},
	{"master-exposed", exposure},
	{"drills-overdue", drillsOverdue},
	{"restart-needs-custodians", restartTroubles},
	{"node-restarted", restarts},
	{"datacenter-needed", func(s *vaultpb.StatusReply, _ time.Time) []string { return DatacenterRisks(s) }},
	{"roster-outdated", func(s *vaultpb.StatusReply, _ time.Time) []string {
		return RosterRemarks(s.GetNodes(), s.GetRosterGone(), s.GetRosterVersion() > 0)
	}},
	{"backup-old", func(s *vaultpb.StatusReply, now time.Time) []string { return backupWarnings(s.GetNodes(), now) }},
}

func usageTrouble(n *vaultpb.NodeStatus) string {
	const archive = "; set up or repair its archive (conclave help archive), or "
	switch {
	case n.GetUsageTrouble() == "":
		return ""
	case n.GetDiskTrouble() != "": // a larger log would be no help
		return n.GetUsageTrouble() + archive + "free other space"
	}
	return n.GetUsageTrouble() + archive + "raise usage_log.max_mib"
}

// Warnings is what somebody should do something about, each with what to do; for people, and for monitoring.
// A drained node is among them although it is a notice, because programs read it from the status's warnings.
func Warnings(s *vaultpb.StatusReply, now time.Time) []string {
	all := []string{}
	for _, d := range details {
		all = append(all, d.lines(s, now)...)
	}
	return all
}

// MayDecrypt says until when a node decrypts without a quorum.
func MayDecrypt(g *vaultpb.Grace) string {
	return fmt.Sprintf("%s may decrypt until %s", g.GetNode(), g.GetUntil().AsTime().Format(time.RFC3339))
}

// RotationStep says what a rotation of the master waits for, and who does it.
func RotationStep(r *vaultpb.Rotation) string {
	switch fsm.Step(r.GetStep()) {
	case fsm.StepUnseal:
		if len(r.GetNodesWaiting()) > 0 {
			return fmt.Sprintf("the new master has not reached %s; custodians give it with: conclave ceremony unseal --identity FILE", strings.Join(r.GetNodesWaiting(), ", "))
		}
		fallthrough
	case fsm.StepRewrap:
		return fmt.Sprintf("%d of %d versions of keys are rewrapped under the new master", r.GetVersions()-r.GetVersionsLeft(), r.GetVersions())
	case fsm.StepBackup:
		return "all keys are rewrapped, and older backups open with the old shares only; an administrator saves a new one, and has the former master erased: conclave ceremony retire-master --backup FILE"
	case fsm.StepErase:
		return fmt.Sprintf("the former master is not yet erased on %s; a node that is down does it when it is back", strings.Join(r.GetReceiptsMissing(), ", "))
	}
	return "the former master is destroyed; each custodian drops the old share: conclave ceremony forget --identity FILE"
}

// RotationWarnings say how far a rotation of the master is, and what holds it up; nothing when none is under way.
func RotationWarnings(s *vaultpb.StatusReply) (all []string) {
	if r := s.GetRotation(); r == nil || r.GetStep() == string(fsm.StepDone) {
		return nil
	}
	for _, n := range s.GetNodes() {
		if n.GetRotationTrouble() != "" {
			all = append(all, fmt.Sprintf("node %s: %s; see: conclave help rotate-master", n.GetId(), quote.Line(n.GetRotationTrouble())))
		}
	}
	return append([]string{RotationStep(s.GetRotation())}, all...)
}

func exposure(s *vaultpb.StatusReply, _ time.Time) (all []string) {
	if exposure := s.GetMasterExposure(); exposure != "" {
		remedy := "only a new master helps: conclave ceremony rotate-master"
		if len(RotationWarnings(s)) > 0 {
			remedy = "finish the rotation of the master, and then look again"
		}
		all = append(all, quote.Line(exposure)+"; "+remedy)
	}
	return all
}

func drillsOverdue(s *vaultpb.StatusReply, _ time.Time) (all []string) {
	for _, d := range s.GetDrillsOverdue() {
		all = append(all, fmt.Sprintf("custodian %s last showed the share on %s; it is time for: conclave ceremony drill --identity FILE", d.GetCustodian(), date(d.GetAt().AsTime())))
	}
	return all
}

func restartTroubles(s *vaultpb.StatusReply, _ time.Time) (all []string) {
	for _, n := range s.GetNodes() {
		switch why := quote.Line(n.GetRestartTrouble()); {
		case why != "" && n.GetSealed():
			all = append(all, fmt.Sprintf("node %s has not unsealed itself: %s", n.GetId(), why))
		case why != "":
			all = append(all, fmt.Sprintf("node %s would need custodians after a restart: %s; an unseal now mends that: conclave ceremony unseal", n.GetId(), why))
		}
	}
	return all
}

func restarts(s *vaultpb.StatusReply, now time.Time) (all []string) {
	for _, n := range s.GetNodes() {
		if at := n.GetRestartedAt(); at != nil && now.Sub(at.AsTime()) < alert.RestartShown {
			all = append(all, fmt.Sprintf("node %s restarted at %s and was unsealed by another; if nobody restarted it: conclave help machine-stolen", n.GetId(), at.AsTime().Format("15:04 MST")))
		}
	}
	return all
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

// sealedNodes are those that answer, could use keys, and wait for custodians.
func sealedNodes(s *vaultpb.StatusReply) []string {
	var all []string
	for _, n := range s.GetNodes() {
		if n.GetSealed() && n.GetInRoster() && n.GetError() == "" {
			all = append(all, n.GetId())
		}
	}
	return all
}

// DatacenterRisks says what the loss of a single datacenter would stop, and what helps. Nothing where all nodes are in one: nobody there expects to survive it.
func DatacenterRisks(s *vaultpb.StatusReply) []string {
	places := map[string]bool{}
	for _, n := range s.GetNodes() {
		places[n.GetDatacenter()] = true
	}
	if len(places) < 2 {
		return nil
	}
	var risks []string
	for _, place := range s.GetNeededDatacenters() {
		risks = append(risks, fmt.Sprintf("if datacenter %s is lost the cluster stops, because too few voters are left; start those that are down, or add a node in another place", quote.Line(place)))
	}
	if place := s.GetUnsealedDatacenter(); place != "" {
		risks = append(risks, fmt.Sprintf("if datacenter %s is lost no key can be used, because all unsealed nodes are there; custodians unseal the others: conclave ceremony unseal --identity FILE", quote.Line(place)))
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
			all = append(all, fmt.Sprintf("node %s is not in the roster: it gets no shares, has no vote and does not act for clients; custodians change that with: conclave ceremony roster --admit %[1]s --identity FILE", n.GetId()))
		}
	}
	if len(gone) > 0 {
		all = append(all, fmt.Sprintf("the roster still has %s, whose keys are no member's any more; custodians sign the next one with: conclave ceremony roster", strings.Join(gone, ", ")))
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

func backupWarnings(nodes []*vaultpb.NodeStatus, now time.Time) (all []string) {
	for _, n := range nodes {
		if failed := n.GetBackup().GetError(); failed != "" {
			all = append(all, fmt.Sprintf("the latest backup of node %s failed: %s", n.GetId(), failed))
		}
	}
	newest := newestBackup(nodes)
	switch b := newest.GetBackup(); {
	case newest == nil:
	case b.GetAt() == nil:
		all = append(all, fmt.Sprintf("there is no backup yet; node %s makes one as soon as it can", newest.GetId()))
	case alert.BackupOld(now.Sub(b.GetAt().AsTime()), b.GetEvery().AsDuration()):
		all = append(all, "there should be a newer backup; the log of node "+newest.GetId()+" says why there is none")
	}
	return all
}

// BackupAge says how old the newest backup is that a node made by itself; "" if there is none.
func BackupAge(nodes []*vaultpb.NodeStatus, now time.Time) string {
	newest := newestBackup(nodes)
	b := newest.GetBackup()
	if b.GetAt() == nil {
		return ""
	}
	text := fmt.Sprintf("the newest backup is %s old, by node %s", now.Sub(b.GetAt().AsTime()).Round(time.Minute), newest.GetId())
	if !b.GetVerified() {
		text += ", and was not read again: fetch it now and then, and verify it"
	}
	return text
}
