package rollover

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/interop/rig"
)

const stepsEachDay = 2

// judge is a foreign program, with the mistakes that it must make in each control.
type judge struct {
	name    string
	lasts   int // for how many steps after its own a credential is valid
	revokes bool
	// abrupt is its mistake if a key is not published ahead, and latest if it has only the latest CRL. Empty: no control.
	abrupt, latest string
}

const missingCRL = "unable to get certificate CRL"

var judges = []judge{
	{name: "openvpn", lasts: 4, revokes: true, latest: "revoked: accepted"},
	{name: "sshd", lasts: 4, revokes: true, abrupt: "Permission denied"},
	{name: "nginx", lasts: 4, revokes: true, abrupt: missingCRL, latest: missingCRL},
	{name: "openssl", lasts: 4, revokes: true, abrupt: missingCRL, latest: missingCRL},
	{name: "pyjwt", lasts: 1, abrupt: "unknown key"},
}

func TestRelyingPartiesThatRefreshDaily(t *testing.T) {
	steps := record(t)
	for _, j := range judges {
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			p := party{judge: j, t: t, shell: rig.NewShell(t), port: rig.Port(t), steps: steps, family: "ahead"}
			if step, mistakes := p.firstMistakes(); len(mistakes) > 0 {
				t.Fatalf("at step %d:\n%s", step, strings.Join(mistakes, "\n"))
			}
			if j.name == "openvpn" { // this is why the guide asks for a common name
				if got := p.ask(1, []string{p.file(1, "nameless")})[0]; !strings.Contains(got, "could not extract") {
					t.Errorf("with an empty subject: %s", got)
				}
			}
			abrupt := p
			abrupt.family = "abrupt"
			abrupt.mustErr("without publishing ahead", j.abrupt)
			latest := p
			latest.onlyLatestCRL = true
			latest.mustErr("with only the latest CRL", j.latest)
		})
	}
}

// record returns the directories of the steps, in order.
func record(t *testing.T) []string {
	t.Helper()
	shell := rig.NewShell(t)
	shell.Run(t, "ssh-keygen -q -t ed25519 -N '' -f id")
	recorder := harness.Shell{Dir: rig.Root(), Limit: 20 * time.Minute}.With("CONCLAVE_RECORDING=" + shell.Dir)
	out, err := recorder.Output(t.Context(), "go", "test", "-vet=off", "-count=1", "-run=^TestRecordRollovers$", "./cmd/internal/node")
	if err != nil {
		t.Fatalf("recording: %v\n%s", err, out)
	}
	steps, err := filepath.Glob(filepath.Join(shell.Dir, "[0-9]*"))
	if err != nil || len(steps) == 0 {
		t.Fatalf("nothing was recorded: %v\n%s", err, out)
	}
	return steps
}

// party is a judge that relies on one family of issuers.
type party struct {
	judge
	t             *testing.T
	shell         *rig.Shell
	port          int
	steps         []string
	family        string
	onlyLatestCRL bool
}

func (p party) file(step int, name string) string {
	return filepath.Join(p.steps[step], p.family, name)
}

// lastRefresh is the step whose files a party has. It refreshes after it has judged, so they are up to a whole day old.
func lastRefresh(step int) int { return (step - 1) / stepsEachDay * stepsEachDay }

// firstMistakes presents every unexpired credential at every step, and stops at the first step with a wrong verdict.
func (p party) firstMistakes() (step int, mistakes []string) {
	asked := 0
	for step = 1; step < len(p.steps); step++ {
		var credentials, want []string
		for issued := max(0, step-p.lasts); issued <= step; issued++ {
			credentials = append(credentials, p.file(issued, "valid"))
			want = append(want, "accepted")
			if p.revokes && issued+1 <= lastRefresh(step) { // it was revoked one step after it was issued
				credentials = append(credentials, p.file(issued, "revoked"))
				want = append(want, "revoked")
			}
		}
		for n, got := range p.ask(step, credentials) {
			if got != want[n] {
				mistakes = append(mistakes, credentials[n]+": "+got)
			}
		}
		if len(mistakes) > 0 {
			return step, mistakes
		}
		asked += len(credentials)
	}
	p.t.Logf("%d right verdicts", asked)
	return step, nil
}

// mustErr checks that the judge notices a fault.
func (p party) mustErr(fault, mistake string) {
	if mistake == "" {
		return
	}
	step, mistakes := p.firstMistakes()
	if !slices.ContainsFunc(mistakes, func(m string) bool { return strings.Contains(m, mistake) }) {
		p.t.Fatalf("%s: want %q, got %q", fault, mistake, mistakes)
	}
	p.t.Logf("%s, at step %d: %s", fault, step, mistakes[0])
}

// ask returns the judge's verdict on each credential, a minute after a step began.
func (p party) ask(step int, credentials []string) []string {
	seconds, err := strconv.ParseInt(filepath.Base(p.steps[step]), 10, 64)
	if err != nil {
		p.t.Fatal(err)
	}
	now := time.Unix(seconds, 0).Add(time.Minute).UTC().Format(time.DateTime)
	script := fmt.Sprintf("export TZ=UTC PORT=%d RECORDING=%q TRUST=%q; export CRLS=$TRUST/crls.pem\n",
		p.port, filepath.Dir(p.steps[0]), p.file(lastRefresh(step), ""))
	if p.onlyLatestCRL {
		script += `CRLS=$PWD/latest.pem; openssl crl -inform der -in "$TRUST/latest.crl" | cat - "$TRUST/root-crls.pem" >"$CRLS"` + "\n"
	}
	driver := filepath.Join(rig.Root(), "interop", "rollover", "testdata", "judge.sh")
	script += fmt.Sprintf("faketime --exclude-monotonic -f '@%s' bash %q %s %s", now, driver, p.name, strings.Join(credentials, " "))
	verdicts := strings.Split(strings.TrimSpace(p.shell.Run(p.t, script)), "\n")
	if len(verdicts) != len(credentials) {
		p.t.Fatalf("%d credentials got the verdicts %q", len(credentials), verdicts)
	}
	return verdicts
}
