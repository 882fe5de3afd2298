package testgate_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// sample makes this program the tests of an imaginary package: TestWhatIsPresentIsFound is short, and sampleTests has the others.
var sample = os.Getenv("SAMPLE")

func TestMain(m *testing.M) {
	suite := testgate.Long(m)
	switch sample {
	case "":
		os.Exit(m.Run())
	case "all-but":
		suite = suite.AllBut("TestWhatIsPresentIsFound")
	}
	os.Exit(suite.Run())
}

func TestWhatIsPresentIsFound(t *testing.T) {
	testgate.NeedProgram(t, os.Args[0])
	self, err := filepath.Abs(os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	if got := testgate.NeedFile(t, "this program", self+".absent", self+"*"); got != self {
		t.Errorf("found %q, want %q", got, self)
	}
}

func TestWhatRuns(t *testing.T) {
	if sample != "" {
		sampleTests(t)
		return
	}
	const advice = "To run them: go test -short=false"
	for _, c := range []struct {
		env, flags string
		want       string // the results of the sample's tests, and the exit code
		says       string
	}{
		{"", "", "PASS:short SKIP:long 0", advice},
		{"", "-test.short", "PASS:short SKIP:long 0", ""},
		{"", "-test.short=false", "PASS:short PASS:long 0", ""},
		{"", "-test.run=WhatRuns", "PASS:long 0", ""},
		{"", "-test.run=WhatRuns -test.short", "SKIP:long 0", ""},
		{"CONCLAVE_LONG=1", "", "PASS:short PASS:long 0", ""},

		{"SAMPLE=all-but", "", "PASS:short 0", advice},
		{"SAMPLE=all-but", "-test.short", "PASS:short 0", ""},
		{"SAMPLE=all-but", "-test.short=false", "PASS:short PASS:long 0", ""},
		{"SAMPLE=all-but", "-test.short -test.run=WhatRuns", "SKIP:long 0", ""},

		{"CONCLAVE_PART=slow", "", "1", "the part slow would skip the long tests"},
		{"CONCLAVE_PART=slow", "-test.short=false", "PASS:short PASS:long 0", ""},
		{"CONCLAVE_PART=slow", "-test.short=false -test.short", "PASS:short SKIP:long 0", ""},
		{"CONCLAVE_PART=fuzz", "-test.list=Present", "0", "TestWhatIsPresentIsFound"},

		{"SAMPLE=needs", "-test.run=WhatRuns", "SKIP:program SKIP:file 0", "needs absent, which ./scripts/packages.sh"},
		{"SAMPLE=needs CONCLAVE_PART=slow", "-test.run=WhatRuns", "FAIL:program FAIL:file 1", "needs libabsent"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-test.v "+c.flags)...)
		cmd.Env = slices.Concat([]string{"SAMPLE=long"}, strings.Fields(c.env))
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for _, m := range result.FindAllStringSubmatch(string(out), -1) {
			got.WriteString(m[1] + ":" + cmp.Or(m[2], "short") + " ")
		}
		got.WriteString(strconv.Itoa(cmd.ProcessState.ExitCode()))
		advised := strings.Contains(string(out), advice)
		if got.String() != c.want || !strings.Contains(string(out), c.says) || advised != (c.says == advice) {
			t.Errorf("%s %s: got %q, want %q and %q in:\n%s", c.env, c.flags, &got, c.want, c.says, out)
		}
	}
}

var result = regexp.MustCompile(`--- (\w+): (?:TestWhatIsPresentIsFound|TestWhatRuns/(\w+))`)

func sampleTests(t *testing.T) {
	if sample == "needs" {
		t.Run("program", func(t *testing.T) { testgate.NeedProgram(t, "absent") })
		t.Run("file", func(t *testing.T) { testgate.NeedFile(t, "libabsent", filepath.Join(t.TempDir(), "*.so")) })
		return
	}
	t.Run("long", func(t *testing.T) {
		if testing.Short() {
			t.Skip("slow")
		}
	})
}
