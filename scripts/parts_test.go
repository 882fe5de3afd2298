package scripts_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkoutFiles lists the checkout without git, which the quick run does not need.
func checkoutFiles(t *testing.T) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(".."), ".", func(name string, d fs.DirEntry, err error) error {
		if (name == ".git" || name == ".cache") && d.IsDir() { // in a worktree .git is a file, and SkipDir would skip its siblings
			return fs.SkipDir
		}
		files = append(files, name)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// checkout runs scripts in the real checkout. Go's test cache notices changes only in directories that the test process reads.
func checkout(t *testing.T) sandbox {
	t.Helper()
	if _, err := os.ReadDir("test"); err != nil {
		t.Fatal(err)
	}
	return ".."
}

func TestAChangeSelectsItsParts(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	selected := map[string][]string{}
	cases := map[string]string{
		"fsm/DESIGN.md":                     "",
		"docs/guides/secrets.md":            "e2e slow",
		"cmd/internal/commands/keys/key.go": "e2e upgrade slow race vet lint",
		"vault/guard/check.go":              "e2e chaos upgrade planted slow race vet lint",
		"vault/guard/guard_test.go":         "slow race vet lint",
		"cluster/lease/holder.go":           "e2e chaos upgrade planted slow slow-cluster slow-fsm race race-cluster vet lint replay",
		"transport/pipeline/exit.go":        "e2e chaos upgrade planted slow race vet lint",
		"fsm/walletdecision.go":             "e2e chaos upgrade wallets withdrawals slow slow-fsm race vet lint replay",
		"transport/kmip/server.go":          "e2e chaos upgrade slow race vet lint kmip",
		"scripts/test/results.txt":          "",
		"fsm/spends.go":                     "e2e chaos upgrade wallets withdrawals slow slow-fsm race vet lint replay",
		"hsm/soft/child.go":                 "e2e chaos upgrade wallets slow slow-hsm race vet lint",
		"vault/wallet/bitcoin/psbt.go":      "e2e chaos upgrade wallets withdrawals slow race vet lint",
		"fsm/testdata/replay/new.cbor.gz":   "slow-fsm replay",
		"transport/console/pages/keys.html": "e2e chaos upgrade slow race",
		"transport/vaultpb/vault.proto":     "e2e chaos upgrade slow race generate api",
		".github/workflows/test.yml":        "workflows",
	}
	// One call for each part is much faster than one of `test.sh plan` for each file.
	script := `for file in table parts products inputs; do . scripts/test/$file.sh; done
		for name in e2e chaos upgrade planted wallets withdrawals slow slow-{cluster,hsm,fsm} race race-cluster \
			vet lint workflows generate api replay kmip
		do printf '%s\n' FILES | inputs_among $name | sed "s/$/ $name/"; done`
	script = strings.Replace(script, "FILES", strings.Join(slices.Collect(maps.Keys(cases)), " "), 1)
	for line := range strings.Lines(checkout(t).bash(t, script)) {
		file, part, _ := strings.Cut(strings.TrimSpace(line), " ")
		selected[file] = append(selected[file], part)
	}
	for file, want := range cases {
		if got := strings.Join(selected[file], " "); got != want {
			t.Errorf("%s\n got: %s\nwant: %s", file, got, want)
		}
	}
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

var (
	testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)
	manualPage   = regexp.MustCompile(`["/]([a-z0-9-]+)\.md["#]`)
)

// A test without a row would never run, and a page that its row lacks could change without being tested.
func TestEveryInteropTestHasOnePart(t *testing.T) {
	t.Parallel()
	rows, files := partRows(t), goFiles(t, "interop")
	if len(files) == 0 {
		t.Fatal("interop has no Go files")
	}
	for file, source := range files {
		var pages []string
		owners := map[string][]string{}
		tests := testFunction.FindAllStringSubmatch(source, -1)
		for product, row := range rows {
			if !slices.Contains(row["package"], path.Dir(file)) {
				continue
			}
			for _, test := range tests {
				if row["tests"] == nil || slices.Contains(row["tests"], test[1]) {
					owners[test[1]] = append(owners[test[1]], product)
					pages = append(pages, row["pages"]...)
				}
			}
		}
		for _, test := range tests {
			if len(owners[test[1]]) != 1 {
				t.Errorf("%s: %s needs one row in scripts/test/products.sh, and has %q", file, test[1], owners[test[1]])
			}
		}
		for _, page := range manualPage.FindAllStringSubmatch(source, -1) {
			if len(tests) > 0 && !slices.Contains(pages, page[1]) {
				t.Errorf("%s reads %s.md, which its row in scripts/test/products.sh does not list", file, page[1])
			}
		}
	}
}

// A path or a test that was renamed would silently stop selecting or running anything.
func TestRowsNameWhatExists(t *testing.T) {
	t.Parallel()
	files, sources := checkoutFiles(t), goFiles(t, ".")
	patterns := map[string]string{
		"package": `%s/[^/]*_test\.go`, "programs": "%s/", "suites": "%s/", "covers": "%s", "files": "%s", "fuzz": "%s/",
		"pages": `docs/\w+/%s\.md`, "tools": "interop/tools/%s/",
	}
	for part, row := range partRows(t) {
		for field, pattern := range patterns {
			for _, word := range row[field] {
				word = strings.TrimSuffix(strings.TrimPrefix(word, "./"), "/...")
				if !slices.ContainsFunc(files, regexp.MustCompile("^"+fmt.Sprintf(pattern, word)).MatchString) {
					t.Errorf("%s: %s names %s, which does not exist", part, field, word)
				}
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

// A part without inputs would pass once, and never be due again.
func TestEveryPartHasInputs(t *testing.T) {
	t.Parallel()
	for part, row := range partRows(t) {
		if len(slices.Concat(row["programs"], row["suites"], row["covers"], row["files"], row["fuzz"], row["package"])) == 0 {
			t.Errorf("%s declares no inputs", part)
		}
		if tier := strings.Join(row["tier"], " "); !slices.Contains([]string{"", "quick", "gate"}, tier) {
			t.Errorf("%s has the unknown tier %q", part, tier)
		}
	}
}
