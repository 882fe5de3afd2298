package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// logKey saves the key of a node's logs, and returns the file.
func (c caller) logKey(t *testing.T, n *member) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), n.id+".log-key")
	c.ok(t, "log-key", "--config", n.config(), "--out", path)
	return path
}

// TestLogsAtRest plays the page on disks, with a node on SoftHSM: its usage log is read from an archive, by its log key and, once the token is lost, by custodians.
func TestLogsAtRest(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony", 0)
	c.asOnThePages(t)
	n, book := c.nodes[0], manualtest.Open(t, "backup.md#at-rest")
	archive, key := filepath.Join(c.admin.dir, "archive"), filepath.Join(c.admin.dir, "n1.log-key")
	c.admin.at(n.api).ok(t, "sign", "payments/eu", "--in", file(t, []byte("a message")))
	c.admin.ok(t, "backup", "save", "nightly.backup")
	c.admin.ok(t, book.Args("log-key", "n1.yaml", n.config())...)
	mode(t, key, 0o600)
	saved, pin := read(t, key), filepath.Join(c.secrets, n.id+".pin")
	right := read(t, pin)
	c.secret(t, n.id+".pin", "not the PIN of this token")
	c.admin.refuses(t, 4, "the PIN is not correct", "log-key", "--config", n.config(), "--out", "stolen.log-key")
	c.secret(t, n.id+".pin", string(bytes.TrimSpace(right)))
	c.stop(t, n)
	if !bytes.Equal(read(t, c.admin.logKey(t, n)), saved) {
		t.Error("a stopped node has another log key")
	}

	if err := os.CopyFS(archive, os.DirFS(filepath.Join(n.data(), "usage"))); err != nil {
		t.Fatal(err)
	}
	c.admin.ok(t, book.Args("usage verify")...)
	c.admin.ok(t, book.Args("usage verify")...)
	list := book.Args("usage list")
	shows := func() error {
		if o := c.admin.run(t, list...); !regexp.MustCompile(`m1 +sign +payments/eu`).MatchString(o.out) {
			return fmt.Errorf("%s%s", o.out, o.errors)
		}
		return nil
	}
	eventually(t, 30*time.Second, "the archive shows the use", shows) // the others may be electing a leader
	c.admin.refuses(t, 2, "needs --log-key", "usage", "list", "--data-dir", archive)
	c.admin.refuses(t, 1, "the key is another node's", "usage", "verify", "--data-dir", archive, "--log-key", c.admin.logKey(t, c.nodes[1]))

	for _, lost := range []string{key, n.dir} {
		if err := os.RemoveAll(lost); err != nil {
			t.Fatal(err)
		}
	}
	spare, doc := &member{dir: filepath.Join(c.dir, "spare")}, c.docs[1]
	doc.Node, doc.Join.TokenFile = "spare", ""
	doc.write(t, spare)
	c.answered(t, book, c.admin.ok(t, book.Args("restore", "spare.yaml", spare.config())...))
	c.admin.ok(t, book.Args("restore", "spare.yaml", spare.config())...)
	if err := shows(); err != nil || !bytes.Equal(read(t, key), saved) {
		t.Errorf("custodians give another key, or: %v", err)
	}
}
