package fsm_test

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// This file is the part of the restore property that requires a replay. Its oracle is the table of DESIGN.md and the
// facts of the lost cluster. It never reads what Replay reports, because Replay also names a replay that did nothing.

// isReplayed reports whether DESIGN.md promises a replay of the action.
func (p restoreProperty) isReplayed(action fsm.Action) bool {
	return strings.HasPrefix(p.claims[action], "again: ") || action == "key.mount" || action == fsm.ActionCancelDestroy
}

// mustReplay reports whether a restore must repeat what the last entry of h did to a fact. The exceptions are the
// changes that a restore only names.
func (p restoreProperty) mustReplay(h timeline, f fact) bool {
	last := h[len(h)-1]
	leadsTo := func(state string) bool {
		return slices.ContainsFunc(last.events, func(e fsm.Event) bool { return e.To == state })
	}
	switch {
	case last.action == "cluster.epoch": // the epoch of a real restore holds the same keys
		return f.key == ""
	case last.action == "key.due" && (leadsTo("destroying") || leadsTo("destroy-scheduled")):
		// A destruction must be scheduled again, and auto_destroy starts its period again.
		return false
	case last.action == "key.due" && slices.ContainsFunc(last.events, unpublishes):
		// The restored schedule withdraws the version itself, when the certificates that it may have lost have expired too.
		return false
	case last.action == "authority.trust" && h[len(h)-2].state.Foreign().Authority(last.events[0].SubjectID) == nil:
		// Trusting a CA again adds access. Its former denials return with it, and also count for other rules of the same CA.
		return false
	case last.action == "group.change" && leadsTo("member"):
		// Adding a member again changes the certificate and passkeys with which they approve. Only denies are replayed.
		return f.key != ""
	case strings.HasPrefix(f.text, "pays ") && len(h) > 2: // it may depend on lost payments, rules and address lists
		return false
	}
	return p.isReplayed(last.action)
}

// unpublishes reports whether the event is the scheduled withdrawal of an issuer's replaced version.
func unpublishes(e fsm.Event) bool { return e.Reason == "its successor has taken over" }

// isMoot reports whether the keys that a fact concerns are lost or held.
func isMoot(s *fsm.State, f fact) bool {
	hold := s.Cluster().Hold
	if f.key == "" {
		return strings.HasPrefix(f.text, "approval ") && hold != nil && !hold.Named
	}
	k := s.KeyRecord(f.key)
	return k == nil || hold.Holds(k)
}

// checkReplay restores the state just before one entry, so that nothing on which the entry depends is lost. It reports
// whether the entry restricts something, and the replay has repeated all of it without a needless hold.
func (p restoreProperty) checkReplay(h timeline) (repeated bool) {
	before, lost := h[0], h[1]
	taken := slices.DeleteFunc(before.facts.looserThan(lost.facts), func(f fact) bool { return !p.mustReplay(h, f) })
	if len(taken) == 0 {
		return false
	}
	m := fsm.Continue(before.state)
	if _, _, err := m.Replay(lost.state.Time(), alice, fsm.LostLog{Events: restoreFiles{log: 1}.read(h, 1)}); err != nil {
		p.Fatal(err)
	}
	s := m.Publish()
	restored := factsOf(s)
	left := slices.DeleteFunc(taken, func(f fact) bool { return restored[f] == lost.facts[f] })
	if slices.ContainsFunc(left, func(f fact) bool { return !isMoot(s, f) }) {
		p.Errorf("%s can be replayed, but %+v is still looser:%s", lost.action, left, h)
	}
	alwaysHolds := lost.action == "cluster.epoch" || lost.action == "authority.trust"
	return len(left) == 0 && (s.Cluster().Hold == nil || alwaysHolds)
}

// checkExamples replays restrictions that the recorded entries lack, above all those with several parts.
func (p restoreProperty) checkExamples() {
	start := populated(p.T, fsm.FeatureLevel)
	grants := []fsm.Rule{allow("olga", "sign", "k"), allow("omar", "sign", "k"), allow("@team", "suspend", "k")}
	forbidding := granting(forbid("ada", "sign", "k"), forbid("bob", "sign", "k"))
	start.must(granting(grants...))
	for _, command := range []fsm.Command{
		removing(grants...),
		forbidding,
		fsm.ChangeGrants{Remove: grants, Add: slices.Concat(granting(allow("olga", "suspend", "k")).Add, forbidding.Add)},
		fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"ada", "bob"}},
		fsm.UpdateKey{Name: "k", NeverExportable: true, SetLabels: []fsm.Label{{Name: "users", Value: "ada"}}},
		denies(shop, cold),
		undo(allows(shop, cold)),
		fsm.RevokePasskeys{Who: "bob"},
		fsm.SetPasskeyAddress{Address: "https://new.example.com"},
	} {
		p.checkExample(*start, func(c changer) { c.do(command) })
	}
	p.checkExample(*signedOff(p.T).stage, func(c changer) { c.do(fsm.WithdrawSignOff{Name: "k"}) })
	scheduled := signedOff(p.T)
	scheduled.must(ofK(fsm.ActionDeactivate, 1, "r"))
	scheduled.must(ofK(fsm.ActionDestroy, 1, "r"))
	p.checkExample(*scheduled.stage, func(c changer) { c.do(ofK(fsm.ActionCancelDestroy, 1, "r")) })
	retired := newFolder(p.T, "f/a")
	retired.retire()
	p.checkExample(*retired.stage, func(c changer) { c.do(fsm.CancelRetirement{Folder: "f"}) })
	p.checkExample(*newRenewing(p.T).stage, func(c changer) { c.do(fsm.EndRenewal{Key: "k"}) })
	p.checkExample(*start, func(c changer) { c.review(c.holder("b1"), fsm.CodeOK, true, grants[1:]...) })
}

func (p restoreProperty) checkExample(s stage, restrict func(changer)) {
	s.m = fsm.Continue(s.m.State())
	s.serials = maps.Clone(s.serials)
	h := p.record(&s, func() { restrict(changer{stage: &s}) })
	if len(h) < 2 || !p.checkReplay(h[len(h)-2:]) { // any earlier entries are approvals
		p.Errorf("an example was refused, or is not replayed in full:%s", h)
		return
	}
	p.replayed[h[len(h)-1].action] = true
}

// withoutFacts are the replayed actions that take away nothing that factsOf asks about. TestEveryCommandIsDecided has an
// example of each.
var withoutFacts = []fsm.Action{
	"class.create", "cluster.authority", "factor.reset", "key.export", "key.set-issuer", "key.stop-issuing", "token.login",
}

// requireReplays fails unless each replayed action was seen to repeat a restriction. Only the examples and the recorded
// entries count, so the result does not depend on the seed.
func (p restoreProperty) requireReplays() {
	for d := range fsm.Deeds() {
		if p.isReplayed(d.Action) && !p.replayed[d.Action] && !slices.Contains(withoutFacts, d.Action) {
			p.Errorf("no restriction by %s was replayed in full: fix its replay, or add it to checkExamples", d.Action)
		}
	}
}

// checkRareHistories has the commands whose preconditions a random history seldom meets.
func (p restoreProperty) checkRareHistories() {
	check := func(s *stage, commands ...fsm.Command) {
		p.check(p.record(s, func() { changer{stage: s}.do(commands...) }))
	}
	check(newRenewing(p.T).stage, fsm.EndRenewal{Key: "k"}, standingOrder, theftOf("root", 0))
	check(signedOff(p.T).stage, fsm.WithdrawSignOff{Name: "k"})

	check(newMoving(p.T, 1, 2).stage,
		passes(1), passes(2), fsm.CompleteMove{Name: movedKey}, fsm.AllowRotation{Name: movedKey, SourceVersion: 2})
	check(newMoving(p.T, 1, 2).stage,
		passes(1), fsm.RecordProof{Name: movedKey, Version: 2}, fsm.AllowRotation{Name: movedKey, SourceGone: true})

	f := newFolder(p.T, "f/a", "f/b")
	p.check(p.record(f.stage, f.retire))
	p.check(p.record(f.stage, func() {
		f.live(85)
		f.must(fsm.CancelRetirement{Folder: "f"})
		f.finish()
	}))

	renewed := newRenewing(p.T)
	p.check(p.record(renewed.stage, func() { renewed.run(120) }))

	ca := newGenerations(p.T)
	p.check(p.record(ca.stage, func() { ca.revoke("k", 1, fsm.CauseCACompromise) }))
	p.covered["key.stop-issuing"] = ca.signing("k").Barred // it is no entry of its own

	class := storing(0)
	class.OriginatorPeriod = 3 * lifetime
	class.RecipientPeriod = 3 * lifetime
	s := rotated(p.T, 5, class)
	s.pass(lifetime)
	s.live(1)
	class.RecipientPeriod = 0
	check(s.stage, fsm.UpdateClass{Class: class, Reason: "r"}, ofK(fsm.ActionReopen, 1, "r"))

	s = rotated(p.T, 5, storing(0))
	call := fsm.CredentialCall{ID: s.hire(fsm.RoleUser, "db", "db").shown.Serial, Address: "10.0.0.1", At: s.clock}
	check(s.stage, fsm.RecordCredentialUse{Calls: []fsm.CredentialCall{call}})
}
