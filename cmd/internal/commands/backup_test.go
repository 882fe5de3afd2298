package commands_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

func TestBackupSavePrefersANodeThatReachesTheLeader(t *testing.T) {
	c, run := atLevel(t, fsm.ServingLevel)
	c.Join("n2")
	c.Enrol()
	c.Down("n2")
	c.CreateKey("newest", "ed25519")
	healthy, cutOff := c.Server("n1").Addr, c.Server("n2").Addr
	wantSavedBy := func(node fsm.NodeID, addresses string, code int, says string) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "a.backup")
		run("backup save "+path+" --addr "+addresses, code, says)
		f, err := backup.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }() // it is only read
		if got := f.Manifest().Node; got != node {
			t.Errorf("with %s, the backup is that of %s", addresses, got)
		}
	}
	wantSavedBy("n1", cutOff+","+healthy, 0, "whole and unchanged")
	wantSavedBy("n2", cutOff, kind.ExitUnavailable, "may lack")
	if out := run("backup save - --addr "+cutOff, kind.ExitUnavailable, "may lack"); !strings.HasPrefix(out, "PK") {
		t.Error("the pipe did not get the backup")
	}
	if index, err := c.Client(nil).SaveBackup(t.Context(), io.Discard); index == 0 || err != nil {
		t.Errorf("the SDK, with a leader: %d, %v", index, err)
	}

	c.Server("n1").Stop()
	wantSavedBy("n2", cutOff+","+healthy, kind.ExitUnavailable, "may lack")
	var file bytes.Buffer
	if index, err := c.Client(nil).SaveBackup(t.Context(), &file); index == 0 || file.Len() == 0 || kind.Of(err) != kind.Unavailable {
		t.Errorf("the SDK, without a leader: %d, %v", index, err)
	}
}

func TestMissingKeysFailVerifyAndRestore(t *testing.T) {
	c, run := atLevel(t, fsm.ServingLevel)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	run("backup save "+at("a.backup"), 0, "")
	first, _, err := backup.Peek(at("a.backup"))
	if err != nil {
		t.Fatal(err)
	}
	c.CreateKey("saved", "ed25519")
	run("backup save "+at("b.backup"), 0, "")
	c.CreateKey("missing", "ed25519")
	if err := wholefile.Write(at("a.restrictions"), func(w io.Writer) error {
		_, err := c.Node("n1").Backups.SaveRestrictions(t.Context(), w, first.Log.Size)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	run("backup verify "+at("b.backup"), 0, "")
	run("backup verify -o json "+at("a.backup"), kind.ExitNotVerified, `"keys_missing":true`)
	run("backup verify "+dir, kind.ExitNotVerified, "a.restrictions shows keys that none of these backups has")

	if err := os.Remove(at("a.backup")); err != nil {
		t.Fatal(err)
	}
	run("backup verify "+dir, kind.ExitNotVerified, "a.restrictions shows a later state")

	run("backup save "+at("c.backup"), 0, "")
	run("backup verify "+dir, 0, "c.backup reaches furthest")
}

func TestVerifyRecognisesBackupsByTheirContent(t *testing.T) {
	c, run := atLevel(t, fsm.ServingLevel)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	write := func(name string, content []byte) {
		t.Helper()
		if err := os.WriteFile(at(name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var monday, increment bytes.Buffer
	_, base, err := c.Node("n1").Backups.SaveBase(t.Context(), &monday)
	if err != nil {
		t.Fatal(err)
	}
	write("notes.txt", []byte("not a backup"))
	run("backup verify "+dir, 1, "has no backup")
	write("monday", monday.Bytes())
	run("backup verify "+dir, 0, "monday reaches furthest")
	write("monday.backup", monday.Bytes())
	run("backup verify "+dir, 0, "monday.backup reaches furthest")

	c.CreateKey("later", "ed25519")
	if _, err := c.Node("n1").Backups.SaveIncrement(t.Context(), &increment, base); err != nil {
		t.Fatal(err)
	}
	write("monday.inc", increment.Bytes())
	run("backup verify "+dir, kind.ExitNotVerified, "monday.inc shows a later state")

	run("backup save "+at("tuesday.bak"), 0, "")
	write(".wednesday.backup.new", monday.Bytes()[:1000])
	run("backup verify "+dir, 0, "tuesday.bak reaches furthest")
	write("wednesday.bak", monday.Bytes()[:1000])
	run("backup verify "+dir, kind.ExitNotVerified, "wednesday.bak is left out")
}
