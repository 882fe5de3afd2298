package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestOldEventsLeave plays the end of the page on archives.
func TestOldEventsLeave(t *testing.T) {
	t.Parallel()
	c, book, root := unfounded(t, "ceremony"), manualtest.Excerpt(t, "audit.md#archive", "log list --action log.floor", ""), t.TempDir()
	for _, n := range c.nodes {
		settings := fmt.Sprintf("archive: {directory: %s, every: 1s, keep_events: 1s}\n", root)
		if err := os.WriteFile(n.config(), append(read(t, n.config()), settings...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.found(t)
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	c.asOnThePages(t)
	n, admin := c.nodes[0], c.admin
	admin.ok(t, "log", "checkpoint", "--out", "monday.note")
	admin.ok(t, "key", "create", "old", "--algorithm", "ed25519")
	old, err := strconv.ParseUint(admin.field(t, "size", "log", "checkpoint"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	// A node's first file ends with the event of the first advance. Only a second advance drops it, and that needs newer events.
	eventually(t, time.Minute, "the retention point has advanced on all nodes", func() error {
		for _, n := range c.nodes {
			if floors, _ := filepath.Glob(filepath.Join(n.data(), "log", "*.floor")); len(floors) == 0 {
				return fmt.Errorf("it has not on %s", n.id)
			}
		}
		return nil
	})
	admin.ok(t, "key", "create", "newer", "--algorithm", "ed25519")
	eventually(t, time.Minute, "all nodes have dropped their first file", func() error {
		for _, n := range c.nodes {
			files, _ := filepath.Glob(filepath.Join(n.data(), "log", "*.seg"))
			floors, _ := filepath.Glob(filepath.Join(n.data(), "log", "*.floor"))
			if len(files) == 0 || strings.HasPrefix(filepath.Base(files[0]), fmt.Sprintf("%020d", 0)) || len(floors) != 1 || filepath.Base(floors[0]) < fmt.Sprintf("%020d", old) {
				return fmt.Errorf("%s has %q and %q", n.id, files, floors)
			}
		}
		return nil
	})
	admin.ok(t, "log-key", "--config", n.config(), "--out", "n1.log-key")
	folders, _ := filepath.Glob(filepath.Join(root, n.id+"-*"))
	here := []string{"archive/n1-5f0c2a9e", folders[0], "payments/eu", "old"}
	says := func(who caller, args []string, words ...string) {
		t.Helper()
		eventually(t, 20*time.Second, strings.Join(args, " "), func() error { // the floor may rise during a call
			o := who.run(t, args...)
			for _, w := range words {
				if o.code != 0 || !strings.Contains(strings.Join(strings.Fields(o.out+o.errors), " "), w) {
					return fmt.Errorf("no %q in %v: %s", w, o, o.errors)
				}
			}
			return nil
		})
	}
	const lacks = "are not included; they are in the archives (the last ones in those of m"
	says(admin, book.Args("log list"), "log.floor", lacks)
	says(admin, append(book.Args("log verify"), "-o", "json"), `"first_leaf"`, lacks)
	says(admin, append(book.Args("log prove", here...), "-o", "json"), `"first_leaf"`, `"events":0}`, lacks)
	says(admin, []string{"key", "history", "old"}, lacks)
	says(admin, []string{"log", "list", "-n", "1000"}, "log.floor", lacks)
	says(admin, []string{"log", "export", "--out", "rest.jsonl"}, lacks)
	says(admin, []string{"backup", "save", "rest.backup", "-o", "json"}, `"first_leaf"`)
	if o := admin.run(t, "log", "checkpoint", "--from", "monday.note"); o.code == 0 || !strings.Contains(o.errors, "--data-dir") {
		t.Errorf("a checkpoint below the floor: %v", o)
	}

	alone := admin.at()
	says(alone, []string{"log", "verify", "rest.jsonl", "-o", "json"}, `"first_leaf"`)
	alone.refuses(t, 1, "--data-dir", "log", "verify", "rest.jsonl", "--from", "monday.note")
	alone.ok(t, book.Args("log prove", here...)...)
	alone.refuses(t, 1, "--uncounted", "log", "verify", "old.jsonl")
	says(alone, append(book.Args("log verify"), "-o", "json"), `"events":2}`, "not signed")
	alone.ok(t, book.Args("log export", here...)...)
	says(alone, append(book.Args("log verify"), "-o", "json"), `"continues"`)
}
