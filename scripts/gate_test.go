package scripts_test

import (
	"slices"
	"strings"
	"testing"
)

// wantRelease checks whether release.sh gets past the gate on the current commit, and returns its output.
func (s sandbox) wantRelease(t *testing.T, want bool) string {
	t.Helper()
	out := s.bash(t, "git tag -f v9.9.0; "+machine+"CONCLAVE_RELEASE_KEY=go.mod scripts/release.sh --target deb 2>&1 || rm -rf dist")
	accepted := strings.Contains(out, "release: known vulnerabilities") // the first step after the gate
	if refused := strings.Contains(out, "release: this commit has not passed the release gate"); accepted != want || refused == want {
		t.Fatalf("release.sh must accept the commit: %t. It said:\n%s", want, out)
	}
	return out
}

// moveToNewMachine replaces the checkout with a clone, and empties the cache.
func (s sandbox) moveToNewMachine(t *testing.T) {
	t.Helper()
	s.bash(t, "cd ..; mv checkout old; git clone -q old checkout; rm -rf old cache")
}

// A release is prepared in several sittings. The test fails if the gate lets it through too early, and if it asks for more than its rules.
func TestAReleasePassesTheGateByItsTwoRules(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "cmd/internal/process/version/VERSION", "9.9\n")
	s.add(t, "../suite.sh", "[ ! -e ../fails-$CONCLAVE_SEED ]")
	s.commit(t)
	outputHas(t, s.wantRelease(t, false), `suite +2 .*not started`)

	// The second rule's part passes once, and a search finds a failure. A new machine knows both.
	s.runs(t, runner+"suite", "suite exit 0")
	s.runs(t, "touch ../fails-7; "+runner+"--seed 7 suite", "suite exit 1")
	s.bash(t, share)
	s.moveToNewMachine(t)
	s.commit(t)
	s.runs(t, runner+"all", "suite program product exit 1")
	outputHas(t, s.wantRelease(t, false), `test.sh --seed 7 suite\n`)

	// The fix needs that seed and the first rule, which counts no other seed and no part that did not run.
	s.commit(t)
	s.runs(t, "rm ../fails-7; "+runner+"--seed 7 suite program product", "suite program product exit 0")
	outputHas(t, s.wantRelease(t, false), `program +1 +1 .*outdated`)
	s.add(t, "../product.sh", "rm ../product.sh; echo containers: NOT RUN")
	s.runs(t, runner+"all", "program product exit 1")
	outputHas(t, s.wantRelease(t, false), `product .*NOT-RUN`)

	// Recording discards nothing, so the first rule can also take two sittings.
	s.bash(t, share)
	s.moveToNewMachine(t)
	s.runs(t, runner+"all", "product exit 0")
	outputHas(t, s.wantRelease(t, true), "Patch releases .*: none")

	// A corrected comment costs only the first rule.
	s.commit(t)
	s.wantRelease(t, false)
	s.runs(t, runner+"all", "program product exit 0")
	s.bash(t, share)
	s.moveToNewMachine(t)
	s.wantRelease(t, true)

	// The next release needs every part again, but not the seed whose failure was fixed.
	s.freeze(t)
	outputHas(t, s.wantRelease(t, false), `suite .*outdated`)
	s.runs(t, runner+"all", "suite program product exit 0")
	s.wantRelease(t, true)
}

func TestOnlyAPassOfTheSameRunClearsAFailure(t *testing.T) {
	const (
		pass = runner + "--seed 7 suite; "
		fail = "echo false >../suite.sh; " + runner + "--seed 7 suite || rm ../suite.sh; "
	)
	for name, script := range map[string]string{
		"another seed passes":         fail + runner + "suite",
		"it passed before":            pass + fail,
		"it fails again":              fail + pass + share + fail,
		"an earlier commit passes":    fail + "git checkout -q HEAD^; " + pass + "git checkout -q -",
		"another branch passes":       fail + "git checkout -q -b side; echo >>go.mod; git commit -qam side; " + pass + "git checkout -q -",
		"the commit is amended":       fail + "echo >>go.mod; git commit -qa --amend -m amended; " + runner + "program product",
		"its record is discarded":     fail + runner + "record; rm test-results.txt",
		"its record is reverted":      fail + share + "git revert --no-edit HEAD",
		"the clock was ahead before":  pass + "sed -i 's/ 2[0-9]*-/ 2999-/' ../cache/conclave/results.txt; " + fail,
		"the part does not run":       fail + "echo echo all: NOT RUN >../suite.sh; " + pass,
		"only the short form passes":  strings.Replace(fail, "scripts/", "CONCLAVE_LONG=1 scripts/", 1) + pass,
		"uncommitted changes pass it": fail + "touch new; " + pass + "rm new",
	} {
		t.Run(name, func(t *testing.T) {
			s := slowSandbox(t)
			s.commit(t)
			s.bash(t, runner+"all; "+script)
			outputHas(t, s.runs(t, runner+"report", "exit 1"), `suite +2 +7L? .*FAILED`)
			s.bash(t, share)
			s.moveToNewMachine(t)
			s.runs(t, "echo 'echo $CONCLAVE_SEED >>../ran' >../suite.sh; "+runner+"all", "suite 7 exit 0")
		})
	}
}

func TestAPassCountsOnlyInItsOwnHistory(t *testing.T) {
	s := slowSandbox(t)
	s.commit(t)
	s.runs(t, runner+"all", "suite program product exit 0")
	s.runs(t, "git checkout -q HEAD^; "+runner+"all", "suite program product exit 0")
	// A machine that cannot run a part does not undo its pass. A pass by chance is shown as one.
	s.runs(t, "echo echo all: NOT RUN >../suite.sh; "+runner+"suite; "+runner+"report", "suite exit 0")
	s.runs(t, "echo false >../suite.sh; "+runner+"suite", "suite exit 1")
	outputHas(t, s.runs(t, "rm ../suite.sh; "+runner+"all", "suite exit 0"), "suite .*passed, after a failure")
	outputHas(t, s.runs(t, "git clone -q --depth 2 file://$PWD ../shallow; cd ../shallow; "+runner+"report", "exit 2"), "--unshallow")
}

func TestASearchRunsThePartsThatTakeASeed(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "scripts/test/parts.sh", "row[suite.seeded]=yes\n")
	s.add(t, "../suite.sh", "echo $CONCLAVE_SEED >>../ran")
	s.runs(t, runner+"--seed 7 seeded", "suite 7 exit 0")
}

// The real .ci/run calls a stand-in, which prints its words.
func TestTheFirstRuleHasEveryPartOfCI(t *testing.T) {
	t.Parallel()
	const load = "refuse() { echo $* >&2; exit 2; }; for file in table parts products gate; do . scripts/test/$file.sh; done; "
	rule := strings.Fields(checkout(t).bash(t, load+"first_rule"))
	s := sandbox(t.TempDir())
	s.add(t, ".ci/run", readFile(t, "../.ci/run"))
	s.add(t, "scripts/test.sh", "echo ${*:-"+checkout(t).bash(t, load+`printf %s "${quick[*]}"`)+"}")
	parts := strings.Fields(s.bash(t, "chmod +x scripts/test.sh; bash .ci/run"))
	for _, part := range append(parts, "core", "release") {
		if !slices.Contains(rule, part) {
			t.Errorf("the first rule lacks %s: %s", part, rule)
		}
	}
}

// publish adds releases of a module to the proxy in ../proxy.
func (s sandbox) publish(t *testing.T, module string, versions ...string) {
	t.Helper()
	for _, version := range versions {
		at := "../proxy/" + module + "/@v/"
		s.add(t, at+"list", version+"\n")
		s.add(t, at+version+".info", `{"Version": "`+version+`"}`)
		s.add(t, at+version+".mod", "module "+module+"\n")
	}
}

func TestTheGateListsThePatchReleasesThatAreNotTaken(t *testing.T) {
	s := slowSandbox(t)
	s.publish(t, "example.com/held", "v1.2.0", "v1.2.1", "v1.2.2", "v1.3.0")
	s.publish(t, "example.com/current", "v1.0.0", "v1.1.0")
	s.publish(t, "example.com/indirect", "v1.0.0", "v1.0.1")
	s.add(t, "go.mod", `require (
		example.com/current v1.0.0
		example.com/held v1.2.0 // a reason
		example.com/indirect v1.0.0 // indirect
		example.com/local v0.0.0
		)
		replace example.com/local => ./local
		`)
	s.add(t, "local/go.mod", "module example.com/local\n")
	s.add(t, "cmd/conclave-acme/go.mod", "module example.com/acme\ngo 1.27\nrequire example.com/held v1.2.1\n")
	const proxy = "export GOPROXY=file://${PWD%/*}/proxy GONOPROXY=none GOSUMDB=off GOMODCACHE=${PWD%/*}/modules; "
	s.bash(t, proxy+"for dir in . cmd/conclave-acme; do GOFLAGS=-mod=mod go list -C $dir -m all; done")
	s.commit(t)
	outputHas(t, s.runs(t, proxy+runner+"all", "suite program product exit 0"), `not taken:
  ./go.mod: example.com/held v1.2.0 -> v1.2.2
  cmd/conclave-acme/go.mod: example.com/held v1.2.1 -> v1.2.2

`)
	outputHas(t, s.runs(t, proxy+"GOPROXY=off; "+runner+"report", "exit 0"), "patch releases of the dependencies are unknown")
}
