package main

import (
	"bytes"
	"errors"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// answer is everything that a command line gives back.
type answer struct {
	code           int
	stdout, stderr string
}

func ask(t *testing.T, env map[string]string, line string) answer {
	t.Helper()
	var stdout, stderr bytes.Buffer
	d := deps()
	d.Stdin, d.Stdout, d.Stderr, d.Getenv = strings.NewReader(""), &stdout, &stderr, func(name string) string { return env[name] }
	code := cli.Run(t.Context(), d, strings.Fields(line))
	return answer{code, stdout.String(), stderr.String()}
}

func allCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, allCommands(sub)...)
		}
	}
	return all
}

func TestAnUnknownVerbGetsAHintAndDoesNotRun(t *testing.T) {
	for _, group := range []string{"key", "class", "tang", "wallet", "request"} {
		if got := ask(t, nil, group+" get x"); got.code != 2 || !strings.Contains(got.stderr, "conclave "+group+" show") {
			t.Errorf("%s get: %+v", group, got)
		}
	}
}

func TestGrantTellsItsSubcommandsFromUsers(t *testing.T) {
	t.Chdir(t.TempDir())
	c := transporttest.Start(t)
	transporttest.Files(t, c.AdminCertificate, "admin.crt", "admin.key")
	if err := os.WriteFile("ca.crt", c.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{
		"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": "ca.crt", "CONCLAVE_CERT": "admin.crt", "CONCLAVE_KEY": "admin.key",
	}
	ok := func(line string) string {
		t.Helper()
		got := ask(t, env, line)
		if got.code != 0 {
			t.Fatalf("%s: %+v", line, got)
		}
		return strings.TrimSpace(got.stdout)
	}
	for _, user := range []string{"list", "remove", "history", "rollback"} {
		ok("client-cert issue --role user --name " + user)
		var ids []string
		for _, form := range []string{"grant user/WHO sign a", "grant --factor user/WHO sign --reason r b", "grant -- WHO sign c"} {
			ids = append(ids, ok("--field items.0.id "+strings.Replace(form, "WHO", user, 1)))
		}
		if listed := ok("grant list --orphaned --who " + user + " --path a --field items.0.id"); listed != ids[0] {
			t.Errorf("%s has the grant %s, want %s", user, listed, ids[0])
		}
		ok("grant remove " + ids[0] + " " + ids[1])
		ok("grant remove " + ids[2])
		if left := ok("grant list --field items"); left != "[]" {
			t.Errorf("left of the grants of %s: %s", user, left)
		}
	}
	if got := ask(t, env, "grant remove sign a"); got.code == 0 {
		t.Errorf("grant remove has granted: %+v", got)
	}
	if got := ask(t, env, "grant nobody sign a"); !strings.Contains(got.stderr, "(conclave client-cert issue, ") {
		t.Errorf("%+v", got)
	}
}

// shownTexts returns, by file, the manual, the other files that users read, and the strings of the program.
func shownTexts(t *testing.T) map[string]string {
	t.Helper()
	tree, texts := os.DirFS("../.."), map[string]string{}
	err := fs.WalkDir(tree, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "testdata" || file == "cmd/e2e" || file != "." && strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "CHANGELOG"):
			return nil
		case !slices.Contains(strings.Fields(".go .md .html .js .json .proto .service .sh .txt .yaml .yml"), path.Ext(file)):
			return nil
		}
		text, err := fs.ReadFile(tree, file)
		if path.Ext(file) == ".go" {
			text = stringsOf(text)
		}
		texts[file] = strings.Join(strings.Fields(string(text)), " ")
		return err
	})
	if err != nil || len(texts) < 100 {
		t.Fatal(errors.Join(err, errors.New("the source was not read")))
	}
	return texts
}

// stringsOf returns the string literals of a Go file. Those that only a + separates are joined.
func stringsOf(source []byte) (all []byte) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for {
		switch _, kind, literal := s.Scan(); {
		case kind == token.EOF:
			return all
		case kind == token.STRING:
			text, _ := strconv.Unquote(literal) // the file compiles
			all = append(all, text...)
		case kind != token.ADD && !bytes.HasSuffix(all, []byte("|")):
			all = append(all, '|')
		}
	}
}

func TestEveryTopicThatIsNamedIsCurrent(t *testing.T) {
	current := map[string]bool{"topics": true, "options": true}
	for _, page := range manual.Topics() {
		current[page.Topic] = true
	}
	named := regexp.MustCompile(`conclave help ([a-z][a-z0-9-]*)`)
	for where, text := range shownTexts(t) {
		for _, found := range named.FindAllStringSubmatch(text, -1) {
			if !current[found[1]] {
				t.Errorf("%s says %q, which is not the current name of a topic", where, found[0])
			}
		}
	}
}

func TestTheOverviewFitsOneScreen(t *testing.T) {
	overview, root := ask(t, nil, "--help").stdout, cli.Root(deps())
	if lines := strings.Count(overview, "\n"); lines > 30 {
		t.Errorf("conclave --help has %d lines", lines)
	}
	for _, found := range regexp.MustCompile(`(?m)^  ([a-z-]+(?:, [a-z-]+)*)  `).FindAllStringSubmatch(overview, -1) {
		for name := range strings.SplitSeq(found[1], ", ") {
			if c, _, err := root.Find([]string{name}); err != nil || c == root {
				t.Errorf("conclave --help names %q, which is no command", name)
			}
		}
	}
	list := ask(t, nil, "help commands").stdout
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && !strings.Contains(list, "\n  "+c.Name()+" ") {
			t.Errorf("conclave help commands lacks %s", c.Name())
		}
	}
}

func TestHelpShowsThePageAndTheFlagShowsTheCommand(t *testing.T) {
	root, list := cli.Root(deps()), ask(t, nil, "help topics").stdout
	for _, page := range manual.Topics() {
		if !regexp.MustCompile(`[ \[]` + page.Topic + `[ ,\]]`).MatchString(list) {
			t.Errorf("conclave help topics lacks %s", page.Topic)
		}
		if page.Topic == "commands" {
			continue
		}
		for _, name := range append(page.Aliases, page.Topic) {
			if got := ask(t, nil, "help "+name); got.code != 0 || !strings.HasPrefix(got.stdout, page.Title+"\n") {
				t.Errorf("conclave help %s does not show its page: %.200v", name, got)
			}
		}
		if c, _, err := root.Find([]string{page.Topic}); err != nil || !c.IsAvailableCommand() {
			continue
		}
		own, shown := ask(t, nil, page.Topic+" --help").stdout, ask(t, nil, "help "+page.Topic).stdout
		if strings.HasPrefix(own, page.Title+"\n=") || !strings.Contains(own, "conclave help "+page.Topic+"\n") ||
			!strings.HasSuffix(shown, "conclave "+page.Topic+" --help\n") {
			t.Errorf("the command %s and its page do not point at each other:\n%s", page.Topic, own)
		}
	}
	for word, want := range map[string]string{"first-clustr": "first-cluster", "quorum": "quorum-lost", "sign-windws": "sign-code"} {
		if got := ask(t, nil, "help "+word); got.code != 2 || !strings.Contains(got.stdout+got.stderr, " conclave help "+want) {
			t.Errorf("conclave help %s: %+v", word, got)
		}
	}
}
