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
	"time"

	"github.com/spf13/pflag"
)

const usage = `List the keys in a backup of Conclave, or write them to unencrypted files.

Usage:
  conclave-extract BACKUP --share FILE... [KEY...]
  conclave-extract BACKUP --share FILE... --out DIRECTORY (KEY... | --all)

A KEY is a name, an ID, a KMIP identifier, or a folder with a final slash.
The .increment file next to the backup is read too.

This bypasses key states, approvals and logs. Use a machine without a network.
For a wallet's key, use conclave wallet recover. See: conclave help leave

Exit codes:
  0  everything that you asked for was listed or written
  1  failure
  2  wrong arguments
  3  something was damaged or missing; all other keys were listed or written
  4  a wallet's key was refused; all other keys were written

Flags:
`

const (
	exitOK = iota
	exitFailure
	exitUsage
	exitDamage
	exitWallet
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// extraction is one run of the program.
type extraction struct {
	backup, increment, out  string
	shares, passphraseFiles []string
	names                   []string
	all                     bool

	stdout, stderr         io.Writer
	damaged, refusedWallet bool
}

func run(args []string, stdout, stderr io.Writer) int {
	e := &extraction{stdout: stdout, stderr: stderr}
	flags := pflag.NewFlagSet("conclave-extract", pflag.ContinueOnError)
	flags.StringArrayVar(&e.shares, "share", nil, "`file` with a custodian's typed paper, or their identity file (repeatable)")
	flags.StringArrayVar(&e.passphraseFiles, "passphrase-file", nil, "`file` with an identity's passphrase (repeatable; default: ask)")
	flags.StringVar(&e.increment, "increment", "", "the backup's increment, if that `file` is not next to it")
	flags.StringVar(&e.out, "out", "", "new or empty `directory` for the keys and their index, keys.json")
	flags.BoolVar(&e.all, "all", false, "write every key")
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
		return exitFailure
	case e.damaged:
		e.say("the result may be incomplete; keep the backup, and try another copy of it")
		return exitDamage
	case e.refusedWallet:
		return exitWallet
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
	e.say(fmt.Sprintf("these are the keys of cluster %s as of %s", state.Cluster(), state.Time().UTC().Format(time.RFC3339)))
	entries, err := selectEntries(state, e.names)
	if err != nil {
		return err
	}
	e.unwrapEntries(state, entries)
	if e.out != "" {
		if err := writeEntries(e.out, entries); err != nil {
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
