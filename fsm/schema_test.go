package fsm_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

var (
	structure = regexp.MustCompile(`(?ms)^type (\w+) struct \{\n(.*?)^\}`)
	stored    = regexp.MustCompile("(?m)^\t(\\S+) +(\\S*) *`.*cbor:\"(\\d+)")
)

// TestTheSchemaIsThatOfItsLevel: a release without a field refuses entries and snapshots that have it. So nobody adds one without thinking of upgrades.
func TestTheSchemaIsThatOfItsLevel(t *testing.T) {
	own, _ := filepath.Glob("*.go")
	below, _ := filepath.Glob("warrant/*.go")
	var lines []string
	for _, file := range slices.DeleteFunc(append(own, below...), func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range structure.FindAllSubmatch(source, -1) {
			line := ""
			for _, f := range stored.FindAllSubmatch(s[2], -1) {
				line += strings.TrimRight(fmt.Sprintf(", %s %s %s", f[3], f[1], f[2]), " ")
			}
			if line != "" {
				lines = append(lines, fmt.Sprintf("%s:%s\n", s[1], line[1:]))
			}
		}
	}
	slices.Sort(lines)
	file, got := fmt.Sprintf("testdata/level-%d.schema", fsm.FeatureLevel), strings.Join(lines, "")
	if os.Getenv("UPDATE_SCHEMA") != "" {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := os.ReadFile(file)
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the stored fields are not those of %s:\n%s\nIf that level was released, raise FeatureLevel (level.go), and leave new fields empty until the cluster is at the new level. "+
			"Then, or if it was not released, run this test with UPDATE_SCHEMA=1.", file, diff)
	}
}
