package scripts_test

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkout runs scripts in the real checkout. Go's test cache notices changes only in directories that the test process reads.
func checkout(t *testing.T) sandbox {
	t.Helper()
	if _, err := os.ReadDir("test"); err != nil {
		t.Fatal(err)
	}
	return ".."
}

// partRows returns the table of the test suite: for each part, the words of each field.
func partRows(t *testing.T) map[string]map[string][]string {
	t.Helper()
	rows := map[string]map[string][]string{}
	const script = `for file in table parts products; do . scripts/test/$file.sh; done
		for name in "${every[@]}"; do echo "$name name"; done
		for key in "${!row[@]}"; do echo "${key/./ } ${row[$key]}"; done`
	for line := range strings.Lines(checkout(t).bash(t, script)) {
		words := strings.Fields(line)
		if rows[words[0]] == nil {
			rows[words[0]] = map[string][]string{}
		}
		rows[words[0]][words[1]] = words[2:]
	}
	return rows
}

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)

// A test without a row would never run.
func TestEveryInteropTestHasOnePart(t *testing.T) {
	t.Parallel()
	rows, files := partRows(t), goFiles(t, "interop")
	if len(files) == 0 {
		t.Fatal("interop has no Go files")
	}
	for file, source := range files {
		owners := map[string][]string{}
		tests := testFunction.FindAllStringSubmatch(source, -1)
		for product, row := range rows {
			if !slices.Contains(row["package"], path.Dir(file)) {
				continue
			}
			for _, test := range tests {
				if row["tests"] == nil || slices.Contains(row["tests"], test[1]) {
					owners[test[1]] = append(owners[test[1]], product)
				}
			}
		}
		for _, test := range tests {
			if len(owners[test[1]]) != 1 {
				t.Errorf("%s: %s needs one row in scripts/test/products.sh, and has %q", file, test[1], owners[test[1]])
			}
		}
	}
}

// A path or a test that was renamed would silently stop running anything.
func TestRowsNameWhatExists(t *testing.T) {
	t.Parallel()
	sources := goFiles(t, ".")
	for part, row := range partRows(t) {
		for _, dir := range slices.Concat(row["package"], row["fuzz"]) {
			if _, err := os.Stat(path.Join("..", dir)); err != nil {
				t.Errorf("%s: %v", part, err)
			}
		}
		missing := slices.Concat(row["tests"], row["containers"])
		for file, source := range sources {
			if slices.Contains(row["package"], path.Dir(file)) {
				missing = slices.DeleteFunc(missing, func(test string) bool { return strings.Contains(source, "\nfunc "+test+"(") })
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s names tests that its package does not have: %s", part, missing)
		}
	}
}

func TestEveryFuzzTargetHasOnePart(t *testing.T) {
	t.Parallel()
	var fuzzed []string
	for _, row := range partRows(t) {
		fuzzed = append(fuzzed, row["fuzz"]...)
	}
	for file, source := range goFiles(t, ".") {
		if !strings.HasSuffix(file, "_test.go") || !strings.Contains(source, "\nfunc Fuzz") {
			continue
		}
		if above := slices.DeleteFunc(slices.Clone(fuzzed), func(dir string) bool { return !within(file, dir) }); len(above) != 1 {
			t.Errorf("%s has a fuzz target, which one part must fuzz; the parts name %q", file, above)
		}
	}
}

func TestPartsWithPropertiesInInteropAreSeeded(t *testing.T) {
	t.Parallel()
	rows := partRows(t)
	for file, source := range goFiles(t, "interop") {
		if !strings.Contains(source, "/internal/seed") {
			continue
		}
		for part, row := range rows {
			if slices.Contains(row["package"], path.Dir(file)) && row["seeded"] == nil {
				t.Errorf("%s uses the seed, so the part %s needs seeded=yes", file, part)
			}
		}
	}
}
