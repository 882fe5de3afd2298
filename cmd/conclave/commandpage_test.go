package main

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

const referenceColumns = 76 // conclave help indents a block by 4

// commandPage writes the help of every command, without what the page says elsewhere: subcommands have sections of their own, and
// shared flags are described once.
func commandPage(p *page) {
	commands := withSubcommands(cli.Root(deps()))
	shared := sharedFlags(commands[1:])
	for _, c := range commands {
		var names []string
		var hidden []*pflag.Flag
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if common := shared.Lookup(f.Name); !f.Hidden && common != nil && flagMeaning(common) == flagMeaning(f) {
				names, hidden, f.Hidden = append(names, code("--"+f.Name)), append(hidden, f), true
			}
		})
		verb, _, _ := strings.Cut(c.Short, " ")
		if c.Long != "" && c.HasParent() && c.Parent().HasParent() && !strings.HasPrefix(c.Long, verb) {
			c.Long = c.Short + ".\n\n" + c.Long // the description does not begin with a summary
		}
		repeated := regexp.MustCompile(`(?m)^ +-h, --help .*\n|^Flags of every command.*\n|^Commands:\n(  .*\n)+\n|` +
			`^Usage:\n  ` + c.CommandPath() + `( \[flags\]| COMMAND)?\n\n`)
		help := strings.ReplaceAll(repeated.ReplaceAllString(cli.Help(c, referenceColumns), ""), "Flags:\n\n", "")
		for _, f := range hidden {
			f.Hidden = false
		}
		p.heading(c.CommandPath())
		p.block(help)
		if len(names) > 0 {
			p.text += "\n[Shared flags](#shared-flags):\n"
			for line := range slices.Chunk(names, 6) {
				p.text += strings.Join(line, " ") + "\n"
			}
		}
	}
	p.heading("Shared flags")
	p.block(cli.FlagUsages(shared, referenceColumns))
}

func (p *page) block(text string) { p.text += "\n```text\n" + strings.Trim(text, "\n") + "\n```\n" }

func withSubcommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, withSubcommands(sub)...)
		}
	}
	return all
}

func flagMeaning(f *pflag.Flag) string {
	return strings.Join([]string{f.Name, f.Shorthand, f.Value.Type(), f.DefValue, f.Usage}, "\n")
}

// sharedFlags returns, for each name, the meaning that most commands give it, provided that several do.
func sharedFlags(commands []*cobra.Command) *pflag.FlagSet {
	uses := map[string][]*pflag.Flag{}
	for _, c := range commands {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" {
				uses[flagMeaning(f)] = append(uses[flagMeaning(f)], f)
			}
		})
	}
	meanings := slices.Sorted(maps.Keys(uses))
	slices.SortStableFunc(meanings, func(a, b string) int { return len(uses[b]) - len(uses[a]) })
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, meaning := range meanings {
		if flag := *uses[meaning][0]; len(uses[meaning]) > 1 && shared.Lookup(flag.Name) == nil {
			shared.AddFlag(&flag)
		}
	}
	return shared
}
