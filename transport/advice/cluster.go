package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/quote"
)

// WarnBefore is how long before its end a certificate is warned of.
const WarnBefore = 30 * 24 * time.Hour

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Warnings is what somebody should do something about, each with what to do; for people, and for monitoring.
func Warnings(s *vaultpb.StatusReply, now time.Time) []string {
	all := []string{}
	warn := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if sealed := sealedNodes(s); s.GetRosterVersion() == 0 {
		warn("there is no master key yet, so no key can be made or used; custodians make it with: conclave ceremony generate")
	} else if len(sealed) > 0 {
		warn("sealed: %s; no key can be used there until custodians come: conclave ceremony unseal", strings.Join(sealed, ", "))
	} else if serving := standing(s, "serving"); len(serving) == 0 {
		warn("no node uses keys now")
	}
	if drained := append(standing(s, "drained"), standing(s, "draining")...); len(drained) > 0 {
		warn("taken out of service: %s; no key is used there until somebody says: conclave node undrain NODE", strings.Join(drained, ", "))
	}
	if until := s.GetAdministratorsUntil(); until == nil {
		warn("no administrator's certificate is valid; custodians appoint an administrator with: conclave ceremony appoint")
	} else if until := until.AsTime(); until.Sub(now) < WarnBefore {
		warn("the last administrator's certificate ends on %s; its holder renews it with: conclave pki renew", date(until))
	}
	if keys, left := s.GetKeys(), s.GetKeysLeft(); scarce(keys, left) {
		warn("the cluster has %d keys and room for %d more; destroy those that nobody needs any more: conclave key destroy", keys, left)
	}
	if names, left := s.GetKeys()+s.GetDestroyedKeys(), s.GetNamesLeft(); scarce(names, left) {
		warn("%d names are taken by living and destroyed keys for ever, and %d are left; plan another cluster for further keys", names, left)
	}
	if held := s.GetHeldSince(); held != nil {
		warn("keys from before %s are held, because the cluster began epoch %d without its latest entries; release those that were not revoked: conclave key release", date(held.AsTime()), s.GetEpoch())
	}
	for _, g := range s.GetMayDecrypt() {
		warn("%s, against restrictions that it has not heard of (%d); they are done when it is back, or then; see: conclave help classes", MayDecrypt(g), g.GetRestrictions())
	}
	for _, n := range s.GetNodes() {
		if n.GetError() != "" {
			warn("node %s: %s", n.GetId(), n.GetError())
		}
		if n.GetDiskTrouble() != "" {
			warn("node %s: %s; free space or enlarge the disk", n.GetId(), n.GetDiskTrouble())
		}
		if n.GetSyslogTrouble() != "" {
			warn("node %s: %s; see: conclave help siem", n.GetId(), quote.Line(n.GetSyslogTrouble()))
		}
		if n.GetAnchorTrouble() != "" {
			warn("node %s: %s; see: conclave help audit", n.GetId(), quote.Line(n.GetAnchorTrouble()))
		}
		switch {
		case n.GetUsageTrouble() == "":
		case n.GetDiskTrouble() != "": // a larger log would be no help
			warn("node %s: %s; set up or repair its archive (conclave help archive), or free other space", n.GetId(), quote.Line(n.GetUsageTrouble()))
		default:
			warn("node %s: %s; set up or repair its archive (conclave help archive), or raise usage_log.max_mib", n.GetId(), quote.Line(n.GetUsageTrouble()))
		}
	}
	all = slices.Concat(all, RotationWarnings(s), custodyWarnings(s, now), DatacenterRisks(s))
	all = append(all, RosterRemarks(s.GetNodes(), s.GetRosterGone(), s.GetRosterVersion() > 0)...)
	return append(all, backupWarnings(s.GetNodes(), now)...)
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

// restartShown is for how long the status tells of a restart without custodians.
const restartShown = time.Hour

// custodyWarnings are about drills, and about restarts without custodians.
func custodyWarnings(s *vaultpb.StatusReply, now time.Time) (all []string) {
	if exposure := s.GetMasterExposure(); exposure != "" {
		remedy := "only a new master helps: conclave ceremony rotate-master"
		if len(RotationWarnings(s)) > 0 {
			remedy = "finish the rotation of the master, and then look again"
		}
		all = append(all, quote.Line(exposure)+"; "+remedy)
	}
	for _, d := range s.GetDrillsOverdue() {
		all = append(all, fmt.Sprintf("custodian %s last showed the share on %s; it is time for: conclave ceremony drill --identity FILE", d.GetCustodian(), date(d.GetAt().AsTime())))
	}
	for _, n := range s.GetNodes() {
		switch why := quote.Line(n.GetRestartTrouble()); {
		case why != "" && n.GetSealed():
			all = append(all, fmt.Sprintf("node %s has not unsealed itself: %s", n.GetId(), why))
		case why != "":
			all = append(all, fmt.Sprintf("node %s would need custodians after a restart: %s; an unseal now mends that: conclave ceremony unseal", n.GetId(), why))
		}
		if at := n.GetRestartedAt(); at != nil && now.Sub(at.AsTime()) < restartShown {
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
	case now.Sub(b.GetAt().AsTime()) > 2*b.GetEvery().AsDuration():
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

// scarce is what four fifths are taken of: who has so many keys needs months to do something about it.
func scarce(taken, left uint64) bool { return left <= taken/4 }
