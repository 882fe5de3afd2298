package report_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// usageAnswer is the JSON of any command that says who used keys.
type usageAnswer struct {
	Items, Unknown []struct{ Who, Refused string }
	Gaps           []struct{ Node, Cause string }
}

func (w *world) usage(command string) (a usageAnswer) {
	w.Helper()
	if err := json.Unmarshal([]byte(w.do("", command+" -o json")), &a); err != nil {
		w.Fatal(err)
	}
	return a
}

func TestArchivedUsesStillCount(t *testing.T) {
	w := newWorld(t, "bob carl", "n1", "n2")
	w.do("", `key create pay/a --algorithm ed25519
		grant bob sign pay
		grant carl sign pay`)
	w.do("bob", "sign pay/a ~/message")
	w.ArchiveUses()

	used := func(r row) string { return r.Who + " " + r.Used }
	w.lines(w.report("audrey", "access --who bob --action sign"), used, "bob yes")
	w.lines(w.report("audrey", "access --who carl --action sign"), used, "carl no")
	w.lines(w.report("audrey", "inventory --prefix pay/"), func(r row) string { return fmt.Sprint(r.UsedBy) }, "[bob]")
	if a := w.usage("deny bob sign pay --dry-run"); len(a.Items) != 1 || len(a.Gaps) > 0 {
		t.Errorf("the dry run: %+v", a)
	}

	w.Down("n2")
	defer w.Up("n2")
	for _, command := range []string{"deny bob sign pay --dry-run", "report access", "grant list --unused 1h"} {
		if gaps := fmt.Sprint(w.usage(command).Gaps); gaps != "[{n2 unreachable}]" {
			t.Errorf("%s has the gaps %s", command, gaps)
		}
	}
	unused := w.report("audrey", "access --unused")
	w.lines(unused, used)
	w.says(unused.NotSeen, "are left out")
}

func (w *world) wantGrants(want ...string) {
	w.Helper()
	a := w.usage("grant list --unused 1s")
	var got []string
	for _, g := range a.Items {
		got = append(got, g.Who+" unused")
	}
	for _, g := range a.Unknown {
		got = append(got, g.Who+" unknown")
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		w.Errorf("the grants are %q, want %q", got, want)
	}
}

func TestAGrantIsUnusedOnlyIfThatIsKnown(t *testing.T) {
	if testing.Short() {
		t.Skip("the grants must be a second old")
	}
	w := newWorld(t, "bob carl dora", "n1", "n2")
	w.do("", `key create pay/a --algorithm ed25519
		grant bob sign pay
		grant carl user pay
		grant dora sign,rotate pay`)
	// The use lies ahead, so that it is within the period however slowly the test runs.
	n := w.Node("n1")
	s := n.Control.State()
	_, err := n.Uses.Log().Append(t.Context(), &usage.Entry{
		Time: time.Now().Add(time.Hour), KeyID: string(s.KeyRecord("pay/a").ID), Key: "pay/a", Version: 1,
		Action: string(fsm.OpSign), Principal: string(fsm.Who("bob").Actor(s.ClusterID())), Outcome: usage.Done,
	})
	if err != nil {
		t.Fatal(err)
	}
	w.ArchiveUses()
	vaulttest.AwaitTick()
	vaulttest.AwaitTick()
	w.wantGrants("carl unused", "dora unknown")

	w.Down("n2")
	defer w.Up("n2")
	w.wantGrants("carl unknown", "dora unknown")
	stdout, stderr, code := w.try("", "grant list --unused 1s")
	if code != 0 || strings.Contains(stdout, "carl") || !strings.Contains(stderr, "carl") {
		t.Errorf("exit code %d\n%s\n%s", code, stdout, stderr)
	}
}

func TestAGroupsMembersHaveTheirRulesAndGaps(t *testing.T) {
	w := newWorld(t, "bob carl", "n1", "n2")
	w.do("", `key create pay/a --algorithm ed25519
		group add team bob carl
		grant @team sign pay
		deny bob sign pay
		deny carl sign pay --factor`)
	w.Down("n2")
	defer w.Up("n2")
	w.lines(w.report("audrey", "access --who @team --action sign"),
		func(r row) string { return fmt.Sprintf("%s %d %s", r.Who, len(r.Rules), r.Used) },
		"bob 2 unknown", "carl 2 unknown")
}
