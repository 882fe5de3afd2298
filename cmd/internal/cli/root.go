package cli

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Deps is what the program gives its commands. The streams and Getenv are required.
type Deps struct {
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Getenv func(string) string
	// CompletionTime is what a Tab key may take; 0: a second.
	CompletionTime time.Duration
	// Now is what the times in tables are told from. nil: time.Now.
	Now func() time.Time
	// Dial connects to a node. nil: TCP. A cluster in virtual time has no sockets.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Commands makes the top-level commands. It may be called twice, and may stop early: see Env.Wants. nil: none.
	Commands func(*Env) []*cobra.Command
	// Custodian gives a command the flags for a custodian's identity, and returns what opens it; the key is nil if none was given. nil: no command has them.
	Custodian func(*Env, *cobra.Command) (open func() (name string, key crypto.Signer, wipe func(), err error))
}

// Root makes the command tree. Its errors are not printed: Run does that, in one place.
func Root(d Deps) *cobra.Command {
	root, _ := wholeTree(d)
	return root
}

// Run executes the command in args, prints its error, and returns the exit code of the program.
func Run(ctx context.Context, d Deps, args []string) int {
	root, env := treeFor(d, args)
	cmd, err := root.ExecuteContextC(progress.With(ctx, env.display))
	if env.loud != nil {
		env.loud()
	}
	if err == nil {
		return kind.ExitOK
	}
	if errors.Is(err, ErrAlerts) {
		return kind.ExitAlerts
	}
	if errors.Is(err, ErrDrift) {
		return kind.ExitDrift
	}
	if errors.Is(err, errSearched) {
		return kind.ExitCode(err)
	}
	if !env.started && kind.Of(err) != kind.InvalidArgument { // refused before any command ran: flags, arguments
		err = kind.New(kind.InvalidArgument, err.Error(), nil)
	}
	env.report(cmd, err, errors.Is(ctx.Err(), context.Canceled))
	if _, is := errors.AsType[ExplainedDrift](err); is {
		return kind.ExitDrift
	}
	return kind.ExitCode(err)
}

// newRoot makes the root with the global flags, and without commands.
func newRoot(d Deps) (*cobra.Command, *Env) {
	if d.CompletionTime == 0 {
		d.CompletionTime = completionTime
	}
	if d.Commands == nil {
		d.Commands = func(*Env) []*cobra.Command { return nil }
	}
	env := &Env{Deps: d, metered: new(atomic.Bool)}
	root := &cobra.Command{
		Use:   "conclave",
		Short: "A distributed, replicated key vault cluster",
		Long:  introduction + "\n\n" + options, // for the reference and the manual page; --help shows the overview

		SilenceUsage: true, SilenceErrors: true, DisableFlagsInUseLine: true, SuggestionsMinimumDistance: 2, // letters that differ
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return unknown(c, args[0])
		},
	}
	root.Version = version.String()
	root.Flags().Bool("version", false, "show this program's version; conclave version shows what it was built from")
	root.SetIn(d.Stdin)
	root.SetOut(d.Stdout)
	root.SetErr(env.Stderr())
	env.globalFlags(root.PersistentFlags())
	_ = root.RegisterFlagCompletionFunc("context", env.CompleteContexts) // the flag is there
	return root, env
}

// frame prepares a command and those below it: a group demands one of its commands (by itself cobra would print help and exit 0,
// and a script's typing error would pass for success), and a command notes that it was reached.
func (e *Env) frame(c *cobra.Command) {
	for _, sub := range c.Commands() {
		e.frame(sub)
	}
	if c.HasSubCommands() && !c.Runnable() {
		c.Args = cobra.ArbitraryArgs
		c.RunE = needsSubcommand
		return
	}
	run := c.RunE
	if run == nil {
		return
	}
	e.refuseWithoutLinux(c)
	explainFlagGroups(c)
	c.Flags().VisitAll(func(f *pflag.Flag) {
		allowDays(f)
		if _, list := f.Value.(pflag.SliceValue); !list && f.NoOptDefVal == "" && c.Root().PersistentFlags().Lookup(f.Name) != f {
			f.Value = &single{Value: f.Value}
		}
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		for i := range args {
			args[i] = WithoutFileMarks(args[i])
		}
		e.started, e.args = true, args
		if err := e.selectContext(cmd); err != nil {
			return err
		}
		if Destructive(cmd) {
			e.announced = new(atomic.Bool)
		}
		if err := cmp.Or(checkEmpty(cmd), checkPairs(cmd), e.checkOutput()); err != nil { // before anything is done in the cluster
			return err
		}
		cancel, err := e.bound(cmd)
		if err != nil {
			return err
		}
		defer cancel()
		return run(cmd, args)
	}
}

// mayBeEmpty are the flags whose empty value means something: no text, no condition, the beginning.
var mayBeEmpty = []string{"description", "purpose", "reason", "prefix", "page-token"}

// checkEmpty refuses a flag with an empty value. It comes from a variable that is not set, and would be taken for a flag that was left out.
func checkEmpty(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		empty := f.Value.Type() == "string" && f.Value.String() == ""
		if one, is := f.Value.(*single); is {
			empty = one.given != nil && *one.given == ""
		}
		switch {
		case !empty || slices.Contains(mayBeEmpty, f.Name):
		case f.Name == "token-file" || f.Name == "cert":
			err = BadArgument("--"+f.Name+" is empty; refusing to fall back to the credentials in the environment", "")
		default:
			err = BadArgument("--"+f.Name+" is empty; is a variable not set?", "")
		}
	})
	return err
}

// synonyms are verbs that people type for each other. They are only suggested, because a guess must not change anything.
var synonyms = [][]string{{"show", "get", "describe"}, {"list", "ls"}, {"create", "add", "new"}, {"remove", "delete", "rm"}}

func areSynonyms(a, b string) bool {
	return slices.ContainsFunc(synonyms, func(verbs []string) bool { return slices.Contains(verbs, a) && slices.Contains(verbs, b) })
}

func needsSubcommand(c *cobra.Command, args []string) error {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	what, try := "a command is missing", ""
	if len(args) > 0 {
		what = fmt.Sprintf("unknown command %q", args[0])
		for _, sub := range c.Commands() {
			if slices.Contains(sub.SuggestFor, args[0]) || try == "" && areSynonyms(sub.Name(), args[0]) {
				try = sub.CommandPath()
			}
		}
	}
	return BadArgument(fmt.Sprintf("%s; available commands: %s", what, strings.Join(names, ", ")), try)
}

// ErrAlerts ends the program with kind.ExitAlerts. Nothing has failed, so it is not printed.
var ErrAlerts = errors.New("alerts are raised")

// ErrDrift ends the program with kind.ExitDrift. The plan has said what differs, so it is not printed.
var ErrDrift = errors.New("the cluster differs from the file")

// ExplainedDrift is an error that is printed like any other, but ends the program with kind.ExitDrift.
type ExplainedDrift struct{ Err error }

func (d ExplainedDrift) Error() string { return d.Err.Error() }
func (d ExplainedDrift) Unwrap() error { return d.Err }
