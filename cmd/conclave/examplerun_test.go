package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/internal/testgate"
)

const (
	quickStart = "docs/start/quick-start.md"
	// keptExamples has released examples that today's manual writes differently, and that still work.
	keptExamples = "testdata/released-examples.sh"
)

// exampleStep is a command line, with the exit code and the lines of output that its page shows.
type exampleStep struct {
	line, exit string
	output     []string
}

var promisedExit = regexp.MustCompile(`# fails with exit code (\d+)$`)

func exampleSteps(lines []string) (steps []exampleStep) {
	for _, line := range joinContinued(lines) {
		step := exampleStep{line: withoutComment(line), exit: "0"}
		if promised := promisedExit.FindStringSubmatch(line); promised != nil {
			step.exit = promised[1]
		}
		if step.line != "" {
			steps = append(steps, step)
		}
	}
	return steps
}

// runExamples runs the released quick start and README, exactly as they are written, on a cluster of this build.
func (c *manualComparison) runExamples() {
	sh := c.startDevCluster()
	var steps []exampleStep
	for _, b := range c.blocksOf(c.released[quickStart]) {
		if b.Commands && !b.NotRun {
			steps = append(steps, exampleSteps(b.Lines)...)
		}
	}
	c.runSteps(sh, quickStart, steps)

	steps = nil
	for _, b := range c.blocksOf(c.released["README.md"]) {
		if b.Language != "console" {
			continue
		}
		for _, line := range b.Lines {
			if command, is := strings.CutPrefix(line, "$ "); is {
				steps = append(steps, exampleSteps([]string{command})...)
			} else {
				last := &steps[len(steps)-1]
				last.output = append(last.output, line)
			}
		}
	}
	c.runSteps(sh, "README.md", steps)

	kept, err := os.ReadFile(keptExamples)
	if err != nil {
		c.t.Fatal(err)
	}
	c.runSteps(sh, keptExamples, exampleSteps(strings.Split(string(kept), "\n")))
}

// startDevCluster returns a shell whose home directory has a running cluster, in the place that the pages name.
func (c *manualComparison) startDevCluster() harness.Shell {
	t := c.t
	for _, program := range []string{"bash", "curl", "openssl"} {
		testgate.NeedProgram(t, program)
	}
	home, err := os.MkdirTemp("", "home") // t.TempDir is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	sh := harness.Shell{Dir: home, Env: []string{asProgram, "HOME=" + home, "PATH=" + os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0"}}
	dev, err := harness.Start(sh.Command(program, "dev"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := dev.Stop(harness.Patience); err != nil {
			t.Error(err)
		}
	})
	if err := dev.Await(t.Context(), harness.Patience, "conclave dev: ready"); err != nil {
		t.Fatal(err)
	}
	return sh
}

// runSteps uses one shell, because the steps share its variables. It continues after a failure, which the changelog may explain.
func (c *manualComparison) runSteps(sh harness.Shell, page string, steps []exampleStep) {
	t, results, script := c.t, c.t.TempDir(), "set -o pipefail\n"
	if len(steps) == 0 {
		t.Fatalf("%s has no commands", page)
	}
	for i, step := range steps {
		script += fmt.Sprintf("{ %s\n} >\"$RESULTS/%d.output\" 2>&1; echo $? >\"$RESULTS/%[2]d.exit\"\n", step.line, i)
	}
	if _, err := sh.With("RESULTS="+results).Output(t.Context(), "bash", "-c", script); err != nil {
		t.Fatal(err)
	}
	for i, step := range steps {
		result := func(extension string) string {
			text, err := os.ReadFile(filepath.Join(results, fmt.Sprint(i, extension)))
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimSpace(string(text))
		}
		c.checked[executedCommands]++
		c.executed[step.line] = true
		exit, output := result(".exit"), result(".output")
		if exit == step.exit {
			c.compareOutput(page, step, output)
		} else if c.parseCommandsIn(page, step.line) {
			c.differs(step.line, page, fmt.Sprintf("it exits with %s, and not with %s:\n%s", exit, step.exit, output))
		}
	}
}

var timeOrNode = regexp.MustCompile(`\b(now|\d\w+ ago|\d{4}-\d\d-\d\d \d\d:\d\d|n\d)\b`)

// compareOutput allows further lines, because the pages leave some out. Times and the names of nodes differ between runs.
func (c *manualComparison) compareOutput(page string, step exampleStep, output string) {
	stable := func(line string) string { return singleSpaced(timeOrNode.ReplaceAllString(line, "_")) }
	printed := strings.Split(output, "\n")
	for _, shown := range step.output {
		c.checked[shownOutput]++
		i := slices.IndexFunc(printed, func(line string) bool { return stable(line) == stable(shown) })
		if i < 0 {
			c.differs(shown, page, fmt.Sprintf("%s prints:\n%s", step.line, output))
		}
		printed = printed[i+1:]
	}
}
