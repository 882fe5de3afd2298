package doctor

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// Command is `conclave doctor`.
func Command(env *cli.Env) *cobra.Command {
	var file string
	var strict, production, testChat bool
	var accepted []string
	cmd := &cobra.Command{
		Use:   "doctor [--config node.yaml]",
		Short: "Check this machine and suggest fixes",
		Long: "Check this host for the node in --config (or CONCLAVE_CONFIG): configuration, data directory, clock source and " +
			"synchronisation, ports and addresses, PIN file, memory locking, HSM, disk space, fsync, certificates, the files of " +
			"receivers, backups, the archive, and whether a running server uses keys. Also check the cluster and its alerts, " +
			"using the credentials in the environment. Without a configuration, only the credentials and the cluster are " +
			"checked.\n\nThe command changes nothing and shows no secrets. You can run it while the server is running or before its first " +
			"start. Run it as the server's user.\n\nThe exit code is 1 if a check fails or, with --strict, gives a warning. Otherwise it is 0." +
			"\n\n" + productionHelp + "\n\n" + cli.StatusCommands,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case production && (file != "" || strict):
				return cli.BadArgument("--production checks the whole cluster, and takes neither --config nor --strict", "")
			case production && testChat:
				return cli.BadArgument("--test-chat runs on a node, with --config instead of --production", "")
			case production:
				return runProduction(cmd, env, accepted)
			case len(accepted) > 0:
				return cli.BadArgument("--accept needs --production", "")
			}
			if file == "" {
				file = env.Getenv("CONCLAVE_CONFIG")
			}
			if file == "" && testChat {
				return cli.BadArgument("--test-chat needs the node's settings; run it on the node, with --config", "")
			}
			if file != "" {
				env.IgnoreCurrentContext()
			}
			c := &checkup{host: thisHost(), sendsTests: testChat}
			c.caller.Addresses, c.caller.CA, c.caller.Cert, c.caller.Key = env.Credentials()
			c.caller.Passphrase = env.Setting("", "CONCLAVE_KEY_PASSPHRASE_FILE")
			if env.HasToken() {
				c.caller.Token = env.LoadToken
			}
			report := newReport(file, "", strict, c.run(cmd.Context(), file))
			report.Node = c.cfg.Node
			return errors.Join(env.PrintText(report, report.text()), report.err())
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (CONCLAVE_CONFIG)")
	cmd.Flags().BoolVar(&strict, "strict", false, "treat warnings as failures")
	cmd.Flags().BoolVar(&production, "production", false, "list what the whole cluster still needs for production")
	cmd.Flags().BoolVar(&testChat, "test-chat", false, "send a test message to the node's chat webhooks")
	listflag.Var(cmd.Flags(), &accepted, "accept", "with --production: `names` of the requirements whose risk you accept")
	return cmd
}

const backupsName = "backups"

// checkup is one look at one host.
type checkup struct {
	host
	cfg       config.Config
	caller    Credentials
	member    *members.Membership // nil: none
	notMember error               // why
	server    int                 // pid of the node's running server; 0: none that the kernel shows
	unusable  bool                // the caller's credentials are not to be read
	shown     bool                // a server showed this node's certificate
	saver     string              // another node that makes automatic backups, as the cluster says

	sendsTests       bool // --test-chat
	devicePINInDoubt bool // a sealing device with a PIN has failed to unseal the keystore
}

// run makes all checks that apply.
func (c *checkup) run(ctx context.Context, file string) []Result {
	results := c.configuration(file)
	if status := results[0].Status; status == OK || status == Warn {
		results = append(results, c.node(ctx)...)
		if c.sendsTests {
			results = append(results, c.testChats(ctx)...)
		}
	}
	results = append(results, c.clientCredentials()...)
	results = append(results, c.reach(ctx)...)
	if at := slices.IndexFunc(results, func(r Result) bool { return r.Name == backupsName }); at >= 0 && c.saver != "" {
		results[at] = c.backups() // again, because the cluster has named a node that makes them
	}
	return results
}

// configuration loads the file. Without it nothing is known of the node.
func (c *checkup) configuration(file string) []Result {
	const name = "configuration"
	if file == "" {
		return []Result{absent(name, "neither --config nor CONCLAVE_CONFIG: only the client's side is checked")}
	}
	problems, cfg := config.Problems(file)
	c.cfg = cfg
	var results []Result
	for _, p := range problems {
		results = append(results, fail(name, p, "correct "+file+"; the node's checks are skipped until this is fixed"))
	}
	for _, w := range config.Warnings(file) {
		results = append(results, warn(name, w, "this is probably not what you meant: correct "+file))
	}
	if len(results) == 0 {
		return []Result{good(name, "%s, node %s", file, cfg.Node)}
	}
	return results
}

// firstCertificate is the first of a PEM file.
func firstCertificate(text []byte) (*x509.Certificate, error) {
	all, err := textfile.Certificates(text)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// Status of a check.
type Status string

// The statuses, from good to bad. NotApplicable: there was nothing to look at, or no way to.
const (
	OK            Status = "ok"
	NotApplicable Status = "not applicable"
	Warn          Status = "warn"
	Fail          Status = "fail"
)

// Result of one check. Advice says what to do; it is empty where nothing is to be done.
type Result struct {
	Name   string `json:"name"`
	Status Status `json:"status"`
	Found  string `json:"found"`
	Advice string `json:"advice"`
}

func good(name, format string, args ...any) Result {
	return Result{Name: name, Status: OK, Found: fmt.Sprintf(format, args...)}
}

func absent(name, format string, args ...any) Result {
	return Result{Name: name, Status: NotApplicable, Found: fmt.Sprintf(format, args...)}
}

func warn(name, found, advice string) Result { return Result{name, Warn, found, advice} }

func fail(name, found, advice string) Result { return Result{name, Fail, found, advice} }

// Report of a checkup. OK: nothing failed; with Strict, nothing warned either.
type Report struct {
	OK      bool     `json:"ok"`
	Strict  bool     `json:"strict"`
	Node    string   `json:"node"`
	Config  string   `json:"config"`
	Summary Summary  `json:"summary"`
	Checks  []Result `json:"checks"`
}

// Summary counts results by status.
type Summary struct {
	OK            int `json:"ok"`
	NotApplicable int `json:"not_applicable"`
	Warn          int `json:"warn"`
	Fail          int `json:"fail"`
}

func newReport(config, node string, strict bool, checks []Result) Report {
	r := Report{Strict: strict, Node: node, Config: config, Checks: checks}
	for _, c := range checks {
		switch c.Status {
		case OK:
			r.Summary.OK++
		case NotApplicable:
			r.Summary.NotApplicable++
		case Warn:
			r.Summary.Warn++
		case Fail:
			r.Summary.Fail++
		}
	}
	r.OK = r.Summary.Fail == 0 && (!strict || r.Summary.Warn == 0)
	return r
}

// err is why the program's exit code is not 0.
func (r Report) err() error {
	if r.OK {
		return nil
	}
	text := fmt.Sprintf("%d of %d checks failed", r.Summary.Fail, len(r.Checks))
	if r.Strict && r.Summary.Warn > 0 {
		text += fmt.Sprintf(", %d warned, and --strict treats warnings as failures", r.Summary.Warn)
	}
	return fmt.Errorf("%s", text)
}

// noted exists only in the text. It is a check without a verdict that still has advice, which must not look skipped.
const noted Status = "note"

// marks are the statuses in the table, of one width.
var marks = map[Status]string{OK: "ok  ", NotApplicable: "-   ", noted: "NOTE", Warn: "WARN", Fail: "FAIL"}

// severity is the order in which people read: what is to be done stands last, where the terminal ends.
var severity = []Status{OK, NotApplicable, noted, Warn, Fail}

// text is the report for people: a line for each check, and below it what to do.
func (r Report) text() string {
	width := 0
	for _, c := range r.Checks {
		width = max(width, len(c.Name))
	}
	var b strings.Builder
	checks := slices.Clone(r.Checks)
	for i, c := range checks {
		if c.Status == NotApplicable && c.Advice != "" {
			checks[i].Status = noted
		}
	}
	slices.SortStableFunc(checks, func(a, b Result) int { return slices.Index(severity, a.Status) - slices.Index(severity, b.Status) })
	for _, c := range checks {
		fmt.Fprintf(&b, "%s  %-*s  %s\n", marks[c.Status], width, c.Name, oneLine(c.Found))
		if c.Advice != "" {
			fmt.Fprintf(&b, "      %-*s  → %s\n", width, "", oneLine(c.Advice))
		}
	}
	fmt.Fprintf(&b, "\n%d ok, %d not applicable, %d warnings, %d failed\n", r.Summary.OK, r.Summary.NotApplicable, r.Summary.Warn, r.Summary.Fail)
	return b.String()
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
