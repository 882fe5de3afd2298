// Command conclave-extract lists the keys in a backup, and writes them in standard forms. It needs the shares of a threshold of
// custodians, and neither a cluster nor the program conclave. See docs/operations/leave.md.
//
// All of its code is in and below this directory, so that it stays an independent judge of the format, and small enough to audit.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

const usage = `List the keys in a backup of Conclave, or write them to unencrypted files.

Usage:
  conclave-extract BACKUP --share FILE... [KEY...]
  conclave-extract BACKUP --share FILE... --out DIRECTORY (KEY... | --all)

A KEY is a name, an ID, a KMIP identifier, or a folder with a final slash.
The .increment file next to the backup is read too, because it has later keys.
With --format transit, each key becomes one file that Vault and OpenBao restore.

This bypasses key states, approvals and logs. Use a machine without a network.
For a wallet's key, use conclave wallet recover. See: conclave help leave

Exit codes:
  0  everything that you asked for was listed or written
  1  failure
  2  wrong arguments
  3  something was damaged, missing or too new; all other keys were listed or
     written
  4  a wallet's key was refused; all other keys were written
  5  --format transit left out a key or a version; all others were written

Flags:
`

const (
	exitOK = iota
	exitFailure
	exitUsage
	exitDamage
	exitWallet
	exitLeftOut
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// extraction is one run of the program.
type extraction struct {
	backup, increment, out  string
	shares, passphraseFiles []string
	format, server          string
	names, includeStopped   []string
	all                     bool

	stdout, stderr                  io.Writer
	damaged, refusedWallet, leftOut bool
}

// usageError is a fault in the arguments that shows only once the files are read.
type usageError struct{ error }

func run(args []string, stdout, stderr io.Writer) int {
	e := &extraction{stdout: stdout, stderr: stderr}
	flags := pflag.NewFlagSet("conclave-extract", pflag.ContinueOnError)
	flags.StringArrayVar(&e.shares, "share", nil, "`file` with a custodian's typed paper, or their identity file (repeatable)")
	flags.StringArrayVar(&e.passphraseFiles, "passphrase-file", nil, "`file` with an identity's passphrase (repeatable; default: ask)")
	flags.StringVar(&e.increment, "increment", "", "the backup's increment, if that `file` is not next to it, or none")
	flags.StringVar(&e.out, "out", "", "new or empty `directory` for the keys and their index, keys.json")
	flags.BoolVar(&e.all, "all", false, "write every key")
	flags.StringVar(&e.format, "format", "standard", "`form` of the files: standard or transit")
	flags.StringVar(&e.server, "for", "", "with --format transit, the `server` that restores the files: openbao or vault")
	flags.StringArrayVar(&e.includeStopped, "include-stopped", nil,
		"with --format transit, make the stopped versions of this `key` usable again (repeatable)")
	flags.Usage = func() { _, _ = io.WriteString(stdout, usage+flags.FlagUsagesWrapped(80)) }
	err := flags.Parse(args)
	if errors.Is(err, pflag.ErrHelp) {
		return exitOK
	}
	if err == nil {
		err = e.takeArguments(flags.Args())
	}
	if err != nil {
		e.say(err.Error() + "; see conclave-extract --help")
		return exitUsage
	}
	switch err := e.extract(); {
	case err != nil:
		e.say(err.Error())
		if _, isUsage := errors.AsType[usageError](err); isUsage {
			return exitUsage
		}
		return exitFailure
	case e.damaged:
		e.say("the result may be incomplete; keep the backup, and see the messages above")
		return exitDamage
	case e.refusedWallet:
		return exitWallet
	case e.leftOut:
		e.say("some keys or versions are left out; keep the backup, because the standard format has them all")
		return exitLeftOut
	}
	return exitOK
}

func (e *extraction) takeArguments(args []string) error {
	switch {
	case len(args) == 0:
		return errors.New("name the backup")
	case len(e.shares) == 0:
		return errors.New("pass each custodian's paper or identity file with --share")
	case e.all && len(args) > 1:
		return errors.New("either name keys or pass --all, but not both")
	case e.out != "" && !e.all && len(args) == 1:
		return errors.New("name the keys to write, or pass --all")
	case e.out == "" && e.all:
		return errors.New("name the directory for the keys with --out")
	case e.format != "standard" && e.format != "transit":
		return errors.New("--format is either standard or transit")
	case e.format != "transit" && (e.server != "" || len(e.includeStopped) > 0):
		return errors.New("--for and --include-stopped need --format transit")
	case e.server != "" && hmacTypes[e.server] == 0:
		return errors.New("--for is either openbao or vault")
	}
	e.backup, e.names = args[0], args[1:]
	return nil
}

func (e *extraction) extract() error {
	e.say("this bypasses key states, approvals and logs; the cluster will not learn of it")
	state, err := e.openState()
	if err != nil {
		return err
	}
	entries, err := selectEntries(state, e.names)
	if err != nil {
		return err
	}
	e.unwrapEntries(state, entries)
	writeKeys := writeStandardFiles
	if e.format == "transit" {
		keys, err := e.planTransit(state, entries)
		if err != nil {
			return err
		}
		writeKeys = func(dir string, _ []*extractedVersion) error { return writeTransitFiles(dir, keys) }
	}
	if e.out != "" {
		if err := writeEntries(e.out, entries, writeKeys); err != nil {
			return err
		}
		e.say("the files in " + e.out + " are not encrypted; delete them when you have moved the keys")
	}
	return printEntries(e.stdout, entries)
}

func (e *extraction) say(message string) {
	_, _ = fmt.Fprintln(e.stderr, "conclave-extract:", printable(message)) // there is nowhere else to report a failure
}

// reportDamage reports a problem that the program reads past.
func (e *extraction) reportDamage(subject, problem string) {
	e.damaged = true
	e.say(subject + ": " + problem)
}

// printable quotes a text that has control characters, so that a name in a backup cannot command the terminal or forge a line.
func printable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}
