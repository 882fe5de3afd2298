package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
)

// maxChangelogWords keeps the changelog short enough that an operator reads all of it before an upgrade.
const maxChangelogWords = 3000

func TestTheChangelogIsAboutOneRelease(t *testing.T) {
	changelog := readChangelog(t, "CHANGELOG.md")
	if words := len(strings.Fields(changelog)); words > maxChangelogWords {
		t.Errorf("the changelog has %d words, and may have %d; give each change one line, and put its reasons into the manual",
			words, maxChangelogWords)
	}
	if entries := entriesOf(changelog); len(entries) != 1 {
		t.Errorf("the changelog has the entries %q, and must have one; earlier releases belong in the archive", entries)
	}
}

func TestTheChangelogArchiveHasEveryRelease(t *testing.T) {
	var want []string
	for _, release := range slices.Backward(releases.All) {
		want = append(want, release.Number)
	}
	if got := entriesOf(readChangelog(t, "CHANGELOG-ARCHIVE.md")); !slices.Equal(got, want) {
		t.Errorf("the archive has the entries %q, want %q", got, want)
	}
}

func readChangelog(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var entryHeading = regexp.MustCompile(`(?m)^## (\d\S*)`)

// entriesOf returns the numbers of the releases that have an entry, in the order of the text.
func entriesOf(changelog string) (numbers []string) {
	for _, heading := range entryHeading.FindAllStringSubmatch(changelog, -1) {
		numbers = append(numbers, heading[1])
	}
	return numbers
}
