package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/manual"
)

// groups of the commands, as the first help lists them. What is in none comes last.
var groups = []struct{ title, commands string }{
	{"Keys", "key class sign verify encrypt decrypt rewrap mac verify-mac datakey agree encapsulate decapsulate pgp apply export bulk incident lockdown"},
	{"Certificate authorities", "ca"},
	{"Wallets", "wallet"},
	{"Identity and access", "context whoami login logout factor provider grant deny roles " +
		"group review can-i who-can why request"},
	{"Audit", "log watch usage report"},
	{"Cluster", "status alerts console node client-cert token agent kms-plugin kmip p11 aws tang " +
		"backup seal unseal ceremony custodian rehearse level clock actions"},
	{"On a node's machine", "dev init join server health doctor hsm log-key recover restore migrate"},
}

// addHelp gives every command a help that fits the terminal.
func (e *Env) addHelp(root *cobra.Command) {
	wide := columns(e.Deps.Stdout)
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for name := range strings.FieldsSeq(g.commands) {
			if c, _, err := root.Find([]string{name}); err == nil && c != root {
				c.GroupID = g.title
			}
		}
	}
	root.SetUsageFunc(func(c *cobra.Command) error {
		_, err := io.WriteString(c.OutOrStderr(), howTo(c, wide))
		return err
	})
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		_ = e.paged(func() error { return e.WriteText(Help(c, wide)) }) // stdout is where an error would go
	})
	e.addManual(root, wide)
	refuseUnknownTopics(root)
}

// Help returns a command's own description and usage, for a terminal of the given width.
func Help(c *cobra.Command, wide int) string {
	return wrapped(cmp.Or(c.Long, c.Short), wide) + "\n" + howTo(c, wide)
}

// refuseUnknownTopics: the root command takes any argument, so help would show its own text for a topic that is misspelt.
func refuseUnknownTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, err := root.Find([]string{"help"})
	if err != nil || help == root {
		return
	}
	show := help.Run
	help.Run, help.RunE = nil, func(c *cobra.Command, args []string) error {
		if found, _, err := root.Find(args); len(args) > 0 && (err != nil || found == root) {
			try := "conclave help"
			for _, c := range root.Commands() {
				if begin := args[0][:min(3, len(args[0]))]; strings.HasPrefix(c.Name(), begin) {
					try += ", conclave help " + c.Name()
				}
			}
			return BadArgument(fmt.Sprintf("there is no topic %q", args[0]), try)
		}
		show(c, args)
		return nil
	}
}

// addManual makes each page of the manual a help topic. The page of a command is what its help begins with.
func (e *Env) addManual(root *cobra.Command, wide int) {
	for _, page := range manual.Topics() {
		if c, _, err := root.Find([]string{page.Topic}); err == nil && c != root {
			for _, sub := range c.Commands() { // the page is not theirs
				sub.SetHelpFunc(root.HelpFunc())
			}
			c.SetHelpFunc(func(c *cobra.Command, _ []string) {
				_ = e.paged(func() error { return e.WriteText(page.Text(wide) + "\n" + howTo(c, wide)) })
			})
			continue
		}
		topic := &cobra.Command{Use: page.Topic, Aliases: page.Aliases, Short: page.Title}
		topic.SetHelpFunc(func(*cobra.Command, []string) { _ = e.paged(func() error { return e.WriteText(page.Text(wide)) }) })
		root.AddCommand(topic)
	}
}

// howTo is how a command is called. The flags of every command are shown by the first help alone.
func howTo(c *cobra.Command, wide int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  %s\n", strings.ReplaceAll(strings.TrimSpace(wrapped(call(c), wide-6)), "\n", "\n      "))
	if NeedsLinux(c) {
		b.WriteString("\nThis command needs Linux.\n")
	}
	if len(c.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAlso called: %s\n", strings.Join(c.Aliases, ", "))
	}
	if c.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s", wrapped(c.Example, wide))
	}
	rest := "Commands"
	for _, g := range c.Groups() {
		list(&b, c, g.Title, wide, func(sub *cobra.Command) bool { return sub.GroupID == g.ID })
		rest = "Others"
	}
	list(&b, c, rest, wide, func(sub *cobra.Command) bool { return sub.GroupID == "" && sub.IsAvailableCommand() })
	if flags := c.LocalFlags(); flags.HasAvailableFlags() {
		fmt.Fprintf(&b, "\nFlags:\n%s", flags.FlagUsagesWrapped(wide))
	}
	if c.HasParent() {
		fmt.Fprintf(&b, "\nFlags of every command, such as -o json and --timeout: %s --help\n", c.Root().Name())
	}
	if !c.HasParent() {
		listTopics(&b, wide)
	}
	return b.String()
}

// listTopics writes the manual's table of contents.
func listTopics(b *strings.Builder, wide int) {
	pages, width, section := manual.Pages(), 0, ""
	for _, page := range pages {
		width = max(width, len(page.Topic))
	}
	b.WriteString("\nManual: conclave help TOPIC\n")
	for _, page := range pages {
		if page.Section != section {
			section = page.Section
			fmt.Fprintf(b, "\n%s\n", section)
		}
		row(b, page.Topic, page.Title, width, wide)
	}
}

// row writes a name in a column of the given width, and its text beside it.
func row(b *strings.Builder, name, text string, width, wide int) {
	indent := strings.Repeat(" ", width+4)
	text = strings.ReplaceAll(strings.TrimSpace(wrapped(text, wide-len(indent))), "\n", "\n"+indent)
	fmt.Fprintf(b, "  %-*s  %s\n", width, name, text)
}

// call is a command as it is typed.
func call(c *cobra.Command) string {
	if c.HasAvailableSubCommands() {
		return c.CommandPath() + " COMMAND"
	}
	return c.UseLine()
}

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
