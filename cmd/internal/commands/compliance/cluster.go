package compliance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The checks of people, rights and nodes. What each one claims is in the table of checks.go.

// custodians reports false if the roster is not known.
func (f *facts) custodians(t *tally) (fsm.Roster, bool) {
	r := f.roster.read(t)
	if f.roster.gap == nil {
		t.seen = fmt.Sprintf("%d of %d custodians are needed, by roster version %d", r.Threshold, len(r.Custodians), r.Version)
	}
	return r, f.roster.gap == nil
}

func splitKnowledge(f *facts, a arguments, t *tally) {
	if r, ok := f.custodians(t); ok && int(r.Threshold) < a.number("threshold") {
		t.problem("the threshold is %d", r.Threshold)
	}
	// No profile demands a post-quantum master key, so this is evidence and does not change the verdict.
	if master := advice.MasterKey(f.status); t.seen != "" && master != "" {
		t.seen += "; the master key is " + master
	}
	if exposure := f.status.GetMasterExposure(); exposure != "" {
		t.problem("%s", exposure)
	}
}

func spareCustodian(f *facts, _ arguments, t *tally) {
	if r, ok := f.custodians(t); ok && int(r.Threshold) >= len(r.Custodians) {
		t.problem("all custodians are needed")
	}
}

func custodiansIndependent(f *facts, _ arguments, t *tally) {
	r, ok := f.custodians(t)
	if !ok {
		return
	}
	if why := r.Dependence(); why != "" {
		t.problem("%s; the reason given: %s", why, r.Exception)
	}
	for _, c := range r.Custodians {
		if c.Declared.Person == "" {
			t.gap("%s has not declared a full name and a superior", c.Name)
		}
	}
}

func custodiansDrilled(f *facts, _ arguments, t *tally) {
	f.custodians(t)
	for _, d := range f.status.GetDrillsOverdue() {
		t.problem("%s last showed the share on %s", d.GetCustodian(), plain.Day(d.GetAt().AsTime()))
	}
}

// credential is a certificate or a token that is valid.
type credential struct {
	kind, id, role, name string
	from, until          time.Time
}

func (f *facts) credentials(t *tally) (valid []credential) {
	for _, c := range f.certificates.read(t) {
		if !c.GetRevoked() && c.GetNotAfter().AsTime().After(f.now) {
			valid = append(valid, credential{"certificate", c.GetSerial(), c.GetRole(), c.GetName(), c.GetNotBefore().AsTime(), c.GetNotAfter().AsTime()})
		}
	}
	for _, c := range f.tokens.read(t) {
		if !c.GetRevoked() && c.GetExpiresAt().AsTime().After(f.now) {
			valid = append(valid, credential{"token", c.GetId(), c.GetRole(), c.GetName(), c.GetCreatedAt().AsTime(), c.GetRenewableUntil().AsTime()})
		}
	}
	t.looked(len(valid), "valid certificates and tokens")
	return valid
}

func administrators(f *facts, a arguments, t *tally) {
	names := map[string]bool{}
	for _, c := range f.credentials(t) {
		if c.role == string(fsm.RoleAdministrator) {
			names[c.name] = true
		}
	}
	t.seen = fmt.Sprintf("administrators: %d (%s)", len(names), strings.Join(slices.Sorted(maps.Keys(names)), ", "))
	if len(names) > a.number("max") {
		t.problem("there are %d", len(names))
	}
}

func credentialLife(f *facts, a arguments, t *tally) {
	for _, c := range f.credentials(t) {
		if c.until.Sub(c.from) > a.period("max")+warrant.Backdate { // a certificate begins before it was made
			t.problem("%s %s of %s/%s: from %s to %s", c.kind, c.id, c.role, c.name, plain.Day(c.from), plain.Day(c.until))
		}
	}
}

// eachGrant visits those that allow. The function says what is wrong with one; empty: nothing.
func (f *facts) eachGrant(t *tally, wrong func(*vaultpb.Grant) string) {
	grants := f.grants.read(t)
	for _, g := range grants {
		if why := wrong(g); why != "" {
			t.problem("grant %s to %s on %s: %s", g.GetId(), g.GetWho(), g.GetPath(), why)
		}
	}
	t.looked(len(grants), "grants")
}

func grantsReviewed(f *facts, a arguments, t *tally) {
	f.eachGrant(t, func(g *vaultpb.Grant) string {
		last := g.GetMadeAt().AsTime()
		if g.GetReviewedAt() != nil {
			last = g.GetReviewedAt().AsTime()
		}
		switch {
		case f.now.Sub(last) > a.period("max"):
			return "made or last confirmed on " + plain.Day(last)
		case g.GetReviewBy().AsTime().Before(f.now):
			return "its review was due on " + plain.Day(g.GetReviewBy().AsTime())
		}
		return ""
	})
	for _, k := range f.keys.read(t) {
		if slices.ContainsFunc(k.GetLabels(), func(l *vaultpb.Label) bool { return l.GetName() == fsm.UsersLabel && l.GetValue() != "" }) {
			t.gap("%s gives rights by its label %s, which no review covers: conclave review start --convert-labels", k.GetName(), fsm.UsersLabel)
		}
	}
}

func grantsCurrent(f *facts, _ arguments, t *tally) {
	f.eachGrant(t, (*vaultpb.Grant).GetOrphaned)
	orphans := f.orphans.read(t)
	for _, k := range f.keys.read(t) {
		for _, user := range cli.UsersOf(k) {
			if why := orphans[user]; why != "" {
				t.problem("the label %s of %s: %s", fsm.UsersLabel, k.GetName(), why)
			}
		}
	}
}

// aboutKeys reports whether a grant gives anything that a path could limit. The rest can only be granted on '*'.
func aboutKeys(g *vaultpb.Grant) bool {
	rule := fsm.Rule{Actions: g.GetActions()}
	for d := range fsm.Deeds() {
		if d.Scoped() && rule.Names(d) {
			return true
		}
	}
	// An action of a newer release may be about keys.
	return slices.ContainsFunc(rule.Actions, func(name string) bool { _, err := fsm.ParseAction(name); return err != nil })
}

func grantsNarrow(f *facts, _ arguments, t *tally) {
	classes := map[string]map[string]bool{} // in use, by who has a grant on them
	for _, g := range f.grants.value {
		if class, is := fsm.Scope(g.GetPath()).Class(); is && f.classesInUse[class] {
			if classes[g.GetWho()] == nil {
				classes[g.GetWho()] = map[string]bool{}
			}
			classes[g.GetWho()][class] = true
		}
	}
	f.eachGrant(t, func(g *vaultpb.Grant) string {
		scope, actions := fsm.Scope(g.GetPath()), strings.Join(g.GetActions(), ", ")
		switch class, byClass := scope.Class(); {
		case scope == fsm.Everything && aboutKeys(g):
			return actions
		case !byClass || len(classes[g.GetWho()]) < len(f.classesInUse):
		case f.keys.gap != nil: // a key that was not seen may have another class
			t.gap("grant %s to %s on %s may reach every key: %v", g.GetId(), g.GetWho(), scope, f.keys.gap)
		case f.classesInUse[class]:
			return actions + "; the grants on classes to that name reach every key"
		}
		return ""
	})
}

func silent(n *vaultpb.NodeStatus) bool { return n.GetError() != "" || n.GetRole() == "unreachable" }

// answering are the nodes that said how they are. Each other one is a gap.
func (f *facts) answering(t *tally) (nodes []*vaultpb.NodeStatus) {
	for _, n := range f.status.GetNodes() {
		if silent(n) {
			t.gap("node %s did not answer", n.GetId())
		} else {
			nodes = append(nodes, n)
		}
	}
	t.looked(len(nodes), "nodes that answered")
	return nodes
}

func nodeHardware(f *facts, _ arguments, t *tally) {
	f.answering(t) // of a silent node the cluster knows only what it once had
	f.noteBoundary(t)
	for _, n := range f.nodes.read(t) {
		if !n.GetHardwareSafe() && n.GetStanding() != "witness" {
			t.problem("node %s: %s", n.GetId(), n.GetHsm())
		}
	}
}

// noteBoundary adds to the evidence. The verdict stays, because the checks claim only that the devices are hardware.
func (f *facts) noteBoundary(t *tally) {
	if gaps := advice.BoundaryGaps(f.status.GetNodes()); t.seen != "" && gaps != "" {
		t.seen += "; " + gaps
	}
}

func datacenters(f *facts, _ arguments, t *tally) {
	voters, lost, serving := 0, map[string]int{}, map[string]bool{}
	if f.answering(t); t.gaps.count > 0 {
		return
	}
	for _, n := range f.status.GetNodes() {
		if n.GetVoter() {
			voters++
			lost[n.GetDatacenter()]++
		}
		if n.GetStanding() == "serving" {
			serving[n.GetDatacenter()] = true
		}
	}
	for _, place := range slices.Sorted(maps.Keys(lost)) {
		if left := voters - lost[place]; left <= voters/2 {
			t.problem("without %s, %d of %d voters are left", place, left, voters)
		}
	}
	if len(serving) < 2 {
		t.problem("nodes use keys in fewer than two datacenters")
	}
}

func backup(f *facts, a arguments, t *tally) {
	var last time.Time
	for _, n := range f.answering(t) {
		if at := n.GetBackup().GetAt(); at != nil && at.AsTime().After(last) {
			last, t.seen = at.AsTime(), fmt.Sprintf("the latest is of node %s, at %s", n.GetId(), plain.Stamp(at.AsTime()))
		}
	}
	switch {
	case t.gaps.count > 0: // a silent node may be the one that makes them
	case last.IsZero():
		t.problem("no node has made one")
	case f.now.Sub(last) > a.period("max"):
		t.problem("the latest is too old")
	}
}

func logsWorking(f *facts, _ arguments, t *tally) {
	for _, n := range f.answering(t) {
		for _, trouble := range []string{n.GetUsageTrouble(), n.GetAnchorTrouble(), n.GetSyslogTrouble(), n.GetDiskTrouble()} {
			if trouble != "" {
				t.problem("node %s: %s", n.GetId(), trouble)
			}
		}
	}
}

func logAgreed(f *facts, _ arguments, t *tally) {
	heads := f.heads.read(t)
	for _, h := range heads {
		if !h.agrees {
			t.problem("node %s: its %d records are not those of the checkpoint", h.node, h.size)
		}
	}
	t.looked(len(heads), "heads of nodes")
}
