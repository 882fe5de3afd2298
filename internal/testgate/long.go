package testgate

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// Runner is the method of [testing.M] that a Suite needs.
type Runner interface{ Run() int }

// Suite runs the tests of a package that has long tests.
type Suite struct {
	m Runner
	// short is a -run pattern that selects the tests to run under -short. If it is empty, each long test must skip itself.
	short string
}

// Long returns a Suite for a package that has long tests. The Suite turns on -short, unless the user asks for the long tests:
//
//	func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }
func Long(m Runner) Suite { return Suite{m: m} }

// AllBut marks every test in the package as long, except the named tests. The long tests then need no code to skip themselves. A -run flag
// overrides this selection.
func (s Suite) AllBut(short ...string) Suite {
	s.short = "^(" + strings.Join(short, "|") + ")$"
	return s
}

// Run runs the tests, and returns the exit code.
func (s Suite) Run() int {
	if err := s.selectTests(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return s.m.Run()
}

func (s Suite) selectTests() error {
	flag.Parse()
	given := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { given[f.Name] = true })
	named := given["test.run"] || given["test.list"]
	if chosen := named || given["test.short"] || os.Getenv("CONCLAVE_LONG") != ""; !chosen {
		if currentPart() != "" {
			return fmt.Errorf("the part %s would skip the long tests; give go test either -short=false or -short", currentPart())
		}
		fmt.Println("The long tests are skipped. To run them: go test -short=false -timeout 1h")
		if err := flag.Set("test.short", "true"); err != nil {
			return err
		}
	}
	if testing.Short() && !named {
		return flag.Set("test.run", s.short)
	}
	return nil
}
