package reconcile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// maxQueries bounds the questions about callers. Beyond it, one question about a wider path is cheaper.
const maxQueries = 16

// callerRecord attributes the callers of keys to the removals of a plan.
type callerRecord struct {
	*Plan
	since     time.Time
	byEdit    map[*edit]*lastUse
	bySubject map[string][]*lastUse // of an authority, or of the templates of a CA

	missing   string                  // why the whole answer may be incomplete
	doubts    map[fsm.Scope]string    // why that of a key within the scope may be
	gaps      map[fsm.Scope]gaps      // in the records of the keys within the scope
	handedOut map[fsm.Scope][]*region // the keys that clients fetch
	used      names                   // the keys that were used in the period
}

// planLastUses reads the callers that retirement goes by. It reads each key's once, however many removals concern the key.
func (p *Plan) planLastUses(ctx context.Context) error {
	r := callerRecord{
		Plan: p, byEdit: map[*edit]*lastUse{}, bySubject: map[string][]*lastUse{},
		doubts: map[fsm.Scope]string{}, gaps: map[fsm.Scope]gaps{}, handedOut: map[fsm.Scope][]*region{}, used: names{},
	}
	if p.IdleFor > 0 {
		r.since = time.Now().Add(-p.IdleFor)
	}
	r.read(ctx, r.collect())
	for _, c := range p.changes {
		if c.LastUse != nil && c.Kind == ofTemplate {
			c.LastUse.Unknown = cmp.Or(r.missing, r.doubts[fsm.Scope(c.issuer)])
			r.noteGap(c.LastUse, r.gaps[fsm.Scope(c.issuer)].hiding(only(fsm.OpIssue), time.Time{}))
		}
	}
	for _, one := range p.removals() {
		if len(one.edits) > 0 {
			one.use.loses = one.use.Unknown != ""
		}
	}
	for _, s := range p.keys.Steps {
		if p.movesUnderHiddenRules(s) {
			r.judgeHiddenMove(s)
		}
	}
	for _, one := range p.removals() {
		for _, e := range one.edits {
			p.access.lost(e, func(who *person, right *right, actions actionSet) { r.judge(one.use, who, right, actions) })
		}
		one.use.conclude(r.since)
	}
	return nil
}

// collect registers the removals, and returns the paths of the keys that they concern.
func (r *callerRecord) collect() names {
	paths := names{}
	for _, s := range r.keys.Steps {
		if slices.ContainsFunc(s.removals, func(e *edit) bool { return slices.ContainsFunc(e.rights, e.takes) }) {
			s.LastUse = newLastUse("")
		}
		if r.movesUnderHiddenRules(s) {
			s.LastUse = newLastUse("")
			paths[s.Name] = true
		}
	}
	for _, one := range r.removals() {
		for _, e := range one.edits {
			r.byEdit[e] = one.use
			for _, right := range e.affects {
				paths[string(right.path)] = true
			}
		}
	}
	for _, c := range r.changes {
		name, path := subject(ofAuthority, c.Name), string(fsm.Everything)
		if c.Kind == ofTemplate {
			name, path = subject(ofTemplate, c.issuer), c.issuer
		}
		if c.LastUse != nil && (c.Kind == ofProvider || c.Kind == ofExternal || c.Kind == ofTemplate) {
			r.bySubject[name], paths[path] = append(r.bySubject[name], c.LastUse), true
		}
	}
	return paths
}

// prefixesOf returns at most maxQueries prefixes that cover the paths and do not overlap.
func prefixesOf(paths names) (all []string) {
	if paths[string(fsm.Everything)] {
		return []string{""}
	}
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		if len(all) == 0 || !strings.HasPrefix(path, all[len(all)-1]) {
			all = append(all, path)
		}
	}
	if len(all) <= maxQueries {
		return all
	}
	common := all[0]
	for !strings.HasPrefix(all[len(all)-1], common) {
		common = common[:len(common)-1]
	}
	return []string{common}
}

func (r *callerRecord) read(ctx context.Context, paths names) {
	if len(paths) == 0 {
		return
	}
	var idleFor *durationpb.Duration
	if r.IdleFor > 0 {
		idleFor = durationpb.New(r.IdleFor)
	} else { // the answer is only advice
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, advice.ManyPatience)
		defer cancel()
	}
	for _, prefix := range prefixesOf(paths) {
		query := &vaultpb.ListDependantsRequest{Prefix: prefix, IdleFor: idleFor, PageSize: lookup.MaxPage}
		answer := advice.ListDependants(ctx, r.client, query)
		for _, v := range answer.Items {
			r.add(v)
		}
		if answer.Err != nil {
			r.missing = document.OneLine(answer.Err.Error())
			break
		}
	}
}

func (r *callerRecord) add(v *vaultpb.VersionDependants) {
	if fsm.KeyName(v.GetKey()).Own() {
		return
	}
	key := r.access.keyRegion(v.GetKey(), cmp.Or(r.keyFacts[v.GetKey()].class, movingClass))
	if slices.Contains(v.GetObstacles(), string(dependence.Used)) {
		r.used[v.GetKey()] = true
	}
	doubt := doubtOf(v)
	open := gapsOf(v, r.keyFacts[v.GetKey()].algorithm, r.since)
	for _, scope := range slices.AppendSeq([]fsm.Scope{fsm.ScopeOfClass(key.class)}, pathsAround(key.path)) {
		if doubt != "" && r.doubts[scope] == "" {
			r.doubts[scope] = doubt
		}
		for _, g := range open {
			r.gaps[scope] = r.gaps[scope].with(g)
		}
		if v.GetHeldBy() == string(dependence.ObjectClients) {
			r.handedOut[scope] = append(r.handedOut[scope], key)
		}
	}
	for _, c := range v.GetCallers() {
		if fsm.Action(c.GetAction()).Deed().Grantable() {
			r.attribute(key, &call{Who: advice.CallerName(c), Action: c.GetAction(), Key: v.GetKey(), At: c.GetLast().AsTime()})
		}
	}
}

func doubtOf(v *vaultpb.VersionDependants) string {
	switch used := slices.Contains(v.GetObstacles(), string(dependence.Used)); {
	case used && v.GetCallersHidden():
		return "you may not see the callers of " + v.GetKey()
	case used && v.GetOtherUses() > 0:
		return v.GetKey() + " has more callers than a node keeps"
	}
	return ""
}

// attribute counts a call for each removal through which it may have been made. The record has no conditions and no provider's groups.
func (r *callerRecord) attribute(key *region, c *call) {
	a := r.access
	who, action := a.person(fsm.Who(c.Who)), only(fsm.Action(c.Action))
	whole := r.bySubject[subject(ofAuthority, who.who.Authority())]
	if fsm.Action(c.Action) == fsm.OpIssue {
		whole = slices.Concat(whole, r.bySubject[subject(ofTemplate, c.Key)])
	}
	for _, use := range whole {
		use.record(c, true, false)
	}
	for right, membership := range who.near(key, everyShelf) {
		for _, e := range []*edit{right.edit, right.move.edit, membership} {
			if r.byEdit[e] == nil || !e.takes(right) || a.actionsOf(right, who.role).and(action).empty() {
				continue
			}
			had := right.rule.Deny || right.holds(before, true) && membership.holds(before, true)
			if calls := key.intersect(&right.region); calls != nil && had {
				r.byEdit[e].record(c, !a.search(who, calls, action, loss).empty(), action.minus(a.denied(who, calls)).empty())
			}
		}
	}
}

// denied returns what deny rules forbid a person throughout a region after the plan. Losing that is no accident of an incomplete file.
// The rules of a class that a key only now enters do not count, because the move itself may be the accident.
func (a *access) denied(p *person, in *region) (actions actionSet) {
	for r, membership := range p.around(in) {
		if r.rule.Deny && r.move.edit == nil && r.holds(after, false) && membership.holds(after, false) {
			actions = actions.plus(a.actionsOf(r, p.role))
		}
	}
	return actions
}

// movesUnderHiddenRules reports whether a key leaves or enters a class whose rules the caller may not read.
func (p *Plan) movesUnderHiddenRules(s *step) bool {
	if s.have == nil || !differs(s.have.Class, s.want.Class) {
		return false
	}
	return !p.has.seesRules(fsm.ScopeOfClass(*s.have.Class)) || !p.has.seesRules(fsm.ScopeOfClass(*s.want.Class))
}

// judgeHiddenMove assumes that the move cuts off every caller of the key.
func (r *callerRecord) judgeHiddenMove(s *step) {
	rules := "the rules of class:" + *s.want.Class + " and class:" + *s.have.Class
	r.has.noteUnknown(rules + ", so a move between them may give or remove access")
	key := fsm.Scope(s.Name)
	use := s.LastUse
	use.loses = true
	use.Unknown = r.missing
	if r.used[s.Name] || len(r.handedOut[key]) > 0 {
		use.Unknown = "the key has callers, and you may not read " + rules
	}
	r.noteGap(use, r.gaps[key].hiding(allActions, time.Time{}))
}

// judge adds what the record of calls cannot show about actions that a person loses.
func (r *callerRecord) judge(use *lastUse, who *person, right *right, actions actionSet) {
	use.loses = true
	if denied := r.access.denied(who, &right.region); !actions.and(denied).empty() {
		if actions = actions.minus(denied); actions.minus(keyReads).empty() {
			use.denied = true
			return
		}
	}
	scope, unrecorded := right.rule.Scope, actions.minus(recordedUses)
	if right.exact {
		scope = right.path
	} else if use.Unknown == "" && !r.has.seesKeys(scope) {
		use.Unknown = "you may not read all keys in " + string(scope)
	}
	if !r.access.actionsOf(right, who.role).and(recordedUses).empty() { // its holder reads a key in order to use it
		unrecorded = unrecorded.minus(keyReads)
	}
	if use.Unknown = cmp.Or(use.Unknown, r.missing, r.doubts[scope]); use.Unknown == "" && !unrecorded.empty() {
		use.Unknown = "callers of " + unrecorded.String() + " are not recorded"
	}
	r.noteGap(use, r.gaps[scope].hiding(actions, right.rule.At.Time())) // no call can use a grant before it exists
	if use.HandedOut != "" || actions.and(fetching).empty() {
		return
	}
	for _, key := range r.handedOut[scope] {
		if calls := key.intersect(&right.region); calls != nil && !r.access.search(who, calls, fetching, loss).empty() {
			use.HandedOut = string(key.path)
			return
		}
	}
	if len(r.handedOut[scope]) == 0 && slices.Contains(right.rule.Actions, string(fsm.OpFetch)) { // the client has yet to create its key
		use.HandedOut = "keys in " + string(scope)
	}
}
