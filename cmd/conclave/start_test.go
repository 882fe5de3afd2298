package main

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// The start's CPU time follows the memory that it allocates, through page faults and collections. Unlike time, that does
// not depend on the machine's load. The limits are in bytes, and about one and a half times what is needed.
const (
	maxInitOfPackage = 128 << 10
	maxInit          = 640 << 10
	maxCommand       = 640 << 10
)

// countAllocations in the environment makes the test binary run as the program, and then print what main allocated.
const countAllocations = "CONCLAVE_TEST_COUNT_ALLOCATIONS=1"

func runCounted() int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	code := run()
	runtime.ReadMemStats(&after)
	fmt.Fprintf(os.Stderr, "allocated %d", after.TotalAlloc-before.TotalAlloc)
	return code
}

func TestPackagesAllocateLittleBeforeMain(t *testing.T) {
	s := shell{t: t, dir: t.TempDir(), env: []string{"GODEBUG=inittrace=1"}}
	_, trace, _ := s.try("version", nil)
	ours := regexp.MustCompile(`(?m)^init github.com/conclave-vault/conclave/(\S+) .* (\d+) bytes`)
	exempt := regexp.MustCompile(`^transport/vaultpb$|^cmd/conclave$|^cmd/e2e/|test$`) // generated code, and the tests' own
	total := 0
	for _, found := range ours.FindAllStringSubmatch(trace, -1) {
		if exempt.MatchString(found[1]) {
			continue
		}
		size, err := strconv.Atoi(found[2])
		s.check(err)
		if size > maxInitOfPackage {
			t.Errorf("%s allocates %d bytes before main; use internal/lazyregexp or sync.OnceValue", found[1], size)
		}
		total += size
	}
	t.Logf("%d bytes", total)
	if total == 0 || total > maxInit {
		t.Errorf("our packages allocate %d bytes before main, want 1 to %d; see GODEBUG=inittrace=1", total, maxInit)
	}
}

// Each command gets a process of its own, because this one has already built whatever is built only once.
func TestACommandAllocatesLittleBeforeItConnects(t *testing.T) {
	s := shell{t: t, dir: t.TempDir(), env: []string{countAllocations}}
	for line, want := range map[string]string{
		"version":                 "feature level",
		"sign release":            "no node address",
		"-o json encrypt records": "no node address",
	} {
		stdout, stderr, _ := s.try(line, nil)
		said, count, _ := strings.Cut(stderr, "allocated ")
		if !strings.Contains(stdout+said, want) {
			t.Errorf("conclave %s stopped early: %s", line, said)
		}
		size, err := strconv.Atoi(count)
		s.check(err)
		t.Logf("conclave %s: %d bytes", line, size)
		if size > maxCommand {
			t.Errorf("conclave %s allocates %d bytes, want at most %d", line, size, maxCommand)
		}
	}
}
