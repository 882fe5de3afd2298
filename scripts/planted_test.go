package scripts_test

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A rule that has moved must be noticed by the short tests, and not only before a release.
func TestPlantedFaultsAreWhereTheyWere(t *testing.T) {
	goFiles(t, ".") // Go's test cache notices changes only in files that the test process reads
	checkout(t).bash(t, "scripts/planted.sh check")
}

// TestRequestIDsComeFromOnePlace: uuid.NewV7 never goes back, so after a clock that was ahead the cluster would refuse its ids for as long.
func TestRequestIDsComeFromOnePlace(t *testing.T) {
	var callers []string
	for name, source := range goFiles(t, ".") {
		if !strings.HasSuffix(name, "_test.go") && strings.Contains(source, "uuid.NewV7(") {
			callers = append(callers, name)
		}
	}
	if !slices.Equal(callers, []string{"vault/keys.go"}) { // ids of keys, whose time nobody checks
		t.Errorf("use warrant.NewRequestID in %q", callers)
	}
}

// Replicas that apply a log in one test share a clock and an environment, so comparing their states cannot show this.
func TestTheStateMachineReadsNothingOfItsMachine(t *testing.T) {
	impure := regexp.MustCompile(`(?m)\btime\.(Now|Since|Until|Local|LoadLocation)\b|\buuid\.New|` +
		`^(import |\t)(\w+ )?"(os|syscall|crypto/rand|math/rand)(/\w+)?"$`)
	for name, source := range goFiles(t, "fsm") {
		if path.Dir(name) != "fsm" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		if found := impure.FindString(source); found != "" {
			t.Errorf("%s uses %s, which can differ between replicas", name, strings.TrimSpace(found))
		}
	}
}

func TestEveryAssumptionNamesTestsThatExist(t *testing.T) {
	design, err := os.ReadFile("../cluster/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`\| assumption \|.*\n.*\n((?:\|.*\n)+)`).FindSubmatch(design)
	if table == nil {
		t.Fatal("cluster/DESIGN.md has no table of assumptions")
	}
	sources, testName := strings.Join(slices.Collect(maps.Values(goFiles(t, "."))), ""), regexp.MustCompile(`\bTest\w+`)
	for row := range strings.Lines(string(table[1])) {
		names := testName.FindAllString(row, -1)
		if len(names) == 0 {
			t.Errorf("this row names no test: %s", row)
		}
		for _, name := range names {
			if !strings.Contains(sources, "func "+name+"(") {
				t.Errorf("%s does not exist", name)
			}
		}
	}
}

// goFiles returns the Go files below a directory of the checkout, by their paths in the checkout. It leaves out hidden directories.
func goFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	checkout, files := os.DirFS(".."), map[string]string{}
	err := fs.WalkDir(checkout, dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		if strings.HasSuffix(name, ".go") {
			source, err := fs.ReadFile(checkout, name)
			files[name] = string(source)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
