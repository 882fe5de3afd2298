package autobackup

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

func content(text string) func(context.Context, io.Writer) error {
	return func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

// TestAProgramGetsAWholeFileOrNone, so that the node can be killed at any moment.
func TestAProgramGetsAWholeFileOrNone(t *testing.T) {
	spool, stored := t.TempDir(), filepath.Join(t.TempDir(), "stored")
	script := func(text string) command { return command{[]string{"sh", "-c", text, stored}, spool} }
	err := script(`cat >"$0"`).put(t.Context(), "a", func(_ context.Context, w io.Writer) error {
		_, err := w.Write(make([]byte, 1<<20)) // more than a pipe holds, so a program would have begun to store it
		if _, absent := os.Stat(stored); absent == nil {
			t.Error("the program runs while the file is incomplete")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]error{
		`test -f /dev/stdin && cat >"$0"`: nil, `cp /dev/stdin "$0"`: nil, `true`: errUnread, `dd bs=2 count=1`: errUnread,
	} {
		if err := script(text).put(t.Context(), "a", content("a backup")); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
	}
	if left, err := os.ReadDir(spool); err != nil || len(left) != 0 {
		t.Errorf("it leaves %v, %v", left, err)
	}
}

// TestRestic runs the manual's commands: old backups expire, and a newer one keeps its companions.
func TestRestic(t *testing.T) {
	if _, err := exec.LookPath("restic"); err != nil || testing.Short() {
		t.Skip("it is slow, and needs restic")
	}
	page, dir := manualtest.Markdown(t, "backup.md"), t.TempDir()
	before := environment
	t.Cleanup(func() { environment = before })
	environment = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "RESTIC_REPOSITORY=" + dir + "/repository", "RESTIC_PASSWORD=test"}
	run := func(line string) string {
		p := exec.CommandContext(t.Context(), "sh", "-c", line)
		p.Env, p.Dir = environment, dir
		out, err := p.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return string(out)
	}
	onPage := func(pattern string) string {
		found := regexp.MustCompile(pattern).FindStringSubmatch(page)
		if found == nil {
			t.Fatalf("the page lacks %s", pattern)
		}
		return found[1]
	}
	run("restic init")
	args := strings.Split(strings.ReplaceAll(onPage(`command: \[(restic.*)\]`), `"`, ""), ", ")
	for i, name := range []string{"old.backup", "old.increment", "new.backup", "new.increment", "new.increment"} {
		at := time.Date(2020, time.Month(1+min(i/2, 1)), 1, i, 0, 0, 0, time.UTC).Format(time.DateTime)
		if err := (command{slices.Concat(args, []string{"--time", at}), dir}).put(t.Context(), name, content(at)); err != nil {
			t.Fatal(err)
		}
	}
	run(onPage("`(restic forget .*?)`"))
	left := regexp.MustCompile(`(old|new)\.\w+`).FindAllString(run(onPage("`(restic snapshots.*?)`")), -1)
	if diff := cmp.Diff([]string{"new.backup", "new.increment", "new.increment"}, left); diff != "" {
		t.Error(diff)
	}
	run(strings.ReplaceAll(onPage("`(restic dump .*?)`"), "NAME", "new.increment"))
	if got := run("cat new.increment"); got != "2020-02-01 04:00:00" {
		t.Errorf("the increment is that of %s", got)
	}
}
