package e2e_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestACutOffEndIsProven plays the part of audit.md that needs an anchor, and so takes a minute. Then somebody cuts a use off a node's log.
func TestACutOffEndIsProven(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := devAt(t, dir)
	n, who, book := c.nodes[0], c.admin, manualtest.Excerpt(t, "audit.md", "usage verify --data-dir data --node n1", "")
	who.dir = t.TempDir()
	who.ok(t, "key", "create", "payments/eu", "--algorithm", "ed25519")
	file0 := filepath.Join(n.data(), "usage", "00000000000000000000.seg")
	early := read(t, file0)
	who.at(n.api).ok(t, "sign", "payments/eu", "--in", file(t, []byte("a message")))
	_ = exec.Command("curl", "-sk", "--noproxy", "*", "https://"+n.api+"/api/v1/keys").Run() // a stranger, at a node without receivers
	eventually(t, 30*time.Second, "the refusal is listed", func() error {
		if o := who.run(t, "usage", "list", "--result", "refused"); !strings.Contains(o.out, "/ListKeys") {
			return errors.New(o.out + o.errors)
		}
		return nil
	})

	here := []string{"--data-dir data", "--data-dir " + n.data(), "n1", n.id}
	online := book.Args("usage verify", here...)
	eventually(t, 3*time.Minute, "there is an anchor", func() error {
		if o := who.run(t, online...); o.code != 0 || !strings.Contains(o.out, "whole as far as it is anchored") {
			return errors.New(o.out + o.errors)
		}
		return nil
	})
	who.ok(t, book.Args("log export")...)
	offline := book.Args("usage verify", here...)
	who.at().ok(t, offline...)
	if o := who.ok(t, book.Args("usage list")...); !regexp.MustCompile(`usage.list .*ListUses`).MatchString(o.out) {
		t.Errorf("reads:\n%s", o.out)
	}
	who.ok(t, book.Args("usage list")...)
	who.exits(t, 1, "usage", "verify", "--data-dir", c.nodes[1].data(), "--node", n.id, "--log", "anchors.jsonl")
	forged := file(t, []byte(strings.Replace(string(read(t, filepath.Join(who.dir, "anchors.jsonl"))), "usage.anchor", "usage.anchoR", 1)))
	who.refuses(t, 1, "the text does not say what the record says", "usage", "verify", "--data-dir", n.data(), "--node", n.id, "--log", forged)

	c.end(t)
	archive := filepath.Join(who.dir, "archive")
	if err := errors.Join(os.Mkdir(archive, 0o700), os.WriteFile(filepath.Join(archive, filepath.Base(file0)), early, 0o600)); err != nil {
		t.Fatal(err)
	}
	who.at().ok(t, "usage", "verify", "--data-dir", archive, "--continued-in", n.data(), "--node", n.id, "--log", "anchors.jsonl")
	if o := who.at().ok(t, "usage", "list", "--data-dir", n.data(), "--log-key", who.logKey(t, n), "--action", "sign", "--result", "done", "--actor", "admin"); strings.Count(o.out, " sign ") != 1 || strings.Contains(o.out, "certify") {
		t.Errorf("from files:\n%s", o.out)
	}
	if err := os.Truncate(file0, int64(len(early))); err != nil {
		t.Fatal(err)
	}
	who.at().ok(t, "usage", "verify", "--data-dir", n.data()) // by itself it looks like a shorter log
	who.at().refuses(t, 1, "the log's end is cut off", offline...)
	c = devAt(t, dir)
	eventually(t, time.Minute, "status says it", func() error {
		if o := c.admin.run(t, "status"); !strings.Contains(o.out+o.errors, "behind its anchor") {
			return errors.New(o.out + o.errors)
		}
		return nil
	})
	c.admin.exits(t, 1, online...)
}
