package advice

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// unnamedCallers stands for callers whom the record lacks, or whose names the reader may not see.
const unnamedCallers = "unnamed callers"

// keysNamed bounds the keys on one line.
const keysNamed = 3

// ByCaller has one line for each caller that who names for any of the versions. No caller is left out.
func ByCaller(versions []*vaultpb.VersionDependants, who func(*vaultpb.VersionDependants) []string) (lines []string) {
	byCaller := map[string][]*vaultpb.VersionDependants{}
	for _, v := range versions {
		for _, name := range slices.Compact(slices.Sorted(slices.Values(who(v)))) {
			byCaller[name] = append(byCaller[name], v)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byCaller)) {
		lines = append(lines, quote.Line(name)+": "+SomeVersions(byCaller[name]))
	}
	return lines
}

// SomeVersions names the versions of the first few keys, and counts the others.
func SomeVersions(versions []*vaultpb.VersionDependants) string {
	byKey := map[string][]uint32{}
	for _, v := range versions {
		byKey[v.GetKey()] = append(byKey[v.GetKey()], v.GetVersion())
	}
	var parts []string
	more := len(versions)
	for _, key := range slices.Sorted(maps.Keys(byKey))[:min(len(byKey), keysNamed)] {
		parts = append(parts, VersionRanges(byKey[key])+" of "+key)
		more -= len(byKey[key])
	}
	if more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return quote.Line(strings.Join(parts, ", "))
}

// Callers names everyone who has used a version, or has asked for it with the right to use it.
func Callers(v *vaultpb.VersionDependants) []string { return CallersSince(v, time.Time{}) }

// CallersSince is Callers for the calls after a time.
func CallersSince(v *vaultpb.VersionDependants, since time.Time) (names []string) {
	for _, c := range v.GetCallers() {
		switch {
		case !c.GetLast().AsTime().After(since):
		case refusedCaller(c) && CallerName(c) == "":
			names = append(names, unnamedCallers)
		default:
			names = append(names, CallerName(c))
		}
	}
	if timeOf(v.GetLastUsedAt()).After(since) && (len(names) == 0 || v.GetOtherUses() > 0) {
		names = append(names, unnamedCallers)
	}
	return names
}
