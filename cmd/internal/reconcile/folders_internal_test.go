package reconcile

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/document"
)

var folderProbes = []string{"*", "class:gold", "a", "a/x", "a/x/y", "ab", "007"}

// goodFolders has the probes that each value of folders governs.
var goodFolders = map[string]string{
	"{include: [a]}":                    "a a/x a/x/y",
	"{include: [a/, 'a/*', a/x]}":       "a a/x a/x/y",
	`{"include": ["a/x"]}`:              "a/x a/x/y",
	"\r\n  include:\r\n  - ab # team\r": "ab",
	"{include: [007, true, 1e3]}":       "007",
	"{include: [A]}":                    "",
	"{include: [a], exclude: [a/x]}":    "a",
	"{exclude: [a]}":                    "* class:gold ab 007",
	"{exclude: [a/x/, class]}":          "* class:gold a ab 007",
	"{exclude: []}":                     strings.Join(folderProbes, " "),
}

var badFolders = map[string]string{
	"":                               "has no value",
	"{}":                             "needs include or exclude",
	"[a]":                            "line 2",
	"{include: a}":                   "line 2",
	"{exlude: [a]}":                  "field exlude not found",
	"{exclude: }":                    "has no value",
	"{exclude: [~]}":                 "has no value",
	"{include: []}":                  "include is empty",
	"{exclude: ['']}":                "not a folder",
	"{exclude: ['*']}":               "not a folder",
	"{exclude: [team-*]}":            "not a folder",
	"{exclude: [/a]}":                "not a folder",
	"{exclude: [a b]}":               "not a folder",
	"{include: [a/../b]}":            "not a folder",
	"{include: ['class:gold']}":      "not a folder",
	"{include: [a/x], exclude: [a]}": "both included and excluded",
	"{include: [a], exclude: [x]}":   "in no included folder",
	"{include: [a]}\ngroups: []":     "move groups to another file",

	"{exclude: [" + strings.Repeat("a,", maxFolders+1) + "]}":                   "at most",
	"{include: [a]}\ndenies: [{who: ada, actions: [sign], path: '*'}]":          "governs: deny ada",
	"{exclude: [a]}\nkeys: [{name: a/x, algorithm: ed25519}]":                   "governs: key a/x",
	"{exclude: [a]}\ntemplates: [{ca: a/ca, name: web, names: ['dns:a.b']}]":    "governs: template a/ca web",
	"{exclude: [a]}\naddress_lists: [{name: a/l, kind: deny, chain: ethereum}]": "governs: address list a/l",
}

func withFolders(value string) []byte { return []byte("grants: []\nfolders: " + value + "\n") }

func TestFoldersAreReadStrictly(t *testing.T) {
	for value, want := range goodFolders {
		f, err := Parse(withFolders(value))
		if err != nil {
			t.Fatalf("%q: %v", value, err)
		}
		got := slices.DeleteFunc(slices.Clone(folderProbes), func(path string) bool { return !f.folders.Governs(path) })
		if strings.Join(got, " ") != want {
			t.Errorf("%q governs %q, want %q", value, got, want)
		}
		if err := conforms(t, withFolders(value)); err != nil {
			t.Errorf("%q: %v", value, err)
		}
	}
	for value, want := range badFolders {
		if _, err := Parse(withFolders(value)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100q: %v, want %q", value, err, want)
		}
	}
}

func FuzzFoldersRoundTrip(f *testing.F) {
	for _, values := range []map[string]string{goodFolders, badFolders} {
		for value := range values {
			f.Add(value)
		}
	}
	f.Fuzz(func(t *testing.T, value string) {
		first, err := Parse(withFolders(value))
		if err != nil || len(first.folders.entry()) == 0 {
			return
		}
		text, err := cli.EncodeYAML(document.Object{}.With("folders", first.folders.entry()).With("grants", values(nil)))
		if err != nil {
			t.Fatal(err)
		}
		second, err := Parse(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if !slices.Equal(first.folders.include, second.folders.include) || !slices.Equal(first.folders.exclude, second.folders.exclude) {
			t.Errorf("%v became %v", first.folders, second.folders)
		}
	})
}

func TestRulesInExcludedFoldersCountButAreNotCopied(t *testing.T) {
	const (
		central = "groups: [{name: red, members: [ada]}, {name: blue, members: [bob]}]\n" +
			"grants:\n- {who: '@red', actions: [encrypt], path: b}\n- {who: '@blue', actions: [decrypt], path: b}\n"
		team = "- {who: '@red', actions: [encrypt], path: a}"
	)
	c := startCluster(t)
	c.force(c.parse(central + team))
	c.recordCall(question{who: "ada", key: "a/x", action: "key.encrypt"}, "")
	exchanged := strings.NewReplacer("red", "blue", "blue", "red").Replace(central)
	diff, _, _ := c.plan(exchanged + "folders: {exclude: [a]}").Describe()
	if !strings.Contains(diff, "cuts off ada (encrypt a/x") {
		t.Errorf("the plan ignores the team's grant:\n%s", diff)
	}
	if !strings.Contains(diff, "temporary grant: ada key.encrypt b") || strings.Contains(diff, "key.encrypt a") {
		t.Errorf("the plan must copy only the grants that the file governs:\n%s", diff)
	}
}
