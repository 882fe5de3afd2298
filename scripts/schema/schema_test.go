package schema_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// released is the newest feature level that a release has shipped. Its file, and those before it, are never regenerated.
// When you rename or move a Go declaration, change that name in them by hand, and nothing else.
const released = fsm.FeatureLevel - 1

// TestMessagesAndFilesKeepTheirShape compares the source with testdata/level-N.schema, which lists what level N added.
func TestMessagesAndFilesKeepTheirShape(t *testing.T) {
	added := describe(t)
	for level := 1; level <= released; level++ {
		lines := read(t, level)
		if len(lines) == 0 {
			t.Fatalf("%s is missing or empty", file(level))
		}
		for _, line := range lines {
			if !added[line] {
				t.Errorf("level %d is released, and this was changed or removed:\n\t%s", level, line)
			}
			delete(added, line)
		}
	}
	var got []string
	for line := range added {
		got = append(got, line)
	}
	slices.Sort(got)
	const open = fsm.FeatureLevel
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

func file(level int) string { return fmt.Sprintf("testdata/level-%d.schema", level) }

func read(t *testing.T, level int) []string {
	t.Helper()
	text, err := os.ReadFile(file(level))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}
