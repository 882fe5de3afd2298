package schema_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
)

// open names the file that lists what was added since the newest release. The files of releases are never regenerated.
// When you rename or move a Go declaration, change that name in them by hand, and nothing else.
const open = "unreleased"

// TestMessagesAndFilesKeepTheirShape compares the source with testdata/RELEASE.schema, which lists what a release added.
func TestMessagesAndFilesKeepTheirShape(t *testing.T) {
	added := describe(t)
	for _, release := range releases.Upgradable() {
		for _, line := range read(t, release.Number) {
			if !added[line] {
				t.Errorf("release %s has this, and it was changed or removed:\n\t%s", release.Number, line)
			}
			delete(added, line)
		}
	}
	var got []string
	for line := range added {
		got = append(got, line)
	}
	slices.Sort(got)
	if os.Getenv("CONCLAVE_GENERATE") != "" && !t.Failed() {
		if err := os.WriteFile(file(open), []byte(strings.Join(append(got, ""), "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want := read(t, open)
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("this is new:\n\t%s\nCheck it against \"Mixed releases\" in vault/DESIGN.md, then run make generate.", line)
		}
	}
	for _, line := range want {
		if !added[line] {
			t.Errorf("%s lists what the source no longer has:\n\t%s\nRun make generate.", file(open), line)
		}
	}
}

func file(release string) string { return "testdata/" + release + ".schema" }

func read(t *testing.T, release string) []string {
	t.Helper()
	text, err := os.ReadFile(file(release))
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}
