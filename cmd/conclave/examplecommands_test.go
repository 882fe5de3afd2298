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

const (
	commandReference = "docs/reference/commands.md"
	// shellArgument ends at a space or an operator that is neither quoted nor inside a command substitution.
	shellArgument = `(?:"(?:\$\([^)]*\)|[^"])*"|'[^']*'|\$\([^)]*\)|<\([^)]*\)|<[A-Z]+>|[^\s|;&<>()"'])+`
)

var (
	programName    = regexp.MustCompile(`(?:^|[\s("']|bin/)conclave\b`)
	shellArguments = regexp.MustCompile(`^(?: ` + shellArgument + `)+`)
	oneArgument    = regexp.MustCompile(shellArgument)
	redirectedFD   = regexp.MustCompile(` \d>`)
	commandWord    = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	flagWord       = regexp.MustCompile(`^(--[a-z][a-z0-9-]*|-[a-zA-Z])(=.*)?$`)
	codeSpan       = regexp.MustCompile("`([^`]+)`")
	fencedBlock    = regexp.MustCompile("(?s)```.*?```")
	helpUsage      = regexp.MustCompile(`Usage:\n(  .*\n)+`)
	helpExample    = regexp.MustCompile(`(?m)^  +(?:.*\| )?conclave .*`)
)

// isReleasedCommand tells "conclave key" from "chown conclave file", and the span `key rotate` from `git log`.
func (c *manualComparison) isReleasedCommand(word string) bool {
	return word == "help" || strings.Contains(c.released[commandReference], "\n## conclave "+word+"\n")
}

// parseCommandsIn checks the calls of the program in a line of a block, and reports whether this build accepts them all.
func (c *manualComparison) parseCommandsIn(page, line string) bool {
	accepted := true
	line = redirectedFD.ReplaceAllString(line, " >")
	for _, at := range programName.FindAllStringIndex(line, -1) {
		args := oneArgument.FindAllString(shellArguments.FindString(line[at[1]:]), -1)
		if len(args) == 0 || at[0] > 0 && !c.isReleasedCommand(args[0]) {
			continue
		}
		c.checked[parsedCommands]++
		command, operands, known := c.parseCommand(page, args)
		expands := slices.ContainsFunc(operands, func(arg string) bool { return strings.ContainsAny(arg, "$*{…") })
		if known && !expands && !strings.Contains(line[:at[0]], "xargs") {
			if err := validateOperands(command, operands, args); err != nil {
				c.differs(line, page, err.Error())
				known = false
			}
		}
		accepted = accepted && known
	}
	return accepted
}

// validateOperands asks a new tree before it refuses, because some commands store an operand in a flag, and then reject the next.
// That tree also learns which flags are among args, because a flag can take the place of an operand.
func validateOperands(command *cobra.Command, operands, args []string) error {
	if command.ValidateArgs(operands) == nil {
		return nil
	}
	unused, _, err := cli.Root(deps()).Find(strings.Fields(command.CommandPath())[1:])
	if err != nil {
		return err
	}
	for _, arg := range args {
		if word := flagWord.FindStringSubmatch(arg); word != nil {
			if flag := findFlag(unused, word[1]); flag != nil {
				flag.Changed = true
			}
		}
	}
	return unused.ValidateArgs(operands)
}

// lookalike matches the spans that only look like our commands: calls of Amazon's program, and labels in stored formats.
var lookalike = regexp.MustCompile(`^(aws kms|conclave kmip object|conclave state snapshot) `)

// compareInlineCommands checks the commands that sentences and tables name. Those are often incomplete, and may omit "conclave".
func (c *manualComparison) compareInlineCommands() {
	for _, page := range slices.Sorted(maps.Keys(c.released)) {
		for _, span := range codeSpan.FindAllStringSubmatch(fencedBlock.ReplaceAllString(c.released[page], ""), -1) {
			args := oneArgument.FindAllString(shellArguments.FindString(" "+singleSpaced(span[1])), -1)
			if len(args) < 2 || lookalike.MatchString(singleSpaced(span[1])) {
				continue
			}
			if args[0] == "conclave" {
				args = args[1:]
			} else if !c.isReleasedCommand(args[0]) {
				continue
			}
			c.checked[inlineCommands]++
			c.parseCommand(page, args)
		}
	}
}

// parseCommand looks up the command and its flags, and returns the other arguments. It ignores values, which are often placeholders.
func (c *manualComparison) parseCommand(page string, args []string) (command *cobra.Command, operands []string, known bool) {
	command, rest, _ := c.root.Find(args) // its only error is an unknown command, which is the first operand below
	isGroup := command.HasSubCommands() && command.Use == command.Name()
	known = true
	for i := 0; i < len(rest); i++ {
		if rest[i] == "--" {
			operands = append(operands, rest[i+1:]...)
			break
		}
		word := flagWord.FindStringSubmatch(rest[i])
		if word == nil {
			operands = append(operands, rest[i])
			continue
		}
		if isGroup && len(operands) > 0 {
			break // the flag is that of an unknown subcommand
		}
		if flag := findFlag(command, word[1]); flag == nil {
			c.differs(command.CommandPath()+" "+word[1], page, "there is no such flag")
			known = false
		} else if flag.NoOptDefVal == "" && word[2] == "" {
			i++
		}
	}
	if len(operands) == 0 || !commandWord.MatchString(operands[0]) {
		return command, operands, known
	}
	switch name := command.CommandPath() + " " + operands[0]; {
	case isGroup:
		c.differs(name, page, "there is no such command")
		known = false
	case command.Name() == "help" && len(operands) == 1 && ask(c.t, nil, "help "+operands[0]).code != 0:
		c.differs(name, page, "there is no such topic")
		known = false
	}
	return command, operands, known
}

// findFlag takes "--name" or "-n".
func findFlag(command *cobra.Command, word string) *pflag.Flag {
	command.InitDefaultHelpFlag() // this also merges the inherited flags
	command.InitDefaultVersionFlag()
	if name, long := strings.CutPrefix(word, "--"); long {
		return command.Flags().Lookup(name)
	}
	return command.Flags().ShorthandLookup(word[1:])
}

// describedFlag is what a command's help says about the use of a flag.
type describedFlag struct {
	shorthand, byDefault string
	takesValue           bool
}

var (
	flagDescription = regexp.MustCompile(`(?m)^(?:  -(\w), |      )(--[a-z0-9-]+)( \S)?(.*(?:\n {8,}.*)*)`)
	flagDefault     = regexp.MustCompile(`\(default (.*)\)$`)
)

func describedFlags(help string) map[string]describedFlag {
	all := map[string]describedFlag{}
	for _, found := range flagDescription.FindAllStringSubmatch(help, -1) {
		flag := describedFlag{shorthand: found[1], takesValue: found[3] != ""}
		if value := flagDefault.FindStringSubmatch(singleSpaced(found[4])); value != nil {
			flag.byDefault = value[1]
		}
		all[found[2]] = flag
	}
	return all
}

// compareCommandReference checks every command of the released reference, with its flags and the examples in its help.
func (c *manualComparison) compareCommandReference() {
	commands, sharedHelp, _ := strings.Cut(c.released[commandReference], "\n## Shared flags\n")
	shared := describedFlags(sharedHelp)
	for _, section := range strings.Split(commands, "\n## ")[1:] {
		path, help, _ := strings.Cut(section, "\n")
		command, rest, err := c.root.Find(strings.Fields(path)[1:])
		if err != nil || len(rest) > 0 {
			c.differs(path, commandReference, "there is no such command")
			continue
		}
		help, sharedNames, _ := strings.Cut(help, "[Shared flags](#shared-flags):")
		description, flagHelp, _ := strings.Cut(help, "Flags:\n")
		description = strings.ReplaceAll(helpUsage.ReplaceAllString(description, ""), "\\\n", " ")
		for _, example := range helpExample.FindAllString(description, -1) {
			c.parseCommandsIn(commandReference, withoutComment(example))
		}
		flags := describedFlags(flagHelp)
		for _, name := range codeSpan.FindAllStringSubmatch(sharedNames, -1) {
			flags[name[1]] = shared[name[1]]
		}
		for name, released := range flags {
			c.compareFlag(command, path, name, released)
		}
	}
}

func (c *manualComparison) compareFlag(command *cobra.Command, path, name string, released describedFlag) {
	c.checked[referenceFlags]++
	flag := findFlag(command, name)
	if flag == nil {
		c.differs(path+" "+name, commandReference, "there is no such flag")
		return
	}
	shown, alone := *flag, pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.Hidden = false // a hidden flag still works
	alone.AddFlag(&shown)
	help := cli.FlagUsages(alone, referenceColumns)
	current := describedFlags(help)["--"+flag.Name]
	if released.shorthand == "" {
		current.shorthand = ""
	}
	if current != released {
		c.differs(path+" "+name, commandReference, "its letter, value or default has changed:\n"+help)
	}
}
