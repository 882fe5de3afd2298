package e2e_test

import (
	"bytes"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// runbook is a page of the manual. A test runs its commands as they stand there, so that a page that is wrong fails.
type runbook struct {
	t        *testing.T
	page     string
	commands []string // that nobody has run yet
}

func manual(t *testing.T, page string) *runbook {
	t.Helper()
	r := &runbook{t: t, page: page}
	fence := "" // above the line
	for line := range strings.Lines(string(read(t, filepath.Join("..", "manual", page)))) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "```") && fence == "":
			fence = line
		case strings.HasPrefix(line, "```"):
			fence = ""
		case fence == "```" && line != "": // others are settings, output, or other programs
			r.commands = append(r.commands, line)
		}
	}
	return r
}

var shellWord = regexp.MustCompile(`"[^"]*"|\S+`)

// next returns the arguments of the page's next command, which begins with the given words. Changed are pairs of what the page writes and what is meant here.
func (r *runbook) next(begins string, changed ...string) []string {
	r.t.Helper()
	if len(r.commands) == 0 || !strings.HasPrefix(r.commands[0], "conclave "+begins) {
		r.t.Fatalf("%s: the next command is not %q; there are %q", r.page, begins, r.commands)
	}
	args := r.peek(changed...)
	r.commands = r.commands[1:]
	return args
}

// peek is next, and the command stays the next one.
func (r *runbook) peek(changed ...string) []string {
	command, _, _ := strings.Cut(r.commands[0], " #")
	args := shellWord.FindAllString(strings.NewReplacer(changed...).Replace(command), -1)[1:]
	for i, a := range args {
		args[i] = strings.Trim(a, `"`)
	}
	return args
}

// done: nothing on the page was left out.
func (r *runbook) done() {
	r.t.Helper()
	if len(r.commands) != 0 {
		r.t.Errorf("%s: nobody ran %q", r.page, r.commands)
	}
}

// says returns the arguments of the first command on a page that begins so.
func says(t *testing.T, page, begins string, changed ...string) []string {
	t.Helper()
	r := manual(t, page)
	for len(r.commands) > 0 && !strings.HasPrefix(r.commands[0], "conclave "+begins) {
		r.commands = r.commands[1:]
	}
	return r.next(begins, changed...)
}

// TestEveryPageIsPlayed: a page with commands is followed by some test: here, in containers, or with foreign clients.
func TestEveryPageIsPlayed(t *testing.T) {
	t.Parallel()
	var tests []byte
	for _, pattern := range []string{"*_test.go", "compose/*_test.go", "migrate/*_test.go", "../../interop/*/*_test.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %v", pattern, err)
		}
		for _, f := range files {
			tests = append(tests, read(t, f)...)
		}
	}
	pages, err := filepath.Glob("../manual/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	for _, page := range pages {
		name := filepath.Base(page)
		if has := manual(t, name).commands; len(has) > 0 && !bytes.Contains(tests, []byte(name+`"`)) {
			t.Errorf("no test follows %s, which has %d commands", name, len(has))
		}
	}
}
