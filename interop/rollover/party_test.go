package rollover

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/rig"
)

const stepsEachDay = 2

// lastRefresh is the step whose files a party has. It refreshes after it has judged, so they are up to a whole day old.
func lastRefresh(step int) int { return (step - 1) / stepsEachDay * stepsEachDay }

// party is a judge that goes through a recording.
type party struct {
	judge
	t     *testing.T
	shell *rig.Shell
	port  int
	steps recording
}

// question is what a judge is asked in one step.
type question struct {
	step              int
	now               time.Time
	trust, crls       string
	credentials, want []string
}

// question presents every unexpired credential, except those that were revoked since the party's last refresh.
func (p party) question(s setup, step int) question {
	seconds, err := strconv.ParseInt(filepath.Base(p.steps[step]), 10, 64)
	must(p.t, err)
	q := question{
		step:  step,
		now:   time.Unix(seconds, 0).Add(10 * time.Minute), // when the step's credentials have been issued
		trust: p.steps.file(lastRefresh(step), s.family, ""),
		crls:  filepath.Join(p.shell.Dir, fmt.Sprintf("crls-%d.pem", step)),
	}
	var crls []byte
	for _, name := range s.crls {
		crls = append(crls, read(p.t, filepath.Join(q.trust, name))...)
	}
	must(p.t, os.WriteFile(q.crls, crls, 0o600))
	for issued := max(0, step-p.kind.lasts); issued <= step; issued++ {
		for _, name := range []string{"valid", "revoked", "sibling"} {
			credential := p.steps.file(issued, s.family, name)
			if name != "valid" && !exists(credential+p.kind.extension) {
				continue
			}
			switch revoked := revokedAt(p.t, credential); {
			case revoked > step:
				q.credentials = append(q.credentials, credential)
				q.want = append(q.want, "accepted")
			case revoked <= lastRefresh(step):
				q.credentials = append(q.credentials, credential)
				q.want = append(q.want, "revoked")
			}
		}
	}
	return q
}

// firstMistakes returns the wrong verdicts of the first step that has any.
func (p party) firstMistakes(s setup) (step int, mistakes []string) {
	var questions []question
	for step := 1; step < len(p.steps); step++ {
		questions = append(questions, p.question(s, step))
	}
	ask := p.ask
	if p.name == "java" {
		ask = p.askJava(questions)
	}
	right := map[string]int{}
	for _, q := range questions {
		for n, got := range ask(q) {
			if got != q.want[n] {
				mistakes = append(mistakes, q.credentials[n]+": "+got)
			}
			right[got]++
		}
		if len(mistakes) > 0 {
			return q.step, mistakes
		}
	}
	p.t.Logf("%s: right verdicts: %v", s.family, right)
	return 0, nil
}

func testdata(name string) string {
	return filepath.Join(rig.Root(), "interop", "rollover", "testdata", name)
}

// ask returns the verdict of the judge's script on each credential.
func (p party) ask(q question) []string {
	script := fmt.Sprintf("export TZ=UTC PORT=%d RECORDING=%q TRUST=%q CRLS=%q\n", p.port, filepath.Dir(p.steps[0]), q.trust, q.crls)
	script += fmt.Sprintf("faketime --exclude-monotonic -f '@%s' bash %q %s %s",
		q.now.UTC().Format(time.DateTime), testdata("judge.sh"), p.name, strings.Join(q.credentials, " "))
	return p.verdicts(script, len(q.credentials))
}

// askJava puts all questions to one JVM, because it is slow to start. It returns a function that looks the answers up.
func (p party) askJava(questions []question) func(question) []string {
	var input []byte
	first := map[int]int{} // for each step, the index of its first verdict
	total := 0
	for _, q := range questions {
		input = fmt.Appendln(input, q.now.Unix(), q.trust, q.crls, strings.Join(q.credentials, " "))
		first[q.step] = total
		total += len(q.credentials)
	}
	must(p.t, os.WriteFile(filepath.Join(p.shell.Dir, "questions"), input, 0o600))
	script := fmt.Sprintf("[ -e Verify.class ] || javac -d . %q\njava -cp . Verify <questions", testdata("Verify.java"))
	all := p.verdicts(script, total)
	return func(q question) []string { return all[first[q.step]:][:len(q.credentials)] }
}

func (p party) verdicts(script string, want int) []string {
	verdicts := strings.Split(strings.TrimSpace(p.shell.Run(p.t, script)), "\n")
	if len(verdicts) != want {
		p.t.Fatalf("%d credentials got the verdicts %q", want, verdicts)
	}
	return verdicts
}
