package report_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// newTeams gives lena the folder pay, whose key till has used. The other team has payroll, whose key clerk has used.
func newTeams(t *testing.T, nodes ...fsm.NodeID) *world {
	w := newWorld(t, "lena till idle clerk", nodes...)
	w.do("", `grant lena security-officer,operator pay
		key create pay/a --algorithm ed25519
		key create payroll/a --algorithm ed25519
		grant till user pay
		grant clerk sign payroll`)
	last := " ~/message --addr " + w.Server(nodes[len(nodes)-1]).Addr
	w.do("clerk", "sign payroll/a"+last)
	w.do("till", "sign pay/a"+last)
	w.logged("pay/a", 1)
	return w
}

func (w *world) denied(who, command, want string) (stderr string) {
	w.Helper()
	_, stderr, code := w.try(who, command)
	if code != kind.ExitDenied || !strings.Contains(stderr, want) {
		w.Errorf("%s: exit code %d, want a refusal with %q: %s", command, code, want, stderr)
	}
	return stderr
}

func (w *world) hidesOtherTeam(command, output string) {
	w.Helper()
	if strings.Contains(output, "payroll") || strings.Contains(output, "clerk") {
		w.Errorf("%s shows the other team:\n%s", command, output)
	}
}

func TestOnlyAGrantByNameOpensAFoldersUses(t *testing.T) {
	w := newTeams(t, "n1")
	refused := func(want string) {
		t.Helper()
		for _, command := range []string{"usage list", "usage list --key pay/a", "grant list --unused 1h"} {
			w.denied("lena", command, want)
		}
		w.says(w.report("lena", "inventory").NotSeen, want)
	}
	w.do("", "grant lena administrator,auditor,user pay")
	refused("key.usage")
	w.do("", "grant lena key.usage pay --from 10.0.0.0/8")
	refused("key.usage")

	w.do("", "grant lena key.usage pay\ndeny lena key.usage pay/secret")
	w.says([]string{w.do("lena", "usage list")}, "till")
	w.denied("lena", "usage list --key pay/secret", "key.usage")
	w.denied("lena", "usage list --reads", "usage.list")
	if w.denied("lena", "usage list --key payroll/a --version 9", "") != w.denied("lena", "usage list --key payroll/b --version 9", "") {
		t.Error("the refusal tells which key exists")
	}
	w.do("", "deny lena usage.list '*'")
	refused("forbids it")
}

func TestAFoldersUsesShowNothingOfAnother(t *testing.T) {
	w := newTeams(t, "n1", "n2")
	w.do("", "grant lena key.usage pay")
	n := w.Node("n2")
	clerk := string(fsm.Who("clerk").Actor(n.Control.State().ClusterID()))
	n.Uses.Log().RefuseAtDoor(usage.Requests, clerk, usage.Entry{KeyID: "pay", Action: "class.update", Principal: clerk})
	for _, e := range []usage.Entry{
		{Principal: clerk, Outcome: usage.Done, Count: 7}, // a summary that had no room for its keys
		{KeyID: string(n.Control.State().KeyRecord("pay/a").ID), Outcome: usage.Refused, Missing: 7},
	} {
		e.Time = time.Now()
		e.Action = string(fsm.OpSign)
		if _, err := n.Uses.Log().Append(t.Context(), &e); err != nil {
			t.Fatal(err)
		}
	}
	w.logged("pay/a", 3)
	for filter, want := range map[string]string{
		"":                    "[{pay/a done 1 0} { not-recorded 0 0} {pay/a refused 1 0}]",
		"--actor till":        "[{pay/a done 1 0} { not-recorded 0 0}]",
		"--actor clerk":       "[{ not-recorded 0 0}]",
		"--actor nobody":      "[{ not-recorded 0 0}]",
		"--action usage.list": "[{ not-recorded 0 0}]",
	} {
		var got struct {
			Items []struct {
				Key, Outcome   string
				Count, Missing int
			}
		}
		out := w.do("lena", "usage list -o json "+filter)
		if err := json.Unmarshal([]byte(out), &got); err != nil || fmt.Sprint(got.Items) != want {
			t.Errorf("%q lists %v, want %s: %v", filter, got.Items, want, err)
		}
		w.hidesOtherTeam(filter, out)
	}
	for _, command := range []string{"report access", "report inventory", "report migration", "grant list --unused 1h"} {
		w.hidesOtherTeam(command, w.do("lena", command+" -o json"))
	}
}

func TestHiddenUsesNeverCountAsUnused(t *testing.T) {
	if testing.Short() {
		t.Skip("the grants must be a second old")
	}
	w := newTeams(t, "n1")
	w.do("", `grant lena key.usage pay
		grant idle sign pay
		grant lena auditor payroll`)
	used := func(r row) string { return r.Key + " " + r.Used }
	w.lines(w.report("lena", "access --action sign --who till"), used, "pay/a yes")
	w.lines(w.report("lena", "access --action sign --who idle"), used, "pay/a no")
	other := w.report("lena", "access --action sign --who clerk")
	w.lines(other, used, "payroll/a unknown")
	w.says(other.NotSeen, "no grant of key.usage on payroll/a")

	vaulttest.AwaitTick()
	vaulttest.AwaitTick()
	unused := func() {
		t.Helper()
		if got := strings.Fields(w.do("lena", "grant list --unused 1s")); !slices.Contains(got, "idle") || slices.Contains(got, "clerk") {
			t.Errorf("the unused grants: %s", got)
		}
	}
	unused()

	for i := range 20 { // too many for a gap each
		w.do("", fmt.Sprintf("key create payroll/%d --algorithm ed25519", i))
	}
	w.lines(w.report("lena", "access --unused --who clerk"), used)
	w.lines(w.report("lena", "access --unused --who idle --prefix pay/"), used, "pay/a no")
	unused()
}
