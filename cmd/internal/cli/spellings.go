package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Renaming is one renamed command or group of commands, without the program's name.
type Renaming struct{ Former, Current string }

// Renamings returns the former spellings, which keep working but are never shown. A command comes before its group, so that the
// first match is the right one.
func Renamings() []Renaming {
	return []Renaming{
		{"grants", "grant"},
		{"approval list", "request rules"},
		{"approval", "request"},
		{"pki", "client-cert"},
		{"ceremony unseal", "unseal"},
		{"key get", "key show"},
		{"class get", "class show"},
		{"tang get", "tang show"},
		{"key budget", "key limit"},
		{"ceremony genesis", "ceremony generate"},
		{"wallet get", "wallet show"}, // this and the next were never commands, but people type them after "key get"
		{"request get", "request show"},
	}
}

// route prepares the tree for one command line, and returns the line with the current spelling of its command. The tree itself has no
// former spelling, so none can appear in help or in completion.
func route(root *cobra.Command, args []string) []string {
	if at := words(args, root); len(at) > 0 {
		switch first := args[at[0]]; first {
		case "help":
			return append([]string{first}, route(root, without(args, at[0]))...)
		case cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd:
			if last := len(args) - 1; last > at[0] { // the last word is still being typed
				return slices.Concat([]string{first}, route(root, without(args[:last], at[0])), args[last:])
			}
		}
	}
	for _, change := range Renamings() {
		rest, is := cutCommand(root, args, change.Former)
		if !is {
			continue
		}
		current := strings.Fields(change.Current)
		if c, _, err := root.Find(current); err == nil && c.HasParent() && c.HasSubCommands() {
			c.Args, c.RunE = cobra.ArbitraryArgs, needsSubcommand // "grants" was only a group, and must never grant
		}
		return append(current, rest...)
	}
	keepGrantee(root, args)
	return args
}

// cutCommand returns args without the words of a command, if they begin with that command. Flags may stand between the words.
func cutCommand(c *cobra.Command, args []string, command string) (rest []string, found bool) {
	for word := range strings.FieldsSeq(command) {
		at := words(args, c)
		if len(at) == 0 || args[at[0]] != word {
			return nil, false
		}
		if sub := child(c, word); sub != nil {
			c = sub
		}
		args = without(args, at[0])
	}
	return args, true
}

// grantID matches the id of a grant. No action or role has this form.
var grantID = lazyregexp.New(`^[0-9a-f]{16}$`)

// keepGrantee lets "grant WHO ACTIONS PATH" grant even if WHO is the name of a subcommand, such as a user who is called "list".
// The only subcommand that takes two arguments is "remove", and those are ids.
func keepGrantee(root *cobra.Command, args []string) {
	c, rest, err := root.Find(args)
	if err != nil || !c.HasParent() || c.Parent() != child(root, "grant") {
		return
	}
	var given []string
	for _, i := range words(rest, c, c.Parent()) {
		given = append(given, rest[i])
	}
	if end := slices.Index(rest, "--"); end >= 0 {
		given = append(given, rest[end+1:]...)
	}
	if len(given) == 2 && !grantID.MatchString(given[0]) {
		c.Parent().RemoveCommand(c)
	}
}

// words returns the positions of the arguments before "--" that are neither flags nor their values. As in cobra, a flag that none of
// the commands knows is assumed to take a value.
func words(args []string, of ...*cobra.Command) (at []int) {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		name, long := strings.CutPrefix(args[i], "--")
		switch {
		case !strings.HasPrefix(args[i], "-"):
			at = append(at, i)
		case strings.Contains(name, "="), !long && len(name) != len("-o"):
		case !slices.ContainsFunc(of, func(c *cobra.Command) bool { return c.Flag(name) != nil && c.Flag(name).NoOptDefVal != "" }):
			i++
		}
	}
	return at
}

func without(args []string, i int) []string { return slices.Concat(args[:i], args[i+1:]) }

// child returns the subcommand of c that has this name, or nil.
func child(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}
