package testgate

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// Runner is a [testing.M].
type Runner interface{ Run() int }

// Suite runs the tests of a package that has long tests.
type Suite struct {
	m     Runner
	short string // the pattern of the only tests that run under -short; empty if each test decides for itself
}

// Long returns a Suite that runs as under -short, unless the user asks for the long tests:
//
//	func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }
func Long(m Runner) Suite { return Suite{m: m} }

// AllBut declares every test long except the named tests, so that long tests need not skip themselves. A -run flag overrides it.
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
