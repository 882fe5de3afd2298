package manual_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/docs"
)

func TestTheContentsListEveryPageOnce(t *testing.T) {
	files, err := fs.Glob(docs.Files, "*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{}
	for _, p := range manual.Topics() {
		for _, name := range append(p.Aliases, p.Topic) {
			if named[name] {
				t.Errorf("the topic %s leads to two pages", name)
			}
			named[name] = true
		}
		files = slices.DeleteFunc(files, func(file string) bool { return file == p.Path })
	}
	if len(files) > 0 {
		t.Errorf("add these to docs.Contents: %s", files)
	}
	for alias, topic := range docs.Aliases {
		if !named[alias] {
			t.Errorf("the alias %s leads to %s, which is no topic", alias, topic)
		}
	}
}

// TestLinksLeadSomewhere checks the file and the heading of each relative link, in every Markdown file of the project.
func TestLinksLeadSomewhere(t *testing.T) {
	link, checked := regexp.MustCompile(`\]\(([^):# ]*)(?:#([^)]+))?\)`), 0
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if path == "../../.cache" { // unpacked Debian packages have Markdown files of their own
			return fs.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		for _, l := range link.FindAllStringSubmatch(prose(t, path), -1) {
			target := path
			if l[1] != "" {
				target = filepath.Join(filepath.Dir(path), l[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", path, err)
			} else if l[2] != "" {
				if same := slices.DeleteFunc(anchors(prose(t, target)), func(a string) bool { return a != l[2] }); len(same) != 1 {
					t.Errorf("%s: %s has %d headings #%s", path, target, len(same), l[2])
				}
			}
			checked++
		}
		return nil
	})
	if err != nil || checked == 0 {
		t.Fatalf("%d links were checked: %v", checked, err)
	}
}

// prose returns a file without its fenced blocks.
func prose(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(text), "")
}

// anchors returns the names that GitHub gives to the headings of a text.
func anchors(text string) (names []string) {
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(text, -1) {
		names = append(names, manual.Anchor(heading[1]))
	}
	return names
}
