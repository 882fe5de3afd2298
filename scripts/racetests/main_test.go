package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestTestsAreChosenByTheGoroutinesThatTheyCanStart(t *testing.T) {
	const starts, idle = "func run() { go run() }", "func TestIdle() {}"
	for name, c := range map[string]struct {
		files map[string]string
		all   bool
		tests []string
	}{
		"no goroutine":       {files: map[string]string{"a.go": "// go run()", "a_test.go": idle}},
		"in the product":     {files: map[string]string{"a.go": starts, "a_test.go": idle}, all: true},
		"in a package below": {files: map[string]string{"b/b.go": starts, "a_test.go": idle}, all: true},
		"in other tests":     {files: map[string]string{"b/b_test.go": "func TestB() { go f() }", "testdata/c.go": starts, "a_test.go": idle}},
		"in TestMain":        {files: map[string]string{"a_test.go": starts + "; func TestMain() { run() }"}, all: true},
		"in the tests": {
			files: map[string]string{"a_test.go": idle + `
				func TestGo() { go f() }
				func FuzzGroup() { group.Go(f) }
				func ExampleTimer() { time.AfterFunc(0, f) }
				func BenchmarkGo() { go f() }`},
			tests: []string{"ExampleTimer", "FuzzGroup", "TestGo"},
		},
		"through other declarations": {
			files: map[string]string{
				"a_test.go": idle + "; func TestMethod() { w.start() }; func TestTable() { table[0]() }",
				"b_test.go": starts + "; func (w world) start() { run() }; var table = []func(){run}",
			},
			tests: []string{"TestMethod", "TestTable"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := fstest.MapFS{}
			for file, source := range c.files {
				dir[file] = &fstest.MapFile{Data: []byte("package a\n" + source)}
			}
			all, tests, err := chooseTests(dir)
			if err != nil || all != c.all || !slices.Equal(tests, c.tests) {
				t.Errorf("got %t, %q, %v; want %t, %q", all, tests, err, c.all, c.tests)
			}
		})
	}
}

// The searches take half an hour with the detector, and one helper with a goroutine could bring them back.
func TestTheSearchesOfTheStateMachineAreNotChosen(t *testing.T) {
	all, tests, err := chooseTests(os.DirFS("../../fsm"))
	if err != nil || all || !slices.Contains(tests, "TestReadersKeepAnImmutableState") {
		t.Fatalf("got %t, %q, %v; want only the tests with concurrent readers", all, tests, err)
	}
	for _, test := range tests {
		if strings.HasPrefix(test, "TestEverySequence") || strings.HasPrefix(test, "TestTheExhaustiveCheck") || test == "TestLimitOfRequests" {
			t.Errorf("%s would run with the race detector", test)
		}
	}
}
