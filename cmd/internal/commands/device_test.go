package commands_test

import (
	"io"
	"io/fs"
	"os"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
)

// device NAME makes a device like /dev/null; if NAME is there, it must still be one. Only root may make devices: for others a pipe that
// is read from stands for it.
func device(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: device NAME")
	}
	path := ts.MkAbs(args[0])
	if info, err := os.Lstat(path); err == nil {
		if info.Mode()&(fs.ModeCharDevice|fs.ModeNamedPipe) == 0 {
			ts.Fatalf("%s was replaced: it is now %v", args[0], info.Mode())
		}
		return
	}
	err := unix.Mknod(path, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3)))
	if err == nil {
		if err = os.WriteFile(path, nil, 0); err == nil {
			return
		}
		ts.Check(os.Remove(path)) // the file system is mounted with nodev
	}
	ts.Logf("%s is a pipe, because no device can be made here: %v", args[0], err)
	ts.Check(unix.Mkfifo(path, 0o600))
	both, err := os.OpenFile(path, os.O_RDWR, 0) // both ends: it waits for nobody, and nobody for it
	ts.Check(err)
	ts.Defer(func() { _ = both.Close() })
	go func() { _, _ = io.Copy(io.Discard, both) }() // ends with the pipe
}

// TestEveryOutputMayBeADevice: what writes files is tried on a device in testdata/device.txtar, and so is every command to come.
func TestEveryOutputMayBeADevice(t *testing.T) {
	script, err := os.ReadFile("testdata/device.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		switch c.CommandPath() {
		case "conclave ceremony appoint", "conclave custodian answer": // their own package tries them
			return
		case "conclave ceremony recover": // its --out is the answer of custodian answer
			return
		case "conclave wallet recover": // it needs a backup and custodians, and writes by wholefile.Create as an answer does
			return
		case "conclave ceremony invite", "conclave ceremony minutes", "conclave custodian accept": // a folder, or a name for two files
			return
		case "conclave kmip client", "conclave custodian join": // always a folder
			return
		case "conclave custodian from-paper", "conclave ca issue": // a share must not be lost in a device, and a private key is read again
			return
		}
		for _, flag := range []string{"out", "key-out"} {
			if c.Flags().Lookup(flag) != nil && !regexp.MustCompile(`(?m)^exits 0 `+c.CommandPath()+` .*--`+flag+` (null|bob|alice)\b`).Match(script) {
				t.Errorf("%s --%s is not tried on a device", c.CommandPath(), flag)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(cli.Root(cli.Deps{Commands: commands.With(ceremonies)}))
}
