package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestArchive plays the page on archives. One node writes to a directory that is absent at first, and one to rclone. In the end the cluster is lost, and the archives have every use.
func TestArchive(t *testing.T) {
	t.Parallel()
	c, book := unfounded(t, "ceremony"), manualtest.Excerpt(t, "audit.md#archive", "", "log list --action log.floor")
	root, remote := filepath.Join(t.TempDir(), "archive"), t.TempDir()
	page := strings.NewReplacer("/mnt/archive/conclave", root, "store:conclave", remote, "720h", "1s", "1h", "1s").
		Replace(manualtest.Markdown(t, "audit.md#archive"))
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, 2)
	for i, settings := range []string{blocks[0][1] + "usage_log: {max_mib: 64}\n", blocks[1][1] + "  every: 3s\n"} {
		if err := os.WriteFile(c.nodes[i].config(), append(read(t, c.nodes[i].config()), settings...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.found(t)
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	c.asOnThePages(t)
	n := c.nodes[0]
	busy := c.admin.field(t, "id", "key", "create", "busy", "--algorithm", "ed25519")
	c.admin.ok(t, "backup", "save", "nightly.backup")
	c.admin.ok(t, "key", "create", "later", "--algorithm", "ed25519")
	c.admin.ok(t, "log", "checkpoint", "--out", "monday.note")
	const callers, each = 8, 250 // at that pace an hour, 64 MiB last less than a week
	var signing sync.WaitGroup
	sdk := c.sdk(t, c.admin, n.api)
	for range callers {
		signing.Go(func() {
			for range each {
				if _, err := sdk.Sign(t.Context(), &vaultpb.SignRequest{Name: "busy", Data: []byte("m")}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	signing.Wait()
	c.admin.at(c.nodes[1].api).ok(t, "sign", "busy", "--in", file(t, []byte("m")))
	shows := func(what string, args []string, words ...string) {
		t.Helper()
		eventually(t, time.Minute, what, func() error {
			o := c.admin.run(t, args...)
			for _, w := range words {
				if !regexp.MustCompile(w).MatchString(strings.Join(strings.Fields(o.out+o.errors), " ")) {
					return fmt.Errorf("no %q in %s%s", w, o.out, o.errors)
				}
			}
			return nil
		})
	}
	for _, command := range []string{"status", "health", "doctor"} {
		shows("the warnings", book.Args(command, "n1.yaml", n.config()), `usage log will be full in about \d+ (days|hours)`, "archive is behind")
	}

	if err := os.Mkdir(root, 0o700); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "the node has one file left, and warns no more", func() error {
		files, _ := filepath.Glob(filepath.Join(n.data(), "usage", "*.seg"))
		if o := c.admin.run(t, "health", "--config", n.config()); len(files) != 1 || o.code != 0 || strings.Contains(o.out, "archive") || strings.Contains(o.out, "usage log") {
			return errors.New(fmt.Sprint(files, o))
		}
		return nil
	})
	c.servers[n.id].Kill() // it goes on from a file that has only its link, and while it is sealed
	c.start(t, n)
	c.back(t)
	c.admin.ok(t, book.Args("log-key", "n1.yaml", n.config())...)
	folder := func(root string) (dir string) {
		eventually(t, time.Minute, "the node's folder", func() error {
			found, _ := filepath.Glob(filepath.Join(root, "m*"))
			if len(found) != 1 {
				return fmt.Errorf("there are %q", found)
			}
			dir = found[0]
			return nil
		})
		return dir
	}
	dir, other := folder(root), []string{"--data-dir", folder(remote), "--log-key", c.admin.logKey(t, c.nodes[1])}
	shows("the second start", []string{"usage", "verify", "--data-dir", dir, "-o", "json"}, `"starts": ?2`)
	shows("rclone has the use", append([]string{"usage", "list"}, other...), "m2 sign busy")
	shows("rclone has the events", append([]string{"log", "verify", "--from", "monday.note", "-o", "json"}, other...), `"ok": ?true`)
	for _, n := range c.nodes {
		c.stop(t, n)
	}

	alone, here := c.admin.at(), []string{"archive/n1-5f0c2a9e", dir}
	if got := alone.field(t, "first", book.Args("usage verify", here...)...); got != "0" {
		t.Errorf("the archive begins with record %s", got)
	}
	uses := alone.ok(t, append(book.Args("usage list", here...), "--key", busy)...).out
	listed := regexp.MustCompile(busy[len(busy)-8:] + `.* done`)        // a narrow table keeps the end of an id
	if got := len(listed.FindAllString(uses, -1)); got < callers*each { // more if a call was made again
		t.Errorf("%d uses are listed: %.500s", got, uses)
	}
	verify, list := book.Args("log verify", here...), book.Args("log list", here...)
	alone.ok(t, verify...)
	for _, choice := range [][]string{{"--since", "1h"}, {"-n", "1"}, {"--subject", "later"}} {
		if out := alone.ok(t, append(list, choice...)...).out; !strings.Contains(out, "later") || strings.Contains(out, "busy") != (choice[0] == "--since") {
			t.Errorf("%q: %s", choice, out)
		}
	}
	next := alone.field(t, "next_page_token", append(list, "--page-size", "1")...)
	if first, second := alone.ok(t, append(list, "--page-size", "1", "-o", "json")...), alone.ok(t, append(list, "--page-size", "1", "-o", "json", "--page-token", next)...); next == "" || first.out == second.out {
		t.Errorf("the page after %q: %s", next, second)
	}
	alone.refuses(t, 1, "another node's", "log", "verify", "--data-dir", dir, "--log-key", other[3])

	// Custodians open it with nothing but a backup, and a restore learns from it what came later.
	spare, doc := &member{dir: filepath.Join(c.dir, "spare")}, c.docs[2]
	doc.Node, doc.Join.TokenFile = "spare", ""
	doc.write(t, spare)
	rest := manualtest.Excerpt(t, "backup.md#at-rest", "restore", "")
	here = []string{"spare.yaml", spare.config(), "--rehearse", "--rehearse --log " + dir, "-of archive", "-of " + filepath.Join(dir, "usage"), "n1.log-key", "opened.log-key"}
	c.answered(t, rest, c.admin.ok(t, rest.Args("restore", here...)...))
	c.admin.ok(t, rest.Args("restore", here...)...)
	alone.ok(t, "usage", "verify", "--data-dir", dir, "--log-key", "opened.log-key")

	for log, command := range map[string][]string{"log": verify, "usage": {"usage", "verify", "--data-dir", dir}} {
		files, _ := filepath.Glob(filepath.Join(dir, log, "*.seg"))
		if err := os.Truncate(files[len(files)-1], 30); err != nil {
			t.Fatal(err)
		}
		alone.refuses(t, 1, "was changed or cut", command...)
	}
}
