package releases_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
)

const root = "../../.."

func TestAtMostOneLevelIsOpen(t *testing.T) {
	if r := releases.Newest(); fsm.FeatureLevel != r.Level && fsm.FeatureLevel != r.Level+1 {
		t.Errorf("release %s froze level %d, so fsm.FeatureLevel must be that or the next; see README.md", r.Number, r.Level)
	}
}

func TestEveryReleaseHasItsCorpus(t *testing.T) {
	for _, r := range releases.Upgradable() {
		for _, file := range []string{
			"cmd/conclave/testdata/" + r.Corpus() + "/n1.tar.gz",
			"fsm/testdata/" + r.Corpus() + "/entries.cbor.gz",
			fmt.Sprintf("fsm/testdata/level-%d.schema", r.Level),
			fmt.Sprintf("fsm/testdata/level-%d.actions", r.Level),
			"scripts/schema/testdata/" + r.Number + ".schema",
		} {
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Errorf("release %s is not frozen; see README.md: %v", r.Number, err)
			}
		}
	}
}

// A row that was removed would silently end the checks of its release.
func TestEveryCorpusHasItsRelease(t *testing.T) {
	corpora, err := filepath.Glob(filepath.Join(root, "cmd/conclave/testdata/release-*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range corpora {
		if !slices.ContainsFunc(releases.Upgradable(), func(r releases.Release) bool { return r.Corpus() == filepath.Base(dir) }) {
			t.Errorf("%s belongs to no row of releases.txt", dir)
		}
	}
}

// pageRow matches a release on the upgrade page: its number, commit, data format and feature level.
var pageRow = regexp.MustCompile("(?m)^\\| (\\d\\S+) \\| `([0-9a-f]{7,})` \\| ([^|]+) \\| ([^|]+) \\|")

func TestTheUpgradePageHasTheSameTable(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs/operations/upgrade.md"))
	if err != nil {
		t.Fatal(err)
	}
	rows := pageRow.FindAllStringSubmatch(string(page), -1)
	if len(rows) != len(releases.All) {
		t.Fatalf("the page has %d releases, and releases.txt has %d", len(rows), len(releases.All))
	}
	endsWith := func(cell string, n uint32) bool { return strings.HasSuffix(" "+cell, fmt.Sprintf(" %d", n)) }
	for i, r := range releases.All {
		number, commit, format, level := rows[i][1], rows[i][2], rows[i][3], rows[i][4]
		sameData := endsWith(format, r.Format) && endsWith(level, r.Level)
		if r.Format == 0 {
			sameData = format == "no number"
		}
		if number != r.Number || !strings.HasPrefix(r.Commit, commit) || !sameData {
			t.Errorf("the page has %s, and releases.txt has %+v", rows[i][0], r)
		}
	}
}

func TestGoAndTheScriptsCompareWithTheSameReleases(t *testing.T) {
	all := releases.Upgradable()
	for choice, want := range map[string][]releases.Release{"": {releases.Newest()}, "older": all[:len(all)-1], "oldest": nil} {
		t.Setenv("CONCLAVE_RELEASES", choice)
		if got, err := releases.Compared(); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: Go compares with %v: %v", choice, got, err)
		}
		var rows string
		for _, r := range want {
			rows += fmt.Sprintln(r.Number, r.Commit, r.Level)
		}
		script := exec.CommandContext(t.Context(), "bash", "-c", ". scripts/test/released.sh && compared_releases")
		script.Dir = root
		if got, err := script.Output(); string(got) != rows || (err != nil) != (want == nil) {
			t.Errorf("%q: the scripts compare with %q: %v", choice, got, err)
		}
	}
}
