package lease

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// campaign is the test that fails without most rules.
const campaign = "TestNoValidLeaseBesideAnOldState"

// removals say how each rule is taken out of a copy of the sources, and which test must fail then. REMOVED is whether it is the one that is out. Not here are the two
// that break nothing alone: that a holder installs nothing of a term below one that it has reported, and that the older of two processes is refused.
var removals = []struct{ rule, test, file, from, to string }{
	{"a holder behind the floor installs nothing", campaign, "holder.go", "if applied() < g.Floor {", "if applied() < g.Floor && !REMOVED {"},
	{"a grant answers the outstanding renewal", campaign, "holder.go", "if g.Boot != h.boot || g.Seq != h.seq || h.answered {", "if !REMOVED && (g.Boot != h.boot || g.Seq != h.seq || h.answered) {"},
	{"the leader waits for the drift of clocks", campaign, "table.go", "now+t.cfg.W(d)), true", "now+map[bool]time.Duration{true: d, false: t.cfg.W(d)}[REMOVED]), true"},
	{"a report vouches for its process", campaign, "table.go", "if b.id == r.Boot {", "if b.id == r.Boot || REMOVED {"},
	{"a new leader waits for who has not registered", campaign, "ack.go", "return remaining(t.sinceElection()[k], now), false", "if REMOVED {\nreturn -1, false\n}\nreturn remaining(t.sinceElection()[k], now), false"},
	{"the leader waits for the entries in its table", campaign, "ack.go", "return remaining(last, now), !behind", "if REMOVED {\nlast = -1\n}\nreturn remaining(last, now), !behind"},
	{"a fence is for one restriction", campaign, "ack.go", "b.applied >= index || slices.Contains(b.fenced, index)", "b.applied >= index || slices.ContainsFunc(b.fenced, func(i uint64) bool { return i == index || REMOVED && i > index })"},
	{"a grant lasts from the majority's evidence", "TestRareScenarios/quorum_echo", "table.go", "anchor, ok := t.anchor()", "anchor, ok := t.anchor()\nif REMOVED {\nanchor, ok = now, true\n}"},
	{"a holder counts from sending", "TestRareScenarios/counting_from_sending", "holder.go", "h.extend(Serving,", "if REMOVED {\nh.sent = h.clock.Now()\n}\nh.extend(Serving,"},
	{"a new process is not taken for the only one", "TestRareScenarios/earlier_processes", "table.go", "if boot == \"\" {", "if boot == \"\" || REMOVED {"},
	{"a new process is not taken for the only one", "TestRareScenarios/earlier_processes", "ack.go", "if s == nil {\n\t\treturn false //", "if s == nil || REMOVED {\n\t\treturn false //"},
	{"a new leader waits for long leases", "TestNoValidLeaseWhileLengthsDiffer", "length.go",
		"t.earlier = t.cfg.Of(Long)", "if !REMOVED {\nt.earlier = t.cfg.Of(Long)\n}"},
	{"only the term before rules out long leases", "TestLengthScenarios/a_term_between", "length.go",
		"l.ShortTerm+1 != t.term", "(l.ShortTerm+1 != t.term && !REMOVED)"},
	{"long leases expire before a leader rules them out", "TestLengthScenarios/a_brief_term_before", "length.go",
		"Unrecorded && now > t.longUntil", "Unrecorded && (now > t.longUntil || REMOVED)"},
	{"long leases expire before the state forgets them", "TestLengthScenarios/a_length_just_shortened", "length.go",
		"t.clock.Now() > t.longUntil", "(t.clock.Now() > t.longUntil || REMOVED)"},
	{"a deposed table grants nothing", "TestDeposedTableScenarios/a_late_renewal", "table.go",
		"if t.deposed() {", "if t.deposed() && !REMOVED {"},
	{"a deposed table ends no shortening", "TestDeposedTableScenarios/a_later_shortening", "length.go",
		"!t.deposed()", "(!t.deposed() || REMOVED)"},
	{"how long a process has run proves nothing", "TestRareScenarios/how_long_a_process_has_run", "table.go", "for k, last := range t.sinceElection() {\n\t\tif young", "if REMOVED {\nsettled = r.Uptime\n}\nfor k, last := range t.sinceElection() {\n\t\tif young"},
}

// removable builds this package's tests from a copy of its sources in which each rule can be taken out.
func removable(t *testing.T) (binary string) {
	t.Helper()
	dir := t.TempDir()
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	sources := map[string]string{"removed.go": "package lease\n\nimport \"os\"\n\nvar removedRule = os.Getenv(\"REMOVED_RULE\")\n"}
	for _, r := range removals {
		if sources[r.file] == "" {
			text, err := os.ReadFile(r.file)
			if err != nil {
				t.Fatal(err)
			}
			sources[r.file] = string(text)
		}
		if n := strings.Count(sources[r.file], r.from); n != 1 {
			t.Fatalf("the rule %q is %d times where this test looks for it, in %s", r.rule, n, r.file)
		}
		sources[r.file] = strings.Replace(sources[r.file], r.from, strings.ReplaceAll(r.to, "REMOVED", fmt.Sprintf("(removedRule == %q)", r.rule)), 1)
	}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	write := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for name, text := range sources {
		overlay.Replace[filepath.Join(here, name)] = write(name, []byte(text))
	}
	text, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	binary = filepath.Join(dir, "lease.test")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-overlay", write("overlay.json", text), "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return binary
}

// TestEveryRuleIsNeeded: without any one of them the promise is broken, and the tests that hold it say so.
func TestEveryRuleIsNeeded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: it builds the package again")
	}
	binary := removable(t)
	run := func(rule, test string) (string, error) {
		cmd := exec.CommandContext(t.Context(), binary, "-test.run", "^"+strings.ReplaceAll(test, "/", "$/^")+"$")
		cmd.Env = append(os.Environ(), "REMOVED_RULE="+rule)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("", campaign); err != nil {
		t.Fatalf("with all rules: %v\n%s", err, out)
	}
	for _, r := range removals {
		if out, err := run(r.rule, r.test); err == nil || !strings.Contains(out, " violations") {
			t.Errorf("%s: %s does not notice that this is gone: %v\n%s", r.rule, r.test, err, out)
		}
	}
}
