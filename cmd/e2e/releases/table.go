package releases

import (
	_ "embed"
	"fmt"
	"os"
	"slices"
	"strings"
)

// Release is a row of releases.txt.
type Release struct {
	Number string // such as "0.3"
	Commit string // the full hash
	Format uint32 // the data format; 0 if it has no number
	Level  uint32 // the newest feature level; 0 if the data format has no number
}

//go:embed releases.txt
var table string

// All are the releases, oldest first.
var All = parse(table)

// Releases that some tests need for a property of their own.
var (
	Unnumbered = All[0] // its data format has no number
	Level1     = All[1] // it has none of the features of level 2
)

// parse panics on a malformed row, because the table is part of the source.
func parse(table string) (rows []Release) {
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var r Release
		if _, err := fmt.Sscanln(line, &r.Number, &r.Commit, &r.Format, &r.Level); err != nil {
			panic(fmt.Sprintf("releases.txt: %q: %v", line, err))
		}
		rows = append(rows, r)
	}
	return rows
}

// Newest returns the last release.
func Newest() Release { return All[len(All)-1] }

// NewestBelow returns the last release that lacks a feature level, which must be at least 1.
func NewestBelow(level uint32) (newest Release) {
	for _, r := range All {
		if r.Level < level {
			newest = r
		}
	}
	return newest
}

// Upgradable returns the releases whose data this build opens without a migration, oldest first. Each of them has a corpus.
func Upgradable() []Release {
	return slices.DeleteFunc(slices.Clone(All), func(r Release) bool { return r.Format == 0 })
}

// Compared returns the releases with which a slow check compares this build: the newest, or with CONCLAVE_RELEASES=older the other
// upgradable ones.
func Compared() ([]Release, error) {
	switch all, choice := Upgradable(), os.Getenv("CONCLAVE_RELEASES"); choice {
	case "":
		return all[len(all)-1:], nil
	case "older":
		return all[:len(all)-1], nil
	default:
		return nil, fmt.Errorf("CONCLAVE_RELEASES must be empty or \"older\", not %q", choice)
	}
}

// Corpus returns the name of the directories, below testdata, that hold what the release wrote.
func (r Release) Corpus() string { return fmt.Sprintf("release-%.8s", r.Commit) }
