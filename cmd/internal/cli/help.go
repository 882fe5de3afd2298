package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// groups are the headings of "conclave help commands". A command that is in none comes last.
var groups = []struct{ title, commands string }{
	{"Keys", "key class apply export bulk incident lockdown"},
	{"Using keys", "sign verify encrypt decrypt rewrap mac verify-mac datakey agree encapsulate decapsulate pgp ca wallet"},
	{"Credentials", "context whoami login logout factor passkey client-cert token provider"},
	{"Access and approvals", "grant deny roles actions group review can-i who-can why request"},
	{"Audit", "log watch usage report"},
	{"Integrations", "agent kms-plugin kmip p11 aws tang"},
	{"Cluster", "status alerts console node backup seal level clock"},
	{"Custodians", "unseal ceremony custodian rehearse"},
	{"On a node's machine", "dev init join server health doctor hsm files log-key recover restore migrate"},
}

// StatusCommands ends the help of each of the four commands that it compares.
const StatusCommands = `Which command to use:

  status  the state of the cluster and of each node
  alerts  what needs attention now, and what to do about it
  health  whether the node on this machine is up; needs no credential
  doctor  whether this machine and the cluster are set up well`

// addHelp gives every command a help that fits the terminal.
func (e *Env) addHelp(root *cobra.Command) {
	wide := columns(e.Deps.Stdout)
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for name := range strings.FieldsSeq(g.commands) {
			if c := child(root, name); c != nil {
				c.GroupID = g.title
			}
		}
	}
	root.SetUsageFunc(func(c *cobra.Command) error {
		_, err := io.WriteString(c.OutOrStderr(), howTo(c, wide))
		return err
	})
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		if c == root {
			e.showHelp(overview(wide))
			return
		}
		e.showHelp(Help(c, wide))
	})
}

func (e *Env) showHelp(text string) {
	_ = e.paged(func() error { return e.WriteText(text) }) // stdout is where an error would go
}

// Help returns a command's own description and usage, for a terminal of the given width.
func Help(c *cobra.Command, wide int) string {
	return wrapped(cmp.Or(c.Long, c.Short), wide) + "\n" + howTo(c, wide)
}

// howTo returns a command's usage, subcommands and flags. The global flags are listed only for the root.
func howTo(c *cobra.Command, wide int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  %s\n", strings.ReplaceAll(strings.TrimSpace(wrapped(call(c), wide-6)), "\n", "\n      "))
	if c.HasAvailableSubCommands() && takesArguments(c) {
		fmt.Fprintf(&b, "  %s COMMAND\n", c.CommandPath())
	}
	if NeedsLinux(c) {
		b.WriteString("\nThis command needs Linux.\n")
	}
	if len(c.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAlso called: %s\n", strings.Join(c.Aliases, ", "))
	}
	if c.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s", wrapped(c.Example, wide))
	}
	listCommands(&b, c, wide)
	if flags := c.LocalFlags(); flags.HasAvailableFlags() {
		fmt.Fprintf(&b, "\nFlags:\n%s", FlagUsages(flags, wide))
	}
	if !c.HasParent() {
		return b.String()
	}
	b.WriteString("\n")
	if c.Parent() == c.Root() && slices.ContainsFunc(manual.Topics(), func(p manual.Page) bool { return p.Topic == c.Name() }) {
		fmt.Fprintf(&b, "In the manual: %s\n", suggest.Command("conclave help %s", c.Name()))
	}
	b.WriteString("Flags of every command, such as -o json and --timeout: conclave help options\n")
	return b.String()
}

// FlagUsages lists flags without "(default 0s)". A zero duration means that the flag is not set, and the flag's text says what applies
// then. It changes copies of the flags, because the interface lists record DefValue.
func FlagUsages(flags *pflag.FlagSet, wide int) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		flag := *f
		if flag.DefValue == "0s" {
			flag.DefValue = "0"
		}
		shown.AddFlag(&flag)
	})
	return shown.FlagUsagesWrapped(wide)
}

// listCommands writes the commands below c, by group.
func listCommands(b *strings.Builder, c *cobra.Command, wide int) {
	rest := "Commands"
	for _, g := range c.Groups() {
		list(b, c, g.Title, wide, func(sub *cobra.Command) bool { return sub.GroupID == g.ID })
		rest = "Others"
	}
	list(b, c, rest, wide, func(sub *cobra.Command) bool { return sub.GroupID == "" && sub.IsAvailableCommand() })
}

// row writes a name in a column of the given width, and its text beside it.
func row(b *strings.Builder, name, text string, width, wide int) {
	indent := strings.Repeat(" ", width+4)
	text = strings.ReplaceAll(strings.TrimSpace(wrapped(text, wide-len(indent))), "\n", "\n"+indent)
	fmt.Fprintf(b, "  %-*s  %s\n", width, name, text)
}

// call is a command as it is typed.
func call(c *cobra.Command) string {
	if c.HasAvailableSubCommands() && !takesArguments(c) {
		return c.CommandPath() + " COMMAND"
	}
	return c.UseLine()
}

func takesArguments(c *cobra.Command) bool { return c.Use != c.Name() }

// list writes those of the commands below c that are wanted.
func list(b *strings.Builder, c *cobra.Command, title string, wide int, wanted func(*cobra.Command) bool) {
	width := 0
	for _, sub := range c.Commands() {
		if wanted(sub) {
			width = max(width, len(sub.Name()))
		}
	}
	if width == 0 {
		return
	}
	fmt.Fprintf(b, "\n%s:\n", title)
	for _, sub := range c.Commands() {
		if wanted(sub) {
			row(b, sub.Name(), sub.Short, width, wide)
		}
	}
}

// wrapped breaks the paragraphs of a text where the terminal ends, and lines that are indented by themselves.
func wrapped(text string, wide int) string {
	var b strings.Builder
	at := 0
	end := func() {
		if at > 0 {
			b.WriteByte('\n')
		}
		at = 0
	}
	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, " ") {
			end()
			b.WriteString(hanging(strings.TrimRight(line, " \n"), wide))
			continue
		}
		for word := range strings.FieldsSeq(line) {
			n := utf8.RuneCountInString(word)
			if at > 0 && at+1+n > wide {
				end()
			}
			if at > 0 {
				b.WriteByte(' ')
				at++
			}
			b.WriteString(word)
			at += n
		}
	}
	end()
	return b.String()
}

// columns of a terminal; other readers get 80.
func columns(w io.Writer) int {
	if f, ok := Unfiltered(w).(*os.File); ok {
		if wide, _, err := term.GetSize(int(f.Fd())); err == nil && wide > 0 {
			return min(wide, 120) // longer lines are hard to read
		}
	}
	return 80
}
