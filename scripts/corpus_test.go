package scripts_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// inCorpus matches the files that a release wrote, and those that describe a released feature level.
var inCorpus = regexp.MustCompile(`/testdata/release-[0-9a-f]+/|^fsm/testdata/level-`)

// A corpus that today's code has rewritten proves nothing about a release. So corpus.sum lists every file, and only gains lines.
func TestCorporaAreOnlyAddedTo(t *testing.T) {
	list, err := os.ReadFile("corpus.sum")
	if err != nil {
		t.Fatal(err)
	}
	checkout, listed := os.DirFS(".."), map[string]bool{}
	for line := range strings.Lines(string(list)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		listed[name] = true
		if data, err := fs.ReadFile(checkout, name); err != nil {
			t.Errorf("a file that a release wrote is never removed: %v", err)
		} else if fmt.Sprintf("%x", sha256.Sum256(data)) != sum {
			t.Errorf("%s has changed, and a file that a release wrote is never regenerated", name)
		}
	}
	err = fs.WalkDir(checkout, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case !d.IsDir() && inCorpus.MatchString(name) && !listed[name]:
			t.Errorf("%s is not listed; add it with: sha256sum %[1]s >>scripts/corpus.sum", name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
