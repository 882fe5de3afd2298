package cli

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Env is what commands have in common: the connection to the cluster, output, the terminal. A command is a function that takes it; those of other packages
// get it from Deps.Commands.
type Env struct {
	Deps    Deps
	Flags   globals
	started bool
	Session bool            // the caller is who has logged in
	args    []string        // of the command that was reached
	loud    func()          // ends the quiet that the first Prompt began; nil: there was none
	Ctx     context.Context // of that command: a prompt or an input ends with it
	looks   *Look
	metered *atomic.Bool // the line of a meter is on the terminal

	wanted string // the only top-level command that is needed; empty if all are

	guarded bool // see GuardCredentials

	emptyInput bool // the command has read an input that had no bytes: see Stream

	selected  selection
	announced *atomic.Bool // whether a destructive command has named its cluster; nil for other commands
}

// globals are the flags of every command.
type globals struct {
	addr, CaCert, Cert, Key string
	context                 string
	TokenFile               string
	Discover                bool
	timeout                 time.Duration
	RequestID               string
	minIndex                uint64
	Output                  string
	Field                   string
	Yes                     bool
	noPager                 bool
	colour                  string
	markText                bool // of the commands that have --csv
}

func (e *Env) globalFlags(f *pflag.FlagSet) {
	f.StringVar(&e.Flags.context, "context", "",
		"`name` of the saved context (a cluster and your credentials) to use instead of the current one")
	f.Lookup("context").Value = &single{Value: f.Lookup("context").Value}
	f.StringVar(&e.Flags.addr, "addr", "", "addresses of nodes, comma separated (CONCLAVE_ADDR)")
	f.StringVar(&e.Flags.CaCert, "cacert", "", "`file` with the cluster's CA certificate (CONCLAVE_CACERT)")
	f.StringVar(&e.Flags.Cert, "cert", "", "`file` with your certificate (CONCLAVE_CERT)")
	f.StringVar(&e.Flags.Key, "key", "", "`file` with your certificate's private key (CONCLAVE_KEY)")
	f.StringVar(&e.Flags.TokenFile, "token-file", "", "`file` with an API token to authenticate with (CONCLAVE_TOKEN_FILE)")
	f.BoolVar(&e.Flags.Discover, "discover", false, "also use the addresses that the cluster lists")
	f.DurationVar(&e.Flags.timeout, "timeout", client.DefaultTimeout,
		"time limit for the whole command; if unset, each call may take 30s, including retries")
	allowDays(f.Lookup("timeout"))
	f.Lookup("timeout").DefValue = "0" // not shown: what it is without the flag is no time for the whole command
	f.StringVar(&e.Flags.RequestID, "request-id", "",
		"`UUIDv7` that identifies a write; reuse it to retry the write without applying it twice")
	f.Uint64Var(&e.Flags.minIndex, "min-index", 0, "read from a state that has applied at least this `index`, taken from an earlier reply")
	f.StringVarP(&e.Flags.Output, "output", "o", formatTable, "table, wide (all columns, absolute times), json or yaml")
	f.StringVar(&e.Flags.colour, "color", colourAuto, "auto (on a terminal, unless NO_COLOR is set), always or never")
	f.BoolVar(&e.Flags.noPager, "no-pager", false, "do not show long output in $PAGER")
	f.StringVar(&e.Flags.Field, "field", "", "print only the field at this `path`, for example versions.0.state")
}

// Setting is a flag's value, else that of the environment variable, else that of the context.
func (e *Env) Setting(flag, variable string) string {
	if flag != "" {
		return flag
	}
	return cmp.Or(e.Deps.Getenv(variable), e.selected.settings[variable])
}

func (e *Env) Config() (client.Config, error) {
	cfg, err := e.ConfigOf(e.Setting(e.Flags.Cert, "CONCLAVE_CERT"), e.Setting(e.Flags.Key, "CONCLAVE_KEY"))
	if err == nil {
		err = e.LoadToken(&cfg)
	}
	return cfg, err
}

// HasToken reports whether the flags, the environment or the context give an API token.
func (e *Env) HasToken() bool {
	return e.Setting(e.Flags.TokenFile, "CONCLAVE_TOKEN_FILE") != "" || e.Getenv("CONCLAVE_TOKEN") != ""
}

// LoadToken puts that token into a configuration; for who has neither token nor certificate, the session of his login.
func (e *Env) LoadToken(cfg *client.Config) error {
	if e.HasToken() && e.selected.settings["CONCLAVE_TOKEN_FILE"] == "" {
		if err := e.MaySendToken(e.Flags.TokenFile); err != nil {
			return err
		}
	}
	cfg.APIToken = strings.TrimSpace(e.Getenv("CONCLAVE_TOKEN"))
	file := e.Setting(e.Flags.TokenFile, "CONCLAVE_TOKEN_FILE")
	if file == "" && cfg.APIToken == "" && len(cfg.Certificate.Certificate) == 0 {
		session := SessionFile(e, cfg.CACert)
		if _, err := os.Stat(session); err == nil {
			file, e.Session = session, true
		}
	}
	if file != "" {
		if err := cfg.LoadToken(file); err != nil {
			return BadArgument(err.Error(), "")
		}
	}
	return nil
}

// ConfigAt returns the command's configuration for some nodes, without a CA certificate or a credential.
func (e *Env) ConfigAt(addresses []string) client.Config {
	return client.Config{
		Addresses: addresses, Discover: e.Flags.Discover, Timeout: e.Flags.timeout, Token: e.Flags.minIndex,
		SilenceDir: e.statePath("silent"), Dial: e.Deps.Dial, Logger: slog.New(&waiting{Handler: slog.DiscardHandler, say: e.Say}),
	}
}

// ConfigOf is for whose certificate and key lie in these files, or for one who has none.
func (e *Env) ConfigOf(cert, key string) (client.Config, error) {
	cfg := e.ConfigAt(e.Addresses())
	ca := e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT")
	switch {
	case e.selected.err != nil:
		return cfg, e.selected.err
	case len(cfg.Addresses) == 0:
		return cfg, BadArgument("no node address is set", "export CONCLAVE_ADDR=host:port   (or --addr), or see: conclave help contexts")
	case ca == "":
		return cfg, BadArgument("the cluster's CA certificate is not set", "export CONCLAVE_CACERT=FILE   (or --cacert)")
	case (cert == "") != (key == ""):
		return cfg, BadArgument("a certificate and its private key are both required, but only one is set",
			"export CONCLAVE_CERT=FILE CONCLAVE_KEY=FILE   (or --cert and --key)")
	}
	cfg.KeyPassphraseFile = e.Setting("", "CONCLAVE_KEY_PASSPHRASE_FILE")
	if e.guarded {
		cfg.OpenFile = guardedOpener(ca, cert, key)
	}
	if err := cfg.LoadFiles(ca, cert, key); errors.Is(err, textfile.ErrLocked) {
		return cfg, BadArgument(err.Error(), "export CONCLAVE_KEY_PASSPHRASE_FILE=FILE")
	} else if err != nil && e.selected.name != "" {
		return cfg, BadArgument("context "+e.selected.name+": "+err.Error(), "conclave context list -o wide")
	} else if err != nil {
		return cfg, BadArgument(err.Error(), "")
	}
	return cfg, nil
}

// Client makes a client from the flags and the environment. The caller closes it.
func (e *Env) Client() (*client.Client, error) {
	cfg, err := e.Config()
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, BadArgument(err.Error(), "")
	}
	if cfg.APIToken != "" {
		cfg.Certificate.Certificate = nil // its end does not matter
	}
	e.announce(cfg)
	e.warnOfEnd(cfg.Certificate, cfg.CACert)
	return c, nil
}

// waiting is the logger of clients. It says, once, what a command waits for, and once what it warns of: scripts have people too, who read what they wrote.
type waiting struct {
	slog.Handler
	say          func(format string, args ...any)
	told, warned atomic.Bool
}

// Enabled implements slog.Handler.
func (w *waiting) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || level >= slog.LevelInfo && !w.told.Load()
}

// Handle implements slog.Handler.
func (w *waiting) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		if !w.warned.Swap(true) {
			w.say("warning: %s", r.Message)
		}
		return nil
	}
	r.Attrs(func(a slog.Attr) bool {
		if !w.told.Swap(true) {
			w.say("%s, still trying (Ctrl-C to stop): %s", r.Message, OneLine(a.Value.String()))
		}
		return false
	})
	return nil
}

// Dial makes a connection with failover and request ids, as the flags and the environment say. It lives until the program
// ends.
func (e *Env) Dial(context.Context) (grpc.ClientConnInterface, error) {
	c, err := e.Client()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Invited is a custodian's key that may know where its cluster is: its addresses, and its authority's certificate in PEM. Flags and environment come first.
type Invited interface {
	Cluster() (addresses []string, authority []byte)
}

// DialAs is Dial as a custodian, by the signing key that the cluster knows. Whatever certificate the environment names is not looked at.
// Who follows the cluster's rosters needs no authority: whatever he gives or signs rests on signatures of its nodes and custodians. So no lost or replaced authority keeps
// custodians from unsealing.
func (e *Env) DialAs(_ context.Context, custodian string, key crypto.Signer, follows func(clusterID string) bool) (grpc.ClientConnInterface, error) {
	if known, ok := key.(Invited); ok {
		if _, authority := known.Cluster(); authority != nil {
			e.IgnoreCurrentContext()
		}
	}
	cfg, err := e.ConfigOf("", "")
	if known, ok := key.(Invited); ok && e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT") == "" {
		if addresses, authority := known.Cluster(); authority != nil {
			cfg.CACert, err = authority, nil
			if len(cfg.Addresses) == 0 {
				cfg.Addresses = addresses
			}
		}
	}
	if err != nil {
		return nil, err
	}
	trusted, err := pki.ParseTrusted(cfg.CACert)
	if err != nil {
		return nil, BadArgument("the CA certificate of the cluster: "+err.Error(), "export CONCLAVE_CACERT=FILE   (or --cacert)")
	}
	cluster, err := trusted.Cluster()
	if err != nil {
		return nil, BadArgument("the CA certificate of the cluster: "+err.Error(), "export CONCLAVE_CACERT=FILE   (or --cacert)")
	}
	cfg.AttemptTimeout = custodianAttempt
	// Whoever unseals a cluster that was off for years finds certificates that ended long ago, and no node can renew one before.
	cfg.Verify = func(chain []*x509.Certificate) error {
		if follows(cluster) {
			return nil
		}
		if trusted.With(chain[1:]).Signed(chain[0]) != nil {
			return x509.UnknownAuthorityError{Cert: chain[0]} // by which the client knows what to advise
		}
		return nil
	}
	if cfg.Certificate, err = pki.Custodian(cluster, custodian, key); err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, BadArgument(err.Error(), "")
	}
	e.announce(cfg)
	return c, nil
}

// Stderr is where progress and messages go.
func (e *Env) Stderr() io.Writer { return messages{e.Deps.Stderr} }

// Say writes a message for people.
func (e *Env) Say(format string, args ...any) {
	e.eraseMeter()
	_, _ = fmt.Fprintln(e.Deps.Stderr, quote.Printable(fmt.Sprintf(format, args...))) // stderr is where an error would go
}

// sayWrapped is Say for a message that may be wider than the terminal. Say writes one line, and replaces any line break in it.
func (e *Env) sayWrapped(text string) {
	for line := range strings.SplitSeq(Fit(e.Deps.Stderr, quote.Printable(text)), "\n") {
		e.Say("%s", line)
	}
}

// WithClient makes a command's RunE of a function that needs the cluster.
func (e *Env) WithClient(run func(cmd *cobra.Command, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := e.Client()
		if err != nil {
			return err
		}
		defer c.Close()
		return run(cmd, c, args)
	}
}

// BadArgument is an error of kind INVALID_ARGUMENT; try may be empty.
func BadArgument(why, try string) error {
	var metadata map[string]string
	if try != "" {
		metadata = map[string]string{kind.MetaTry: try}
	}
	return kind.New(kind.InvalidArgument, why, metadata)
}

// PrintText writes lines for people to stdout, without what could steer a terminal, or, where the user wants the object, v.
func (e *Env) PrintText(v any, text string) error {
	if e.Structured() {
		return e.Print(v)
	}
	text = PrintableLines(text)
	if wide := e.Look().width; wide > 0 {
		var b strings.Builder
		for line := range strings.Lines(text) {
			b.WriteString(hanging(strings.TrimSuffix(line, "\n"), wide))
		}
		text = b.String()
	}
	return e.WriteText(text)
}

// hanging breaks a line where the terminal ends, and goes on below its last column; a command so that it can be copied.
func hanging(line string, wide int) string {
	if utf8.RuneCountInString(line) <= wide {
		return line + "\n"
	}
	if strings.HasPrefix(strings.TrimLeft(line, " "), "conclave ") && line[0] == ' ' {
		return manual.Command(line, wide) + "\n"
	}
	start := strings.LastIndex(line[:wide/2], "  ") + 2
	if start == 1 { // there is one column
		start = 0
	}
	indent := "\n" + strings.Repeat(" ", start)
	return line[:start] + strings.ReplaceAll(strings.TrimSuffix(wrapped(strings.TrimLeft(line[start:], " "), wide-start), "\n"), "\n", indent) + "\n"
}

// PrintableLines is quote.Printable for a text of several lines, each with its end.
func PrintableLines(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(quote.Printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return b.String()
}

// Getenv reads the environment that the program was given.
func (e *Env) Getenv(name string) string { return e.Deps.Getenv(name) }

// Credentials are where the cluster is and who the caller is, as the flags and the environment say: addresses and files.
func (e *Env) Credentials() (addresses []string, ca, cert, key string) {
	return e.Addresses(), e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT"), e.Setting(e.Flags.Cert, "CONCLAVE_CERT"), e.Setting(e.Flags.Key, "CONCLAVE_KEY")
}

func (e *Env) Addresses() []string {
	return splitAddresses(e.Setting(e.Flags.addr, "CONCLAVE_ADDR"))
}

func splitAddresses(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

var ErrNotConfirmed = errors.New("the answer was not yes; nothing was done")

const YesFlag = "yes"

// AsksFirst gives a command the flag that spares the question of confirm. A command that has it is never suggested for another word.
func (e *Env) AsksFirst(c *cobra.Command) {
	c.Flags().BoolVar(&e.Flags.Yes, YesFlag, false, "do not ask for confirmation on a terminal")
}

// Confirm asks the person at the terminal before something that cannot be taken back, or that stops others. what says in sentences what
// will happen, and to what. Where stdin is no terminal, as in most scripts, and with --yes nobody is asked.
func (e *Env) Confirm(ctx context.Context, what string) error {
	if e.Flags.Yes || !e.Person() {
		return nil
	}
	answer, err := terminal.Ask(ctx, PrintableLines(what)+"Type yes to go on: ")
	if err == nil && answer != "yes" {
		err = ErrNotConfirmed
	}
	return err
}

// Decide is confirm for what whoever wrote a script could not know: without a terminal it takes --yes.
func (e *Env) Decide(ctx context.Context, what string) error {
	if !e.Flags.Yes && !e.Person() {
		return BadArgument(what+" Nothing was done", "the same command with --yes to confirm")
	}
	return e.Confirm(ctx, what)
}

// Person reports whether somebody sits at the terminal.
func (e *Env) Person() bool {
	in, ok := e.Deps.Stdin.(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// Prompt asks on the terminal without echo, a question of one line or more, until ctx ends. The caller wipes the answer.
func (e *Env) Prompt(ctx context.Context, question string) ([]byte, error) {
	if e.loud == nil {
		e.loud = terminal.Quiet()
	}
	return terminal.Secret(ctx, strings.TrimSuffix(wrapped(PrintableLines(question), columns(e.Deps.Stderr)), "\n"))
}

// Ask is Prompt for an answer that may be seen.
func (e *Env) Ask(ctx context.Context, question string) (string, error) {
	if e.loud == nil {
		e.loud = terminal.Quiet()
	}
	return terminal.Line(ctx, strings.TrimSuffix(wrapped(PrintableLines(question), columns(e.Deps.Stderr)), "\n")+": ")
}

// Fit breaks a text between words where w ends, if that is a terminal. The text has no line break at its end, and gets none.
func Fit(w io.Writer, text string) string {
	if !IsTerminal(Unfiltered(w)) {
		return text
	}
	return wrappedAroundCommands(text, columns(w))
}

// suggested matches an indented command, or one in a sentence up to the first unquoted punctuation mark that ends a word.
var suggested = lazyregexp.New(`(?m)^ +conclave .*|\bconclave( +(\$?('[^'\n]*'|\\')+|\S*[^\s.,;:)]))+`)

// wrappedAroundCommands never breaks a command, because a shell would run each of its lines by itself.
func wrappedAroundCommands(text string, wide int) string {
	const joiner = "\x00"
	text = suggested.ReplaceAllStringFunc(text, func(command string) string {
		if command[0] == ' ' { // hanging continues it with backslashes
			return command
		}
		return strings.ReplaceAll(command, " ", joiner)
	})
	return strings.ReplaceAll(strings.TrimSuffix(wrapped(text, wide), "\n"), joiner, " ")
}

// Rows is how many a text takes on a terminal of 80 columns.
func Rows(text string) int { return strings.Count(wrapped(text, 80), "\n") }

// bound gives the command the time that --timeout allows. Without the flag only its calls are bounded, each by itself: many a command
// waits for people, or for events, or reads a log of any length.
func (e *Env) bound(cmd *cobra.Command) (context.CancelFunc, error) {
	ctx, cancel := cmd.Context(), context.CancelFunc(func() {})
	if cmd.Flags().Changed("timeout") {
		if e.Flags.timeout <= 0 {
			return nil, BadArgument("--timeout must be longer than zero", "")
		}
		ctx, cancel = context.WithTimeout(ctx, e.Flags.timeout)
		cmd.SetContext(ctx)
	}
	e.Ctx = ctx
	return cancel, nil
}

// unknown refuses a word that is no command, and names those that may have been meant: none that asks first, because a slip must not lead
// from a harmless word to one that stops the cluster.
func unknown(root *cobra.Command, word string) error {
	var meant []string
	add := func(c *cobra.Command) {
		if c.IsAvailableCommand() && c.Flags().Lookup(YesFlag) == nil {
			meant = append(meant, c.CommandPath())
		}
	}
	for _, group := range root.Commands() {
		if slices.Contains(root.SuggestionsFor(word), group.Name()) {
			add(group)
		}
		for _, c := range group.Commands() { // conclave rotate: conclave key rotate
			if c.Name() == word {
				add(c)
			}
		}
	}
	if len(meant) == 0 {
		meant = []string{root.Name() + " --help"}
	}
	return BadArgument(fmt.Sprintf("unknown command %q", word), strings.Join(meant, ", "))
}

// custodianAttempt is how long a custodian waits for one node. Delivering a share takes over a dozen round trips between the nodes,
// which across sites is more than client.DefaultAttemptTimeout.
const custodianAttempt = 15 * time.Second
