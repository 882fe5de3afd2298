package uses

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

// TestALogThatHasStoppedHidesNoOther: the uses of the others come, page by page, and each page says what is missing.
func TestALogThatHasStoppedHidesNoOther(t *testing.T) {
	use := func(n int) usage.Entry {
		return usage.Entry{Sequence: uint64(n), Kind: usage.KindUse, Time: time.Unix(int64(n), 0)}
	}
	for name, stopped := range map[string]stretch{
		"nothing of it is wanted": {node: "n1", Page: usage.Page{Next: 7, Done: true, Missing: 5}},
		"it has older uses":       {node: "n1", Page: usage.Page{Next: 7, Done: true, Missing: 5, Entries: []usage.Entry{use(3)}}},
	} {
		other := stretch{node: "n2", Page: usage.Page{Next: 9, Done: true, Entries: []usage.Entry{use(4), use(8)}}}
		want := len(stopped.Entries) + 1
		page := mergeUses([]stretch{stopped, other}, want)
		if len(page.Uses) != want || page.Uses[want-1].Node != "n2" || page.Next != "n1:7,n2:8" {
			t.Errorf("%s: %+v", name, page)
		}
		if len(page.Unanswered) != 1 || page.Unanswered[0].Node != "n1" || !strings.Contains(page.Unanswered[0].Err.Error(), "its latest 5 are not recorded") {
			t.Errorf("%s: %+v", name, page.Unanswered)
		}
		if page = mergeUses([]stretch{stopped, other}, 10); page.Next != "" || len(page.Uses) != want+1 {
			t.Errorf("%s, all at once: %+v", name, page)
		}
	}
}

func TestMissingUsesNameTheirCause(t *testing.T) {
	restored := time.Unix(1_800_000_000, 0)
	for want, g := range map[string]UseGap{
		"the cluster was restored": {Gap: usage.Gap{Cause: usage.GapRemoved, To: restored}},
		"it left the cluster":      {Gap: usage.Gap{Cause: usage.GapRemoved, To: restored.Add(time.Hour)}},
		"it did not answer":        {Gap: usage.Gap{Cause: usage.GapUnreachable}, Err: control.ErrOutcomeUnknown},
	} {
		if got := g.asUnanswered(fsm.TimeOf(restored)).Err.Error(); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	page := mergeUses([]stretch{{node: "n1", err: control.ErrOutcomeUnknown}}, 1)
	if got := page.Unanswered[0].Err.Error(); got != "it did not answer" {
		t.Errorf("a list says %q", got)
	}
}
