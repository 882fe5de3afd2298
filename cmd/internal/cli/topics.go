package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
)

const introduction = `Conclave is a distributed key vault. It manages cryptographic keys from creation
to destruction, and can use them on every node of a cluster.`

// options is the text of "conclave help options", without the list of flags.
const options = `Save the cluster's address and your credentials with conclave context add.
These environment variables, and the flags of the same name, take precedence:

  CONCLAVE_ADDR    addresses of nodes: host:port, comma separated
  CONCLAVE_CACERT  file: PEM certificate of the cluster's CA
  CONCLAVE_CERT    file: your PEM certificate
  CONCLAVE_KEY     file: its PEM private key

If the key is encrypted, set CONCLAVE_KEY_PASSPHRASE_FILE.
To use an API token instead, set CONCLAVE_TOKEN_FILE or CONCLAVE_TOKEN.
To log in through your company's identity provider, run conclave login.

A flag that takes a list can be repeated, and takes one item per line, as in
--from "$(cat networks.txt)". Commas separate items too, unless an item can
contain one (name=value pairs, file names).

To load shell completion, which includes key names, run the following.
It also supports zsh, fish and powershell.

  source <(conclave completion bash)

Exit codes: 0 ok, 1 error, 2 bad usage or argument, 3 not found,
4 unauthenticated or denied, 5 needs approval, 6 unavailable or pending,
7 sealed, 8 refused by the key's state, 9 does not verify, 10 already exists,
11 an alert is raised, 12 the cluster differs from a file (apply --check).`

// overview is the text of "conclave --help". It must fit on one screen, so a new command does not belong here unless most users need it.
func overview(wide int) string {
	var b strings.Builder
	table := func(title string, width int, rows [][2]string) {
		fmt.Fprintf(&b, "\n%s:\n", title)
		for _, r := range rows {
			row(&b, r[0], r[1], width, wide)
		}
	}
	b.WriteString(wrapped(introduction, wide) + "\nUsage: conclave COMMAND\n")
	table("Everyday commands", len("client-cert, token"), [][2]string{
		{"dev", "Run a development cluster on this machine"},
		{"context, login", "Choose a cluster, and log in to it"},
		{"key", "Create, show, rotate, suspend and destroy keys"},
		{"encrypt, decrypt", "Encrypt or decrypt a message or a file"},
		{"sign, verify", "Sign a message or a file, or verify a signature"},
		{"ca", "Issue certificates for other systems"},
		{"wallet", "Sign blockchain transactions under spending rules"},
		{"client-cert, token", "Give people and programs credentials for this cluster"},
		{"grant", "Allow someone to use keys"},
		{"request", "Approve or reject commands that wait for approval"},
		{"status, alerts", "Show the nodes, and what needs attention"},
		{"log, usage", "Read and verify the logs of changes and of key uses"},
		{"backup", "Back up the cluster"},
		{"unseal", "Unseal the cluster with your share, as a custodian"},
	})
	table("More help", len("conclave help quick-start"), [][2]string{
		{"conclave COMMAND --help", "The usage and flags of one command"},
		{"conclave help quick-start", "Your first steps"},
		{"conclave help commands", "All commands"},
		{"conclave help topics", "The manual: guides, runbooks and reference"},
		{"conclave help WORDS", "Search the manual"},
		{"conclave help options", "Global flags, environment variables, completion"},
	})
	return b.String()
}

// topic is a text that "conclave help NAME" shows.
type topic struct {
	names []string // the current name, then the former ones
	title string
	text  func() string
}

// topics returns the three lists, and the manual's pages and parts.
func topics(root *cobra.Command, wide int) []topic {
	all := []topic{
		{[]string{"commands"}, "All commands", func() string { return commandList(root, wide) }},
		{[]string{"topics"}, "The pages of the manual", func() string { return topicList(wide) }},
		{[]string{"options"}, "Global flags, environment variables and completion", func() string {
			return wrapped(options, wide) + "\nFlags of every command:\n" + FlagUsages(root.PersistentFlags(), wide)
		}},
	}
	for _, page := range manual.Topics() {
		if page.Topic == "commands" { // that page is the --help of every command, which is too long for a terminal
			continue
		}
		all = append(all, topic{append([]string{page.Topic}, page.Aliases...), page.Title, func() string {
			if c := child(root, page.Topic); c != nil && c.IsAvailableCommand() {
				return page.Text(wide) + "\nThe command's usage and flags: " + c.CommandPath() + " --help\n"
			}
			return page.Text(wide)
		}})
	}
	return all
}

func commandList(root *cobra.Command, wide int) string {
	var b strings.Builder
	b.WriteString(wrapped("For a command's usage, flags and subcommands, run: conclave COMMAND --help", wide))
	listCommands(&b, root, wide)
	return b.String()
}

// topicList returns the manual's table of contents.
func topicList(wide int) string {
	var b strings.Builder
	pages, width, section := manual.Pages(), 0, ""
	for _, page := range pages {
		width = max(width, len(page.Topic))
	}
	b.WriteString(wrapped("To read a page, or only one of the sections in brackets, run: conclave help NAME", wide))
	for _, page := range pages {
		if page.Section != section {
			section = page.Section
			fmt.Fprintf(&b, "\n%s\n", section)
		}
		row(&b, page.Topic, page.Title, width, wide)
		var parts []string
		for _, part := range page.Parts {
			parts = append(parts, part.Topic)
		}
		if len(parts) > 0 {
			row(&b, "", "["+strings.Join(parts, ", ")+"]", width, wide)
		}
	}
	return b.String()
}

// addTopics makes "conclave help NAME" show a topic if there is one, and otherwise the help of a command.
func (e *Env) addTopics(root *cobra.Command, wide int) {
	all := topics(root, wide)
	for _, t := range all {
		for _, name := range t.names {
			if child(root, name) == nil { // "conclave NAME" shows the topic too
				root.AddCommand(e.topicCommand(name, t))
			}
		}
	}
	root.InitDefaultHelpCmd()
	help := child(root, "help")
	help.Use = "help [TOPIC | COMMAND | WORDS]"
	help.DisableFlagsInUseLine = true
	help.Short = "Show or search the manual, or show the help of a command"
	help.Long = help.Short + ". For the lists, run conclave help topics and conclave help commands.\n\n" + searchHelp
	showCommand, completeCommand := help.Run, help.ValidArgsFunction
	help.Run, help.RunE = nil, func(c *cobra.Command, args []string) error {
		if i := slices.IndexFunc(all, func(t topic) bool { return len(args) == 1 && slices.Contains(t.names, args[0]) }); i >= 0 {
			e.showHelp(all[i].text())
			return nil
		}
		asked := strings.Join(args, " ")
		if section, is := manual.OpenSection(asked); is {
			e.showHelp(section.Text(wide))
			return nil
		}
		found, rest, err := root.Find(args)
		var refusal error
		switch {
		case len(rest) == 0:
			showCommand(c, args)
			return nil
		case err != nil || found == root: // the root takes any argument
			refusal = BadArgument(fmt.Sprintf("there is no topic %q", asked), suggestTopics(root, all, strings.Join(args, "-")))
		case found.Annotations[topicAnnotation] != "":
			refusal = found.ValidateArgs(rest)
		case found.HasSubCommands() && !takesArguments(found):
			refusal = needsSubcommand(found, rest)
		}
		switch hits := search(meantCommands(root, refusal), all, args); {
		case len(hits) > 0:
			e.showHelp(listHits(hits, wide))
			if refusal != nil {
				return errSearched
			}
		case refusal == nil:
			showCommand(c, args)
		}
		return refusal
	}
	help.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		found, directive := completeCommand(c, args, typed)
		for _, t := range all {
			if len(args) == 0 && strings.HasPrefix(t.names[0], typed) && !child(root, t.names[0]).IsAvailableCommand() {
				found = append(found, Described(t.names[0], t.title))
			}
		}
		return found, directive
	}
}

// topicAnnotation marks the commands that only show a topic. Its value is the topic's current name.
const topicAnnotation = "topic"

// topicCommand makes "conclave NAME" show a topic. The command is runnable because cobra checks the arguments of no
// other kind, and "conclave tokens revoke ID" must not pass for a revocation.
func (e *Env) topicCommand(name string, t topic) *cobra.Command {
	c := &cobra.Command{
		Use: name, Short: t.title, Hidden: true, DisableFlagsInUseLine: true,
		Annotations: map[string]string{topicAnnotation: t.names[0]},
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			meant := append(suggestCommands(c.Root(), t, args[0]), suggest.Command("conclave help %s", t.names[0]))
			return BadArgument(fmt.Sprintf("%q is a help topic, not a command, and takes no arguments", name),
				strings.Join(meant, ", "))
		},
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.SetHelpFunc(func(*cobra.Command, []string) { e.showHelp(t.text()) })
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error { // the flag may belong to the command that was meant
		return cmp.Or(c.ValidateArgs(c.Flags().Args()), err)
	})
	return c
}

// suggestCommands returns the commands that "conclave TOPIC VERB" may have meant. If the topic is the plural of a group,
// that is the group's command. Otherwise they are the commands of that name which the topic mentions, or else all of them.
func suggestCommands(root *cobra.Command, t topic, verb string) []string {
	var named, mentioned []string
	text := strings.Join(strings.Fields(t.text()), " ")
	for _, group := range append([]*cobra.Command{root}, root.Commands()...) {
		if ending, is := strings.CutPrefix(t.names[0], group.Name()); is && (ending == "s" || ending == "es") {
			return []string{cmp.Or(child(group, verb), group).CommandPath()}
		}
		if c := child(group, verb); c != nil && c.IsAvailableCommand() {
			named = append(named, c.CommandPath())
			if strings.Contains(text, c.CommandPath()) {
				mentioned = append(mentioned, c.CommandPath())
			}
		}
	}
	if len(mentioned) > 0 {
		named = mentioned
	}
	return named[:min(len(named), maxSuggestions)]
}

// maxSuggestions keeps the hint for a misspelt topic readable.
const maxSuggestions = 4

// resembles reports whether a word begins one of the topic's names, or differs from it by a slip.
func (t topic) resembles(word string) bool {
	names := &cobra.Command{SuggestionsMinimumDistance: min(2, len(word)/3)} // for cobra's edit distance
	for _, name := range t.names {
		names.AddCommand(&cobra.Command{Use: name, RunE: needsSubcommand})
	}
	return len(names.SuggestionsFor(word)) > 0
}

// suggestTopics returns the hint for a word that is no topic: similar names first, then topics whose name or title contains the word.
func suggestTopics(root *cobra.Command, all []topic, word string) string {
	var meant []string
	add := func(name string) {
		if try := suggest.Command("conclave help %s", name); len(meant) < maxSuggestions && !slices.Contains(meant, try) {
			meant = append(meant, try)
		}
	}
	word = strings.ToLower(word)
	for _, t := range all {
		if t.resembles(word) {
			add(t.names[0])
		}
	}
	for _, t := range all {
		if len(word) >= 3 && strings.Contains(t.names[0]+" "+strings.ToLower(t.title), word) {
			add(t.names[0])
		}
	}
	for _, name := range root.SuggestionsFor(word) {
		add(name)
	}
	return strings.Join(append(meant, "conclave help topics"), ", ")
}
