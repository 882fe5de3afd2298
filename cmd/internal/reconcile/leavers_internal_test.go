package reconcile

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// outcome is what apply does with a member whom the new file lacks.
type outcome string

const (
	memberLeaves outcome = "the member leaves"
	memberStays  outcome = "the member is kept"
	applyFails   outcome = "the member is kept, and apply fails"
)

// deniedGroup is denied the rotation of keys. No random rule names that group or that action, so a departure has the
// same outcome in every pair of files.
const deniedGroup = "crew"

// departure is a situation in which the new file drops a member of deniedGroup. The outcomes follow "Remove something"
// in docs/guides/access.md.
type departure struct {
	name        string
	gave, gives bool   // the group has a grant in the old file, and in the new one
	rotates     string // the path on which the member has their own grant to rotate; the group's deny is on "a"
	newGrant    bool   // only the new file has the member's own grant
	ownDeny     bool   // both files also deny the rotation in the member's own name
	lift        bool
	want        outcome
}

var departures = []departure{
	{name: "a grant within the deny", gave: true, gives: true, rotates: "a/x", want: applyFails},
	{name: "a new grant around the deny", gave: true, gives: true, rotates: "*", newGrant: true, want: applyFails},
	{name: "a grant outside the deny", gave: true, gives: true, rotates: "b", want: memberLeaves},
	{name: "a second deny", gave: true, gives: true, rotates: "a", ownDeny: true, want: memberLeaves},
	{name: "a lifted group", gave: true, gives: true, rotates: "a", lift: true, want: memberLeaves},
	{name: "a group that only denies", rotates: "b", want: memberStays},
	{name: "a group that loses its grant", gave: true, rotates: "a", want: memberStays},
}

// leaver is the member of a departure. The zero value stands for a pair of files without a departure.
type leaver struct {
	departure
	who string
}

// addTo adds the departure of a random member to a pair of files.
func (d departure) addTo(r *rand.Rand, from, to *sample) leaver {
	who := testUsers[r.IntN(len(testUsers))]
	rotation := func(who, path string) []sampleRule {
		return []sampleRule{{Who: who, Actions: []string{"rotate"}, Path: path}}
	}
	shared := vary(r, sample{}).Grants[:1]
	shared[0].Who = "@" + deniedGroup
	extend := func(s *sample, members []string, groupGrant, ownGrant bool) { // the samples may share their slices
		s.Groups = slices.Concat(s.Groups, []sampleGroup{{deniedGroup, members}})
		s.Denies = slices.Concat(s.Denies, rotation("@"+deniedGroup, "a"))
		if d.ownDeny {
			s.Denies = slices.Concat(s.Denies, rotation(who, "a"))
		}
		if groupGrant {
			s.Grants = slices.Concat(s.Grants, shared)
		}
		if ownGrant {
			s.Grants = slices.Concat(s.Grants, rotation(who, d.rotates))
		}
	}
	extend(from, testUsers, d.gave, !d.newGrant)
	extend(to, slices.DeleteFunc(slices.Clone(testUsers), func(name string) bool { return name == who }), d.gives, true)
	return leaver{d, who}
}

func (c testCluster) isMember(who, group string) bool {
	return slices.Contains(c.state().Access().GroupsOf(fsm.Who(who)), fsm.Who("@"+group))
}

// rejoinGroupsWithoutGrants puts the old members back into each group to which the new file grants nothing. Without
// --lift, apply may keep them there, and the group's denies then also reach a key that moves into a denied class.
func (x trial) rejoinGroupsWithoutGrants() {
	for _, g := range x.from.groups {
		if slices.ContainsFunc(x.to.grants, func(rule *vaultpb.Grant) bool { return rule.GetWho() == "@"+g.Name }) {
			continue
		}
		for _, who := range g.Members {
			if !x.isMember(who, g.Name) {
				x.Propose(fsm.ChangeGroup{Name: g.Name, Add: []fsm.Member{{Who: fsm.Who(who)}}})
			}
		}
	}
}

// checkLeaver compares the plan, the cluster and the result of one run with the outcome that the departure must have.
func (x trial) checkLeaver(p *Plan, result error) {
	l := x.leaver
	if l.who == "" {
		return
	}
	planned := memberLeaves
	for _, c := range p.Report().Policy {
		if c.Kind == ofGroup && c.Name == deniedGroup && c.Action == keep && strings.Contains(c.describe(), l.who) {
			planned = memberStays
			if c.refusal != nil {
				planned = applyFails
			}
		}
	}
	switch stays := x.isMember(l.who, deniedGroup); {
	case planned != l.want:
		x.fail("with %s, the plan for %s is %q, want %q", l.name, l.who, planned, l.want)
	case !stays && l.want != memberLeaves:
		x.fail("with %s, %s must be kept, but has left the group", l.name, l.who)
	case stays && result == nil && l.want != memberStays:
		x.fail("with %s, apply succeeded, but %s is still in the group", l.name, l.who)
	}
}

// observedOutcome is empty if apply failed without deciding about the member, such as when it found no order.
func (c testCluster) observedOutcome(l leaver, result error) outcome {
	switch {
	case !c.isMember(l.who, deniedGroup):
		return memberLeaves
	case result == nil:
		return memberStays
	case strings.Contains(kind.Metadata(result)[kind.MetaTry], "--lift @"+deniedGroup):
		return applyFails
	}
	return ""
}
