package scripts_test

import (
	"strings"
	"testing"
)

// wantRecorded checks the part, the seed and the result of each line in the tracked file.
func (s sandbox) wantRecorded(t *testing.T, want ...string) {
	t.Helper()
	got := s.bash(t, "grep -v '^#' test-results.txt | cut -d ' ' -f 1,2,4,7")
	if got != strings.Join(want, "\n")+"\n" {
		t.Errorf("test-results.txt has:\n%swant: %q", got, want)
	}
}

func TestRecordingKeepsTheLatestPassesAndTheFailuresThatStand(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../suite.sh", "[ ! -e ../fails-$CONCLAVE_SEED ]")
	s.bash(t, runner+"all; "+share)
	s.commit(t)
	s.runs(t, "touch ../fails-7; "+runner+"--seed 7 suite program", "suite program exit 1")
	s.bash(t, runner+"program; "+runner+"record")
	s.wantRecorded(t, "product 1 passed", "program 1 passed", "suite 1 passed", "suite 7 FAILED")

	head := s.head(t)
	s.runs(t, "rm ../fails-7; "+runner+"all", "suite product exit 0")
	s.bash(t, runner+"record")
	s.wantRecorded(t, "product 1 passed", "program 1 passed", "suite 1 passed")
	outputHas(t, s.bash(t, runner+"record"), "no new results")
	if status := s.bash(t, "git status --porcelain"); s.head(t) != head || status != " M test-results.txt\n" {
		t.Errorf("recording must change only its file, and commit nothing:\n%s", status)
	}

	// The file still shows a pass by chance, and forgets a part that no longer exists.
	s.runs(t, "touch ../fails-1; "+runner+"suite; rm ../fails-1; "+runner+"suite", "suite suite exit 0")
	s.add(t, "test-results.txt", "removed 1 0123456789ab FAILED 1 2026-01-01T00:00:00.000Z\n")
	s.bash(t, share)
	s.moveToNewMachine(t)
	outputHas(t, s.runs(t, runner+"report", "exit 0"), "suite .*passed, after a failure")
	s.bash(t, runner+"record")
	s.wantRecorded(t, "product 1 passed", "program 1 passed", "suite 1 passed after-failure")
}

func TestRecordingDoesNotDisturbARun(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../suite.sh", "scripts/test.sh record; git add -A; git commit -q -m results")
	s.add(t, "../program.sh", "scripts/test.sh record")
	s.runs(t, runner+"all", "suite program product exit 0")
	s.wantRecorded(t, "suite 1 passed")

	// Uncommitted results pass the gate, but a release must be what its tag has.
	outputHas(t, s.bash(t, "mkdir -p cmd/internal/process/version; cd $_; echo 9.9 >VERSION; cd -; ! scripts/release.sh --target deb 2>&1"),
		"test-results.txt has changed")
}

func TestResultsBelongToTheOtherFilesOfACommit(t *testing.T) {
	s := slowSandbox(t)
	s.commit(t)
	s.bash(t, runner+"all; "+runner+"record; git add -A; git commit -q --amend -m 'code and results'")
	s.moveToNewMachine(t)
	s.runs(t, runner+"all", "exit 0")

	// The next change carries the results of its parent, so only the first rule is open.
	s.commit(t)
	s.runs(t, runner+"all; "+runner+"record", "program product exit 0")
	s.commit(t)
	s.moveToNewMachine(t)
	outputHas(t, s.runs(t, runner+"report", "exit 1"), `program .*outdated\nsuite .*passed\n`)

	// After a rebase onto another change, no ancestor has the files that were tested.
	s.bash(t, "git checkout -q -b other HEAD~3; touch other; git add other; git commit -q -m other; git checkout -q -; git rebase -q other")
	outputHas(t, s.runs(t, runner+"report", "exit 1"), `suite +2 +1 +- .*outdated`)
	s.runs(t, runner+"all", "suite program product exit 0")
}

func TestTheResultsOfAReleaseDoNotCountForTheNext(t *testing.T) {
	s := slowSandbox(t)
	s.bash(t, runner+"all")
	release := s.head(t)
	s.bash(t, share)
	s.add(t, "cmd/e2e/releases/releases.txt", "0.2 "+release+" 2 1\n")
	s.commit(t)
	s.moveToNewMachine(t)
	s.bash(t, runner+"record")
	outputHas(t, s.runs(t, runner+"report", "exit 1"), `suite .*outdated`)
}

func TestTheResultsOfTwoMachinesMerge(t *testing.T) {
	for name, combine := range map[string]string{"merge": "git merge -q --no-edit first", "rebase": "git rebase -q first"} {
		t.Run(name, func(t *testing.T) {
			s := slowSandbox(t)
			s.add(t, "../suite.sh", "[ ! -e ../fails-$CONCLAVE_SEED ]")
			s.bash(t, runner+"all; "+share)
			s.commit(t)
			s.bash(t, "git branch second; git checkout -q -b first; touch ../fails-7; ! "+runner+"--seed 7 suite; "+runner+"product; "+share)
			s.bash(t, "git checkout -q second; rm -r ../cache; "+runner+"suite program; "+share+combine)
			s.moveToNewMachine(t)
			s.bash(t, runner+"record")
			s.wantRecorded(t, "product 1 passed", "program 1 passed", "suite 1 passed", "suite 7 FAILED")
			s.runs(t, "rm ../fails-7; "+runner+"all", "suite exit 0")
		})
	}
}

func TestTheGateRefusesDamagedResults(t *testing.T) {
	s := slowSandbox(t)
	s.bash(t, runner+"all; "+runner+"record")
	for _, line := range []string{"<<<<<<< HEAD", "suite 7 0123456789ab FAILED"} {
		s.add(t, "test-results.txt", line+"\n")
		for _, command := range []string{"report", "record", "all"} {
			outputHas(t, s.runs(t, runner+command, "exit 2"), "test-results.txt:5:"+line+": this is not a result")
		}
		s.bash(t, "sed -i '$d' test-results.txt")
	}
}

func TestTheTrackedResultsAreWellFormed(t *testing.T) {
	t.Parallel()
	readFile(t, "../test-results.txt") // for Go's test cache
	checkout(t).bash(t, `refuse() { echo "$*" >&2; exit 2; }; . scripts/test/gate.sh; tracked=test-results.txt; check_tracked`)
}
