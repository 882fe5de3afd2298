package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// loosen are commands that need approval only for what they lower, and judge that themselves.
var loosen = []Action{"key.set-class", "class.update", "class.delete"}

// barrierless are commands whose keys nobody used before, or that only tell what is done with one.
var barrierless = []Action{ActionCreateObject, ActionImportObject,
	"key.count-refusal", // a stop is acknowledged to nobody, and every replica decides each later signature
	"cluster.level",     // it only keeps versions, and a node that has not applied it permits no more than before
	"key.create", "key.import", "key.import-public", "key.export", "key.exception", "key.approved-use", "key.set-template"}

// Every test of this package finds out what a new command has forgotten.
func init() {
	audit = func(x *execution) {
		if err := x.state.Damage(); err != nil && !damagedOnPurpose(x.state) {
			panic(fmt.Sprintf("%s found that a stored record was changed in place, which would stop every node's snapshots: %v",
				x.deed.Action, err))
		}
		if what := aboveLevel(x.state); what != "" {
			panic(fmt.Sprintf("%s set %s at feature level %d: an older build could not read the snapshot",
				x.deed.Action, what, x.state.FeatureLevel()))
		}
		if len(x.events) == 0 {
			return // it changed nothing
		}
		if x.deed.Has(Restricts) && x.command != nil {
			panic(fmt.Sprintf("%s can take a right away, and opened no barrier (openBarrier, restrict): it would be acknowledged before every node knows. If it took nothing away, say so: x.gives()", x.deed.Action))
		}
		if x.deed.Who < Members && x.result.Barrier != x.index && !slices.Contains(barrierless, x.deed.Action) && slices.ContainsFunc(x.events, func(e Event) bool { _, key := cutKey(e.Subject); return key }) {
			panic(fmt.Sprintf("%s changes a key and opened no barrier (Key.openBarrier): each node may show a key, and use it, by itself", x.deed.Action))
		}
		if b, opened := deref(x.state.barriers.Get(x.index)); opened {
			for _, e := range x.events {
				if _, about := cutKey(e.Subject); about && strings.HasPrefix(b.Subject, "key/") && e.Subject != b.Subject && e.Command == nil {
					panic(fmt.Sprintf("%s changes %s behind a barrier for %s: nodes would go on using it. Restrict the cluster, or one key a command", x.deed.Action, e.Subject, b.Subject))
				}
			}
		}
		if x.deed.Approval != "" && !x.asked && !x.deed.Uses() && // of uses the guard asks
			!slices.Contains(loosen, x.deed.Action) {
			panic(fmt.Sprintf("%s needs the approval %q, and did not ask the key's class (demand)", x.deed.Action, x.deed.Approval))
		}
	}
}

// WithoutAudit keeps the checks of audit out of a benchmark. They take many times as long as a command.
func WithoutAudit(b testing.TB) {
	was := audit
	audit = nil
	b.Cleanup(func() { audit = was })
}

// AfterEachCommand calls f with the number of keys after each command that succeeds. The test must not be parallel.
func AfterEachCommand(t *testing.T, f func(keys int)) {
	t.Helper()
	was := audit
	audit = func(x *execution) {
		was(x)
		f(x.state.keys.Len())
	}
	t.Cleanup(func() { audit = was })
}
