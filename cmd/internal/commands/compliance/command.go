package compliance

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Commands are those below conclave report.
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{complianceCommand(env), verifyCommand(env), checksCommand(env), profileCommand(env)}
}

func badArgument(why, try string) error {
	return kind.New(kind.InvalidArgument, why, map[string]string{kind.MetaTry: try})
}

// plainPrefix can stand in a printed command without quotes.
var plainPrefix = lazyregexp.New(`^([A-Za-z0-9][A-Za-z0-9/._-]{0,255})?$`)

func complianceCommand(env *cli.Env) *cobra.Command {
	var name, out, prefix string
	c := &cobra.Command{
		Use: "compliance --profile NAME|FILE", Args: cobra.NoArgs,
		Short: "Check the cluster against the controls of a standard, and sign the result",
		Long: `Read the cluster's state with an auditor's permissions, evaluate it against a profile, and sign the report with your
certificate's key. The command changes nothing, and the report is not a certification.

--out NAME writes NAME.html for printing and NAME.json for programs. -o json prints the JSON. You can check either file with
conclave report verify. The exit code is 0 regardless of the verdicts.`,
		Example: "  conclave report compliance --profile pci-dss-4 --prefix cards/ --out pci-2026",
	}
	c.Flags().StringVar(&name, "profile", "", strings.Join(builtInProfiles(), ", ")+", or a file with your own")
	c.Flags().StringVar(&out, "out", "", "`name` of the two files, without an extension")
	c.Flags().StringVar(&prefix, "prefix", "", "evaluate only keys whose names have this prefix")
	_ = c.RegisterFlagCompletionFunc("profile", cobra.FixedCompletions(builtInProfiles(), cobra.ShellCompDirectiveDefault)) // the flag is there
	strengths := report.StrengthsFlag(c)
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		p, err := loadProfile(name)
		if err != nil {
			return err
		}
		if !plainPrefix.MatchString(prefix) {
			return badArgument(fmt.Sprintf("no key's name begins with %.60q", prefix), "--prefix cards/")
		}
		if err := vacant(out); err != nil {
			return err
		}
		f := &facts{now: time.Now(), prefix: prefix}
		if f.strengths, err = strengths(); err != nil {
			return err
		}
		s, err := ask(cmd.Context(), env, p, f)
		if err != nil {
			return err
		}
		return deliver(env, cmd, s, out)
	}
	return c
}

func loadProfile(name string) (*profile, error) {
	try := "--profile " + strings.Join(builtInProfiles(), "|") + "|FILE"
	if name == "" {
		return nil, badArgument("no profile is given", try)
	}
	text := builtInText(name)
	if text == nil {
		var err error
		if text, err = readFile(name, maxProfileBytes); err != nil {
			return nil, badArgument(fmt.Sprintf("%s is neither a built-in profile nor a readable file: %v", name, err), try)
		}
	}
	p, err := parseProfile(text)
	if err != nil {
		return nil, badArgument(fmt.Sprintf("the profile %s: %v", name, err), "conclave report checks, conclave help compliance")
	}
	return p, nil
}

func readFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return wholefile.ReadLimited(f, limit)
}

// vacant refuses before anything is written: a page beside the JSON of another report would mislead.
func vacant(out string) error {
	if out == "" {
		return nil
	}
	for _, ending := range []string{".json", ".html"} {
		if _, err := os.Lstat(out + ending); err == nil {
			return badArgument(out+ending+" exists already and is not overwritten", "another --out, or move the file away")
		}
	}
	return nil
}

func authority(env *cli.Env) (roots pki.Trusted, err error) {
	const try = "export CONCLAVE_CACERT=FILE   (or --cacert)"
	_, path, _, _ := env.Credentials()
	if path == "" {
		return nil, badArgument("no CA certificate of the cluster is given", try)
	}
	text, err := textfile.ReadPEM(path)
	if err == nil {
		roots, err = pki.ParseTrusted(text)
	}
	if err != nil {
		return nil, badArgument(fmt.Sprintf("the CA certificate %s: %v", path, err), try)
	}
	return roots, nil
}

func ask(ctx context.Context, env *cli.Env, p *profile, f *facts) (signed, error) {
	roots, err := authority(env)
	if err != nil {
		return signed{}, err
	}
	_, ca, cert, key := env.Credentials()
	if cert == "" || env.HasToken() {
		return signed{}, badArgument("a report is signed with the key of a certificate, so it cannot be made with a token or a login",
			"conclave client-cert issue --role auditor --name NAME")
	}
	c, err := env.Client()
	if err != nil {
		return signed{}, err
	}
	defer c.Close()
	var own client.Config
	if err := own.LoadFiles(ca, cert, key); err != nil {
		return signed{}, err
	}
	return produce(ctx, c, roots, own.Certificate, p, f)
}

// produce makes a report, and verifies it: nobody should learn in a year that it never did.
func produce(ctx context.Context, c *client.Client, roots pki.Trusted, own tls.Certificate, p *profile, f *facts) (signed, error) {
	maker, leaf, err := findMaker(ctx, c, own.Leaf)
	if err != nil {
		return signed{}, fmt.Errorf("looking up your certificate in the lifecycle log: %w", err)
	}
	if err := f.gather(ctx, c, roots); err != nil {
		return signed{}, err
	}
	r := assess(p, f, version.String())
	r.Maker = maker
	if err := r.anchor(ctx, c, roots, leaf); err != nil {
		return signed{}, fmt.Errorf("getting a checkpoint: %w", err)
	}
	s, err := sign(r, own.PrivateKey)
	if err != nil {
		return signed{}, err
	}
	page, err := s.page()
	if err == nil {
		_, err = verify(page, roots, nil)
	}
	return s, err
}

func deliver(env *cli.Env, cmd *cobra.Command, s signed, out string) error {
	file, err := encode(s)
	if err != nil {
		return err
	}
	page, err := s.page()
	if err != nil {
		return err
	}
	write := func(path string, text []byte) error {
		return env.Create(path, func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	var text strings.Builder
	for _, c := range s.Report.Controls {
		fmt.Fprintf(&text, "%-9s %-20s  %s\n", c.ID, c.Verdict, c.Subject)
	}
	fmt.Fprintf(&text, "\n%s. This is no certification.\n", counts(s.Report.summary()))
	if out == "" {
		text.WriteString("For the evidence and what to do, write the report: --out NAME\n")
	} else {
		if err := errors.Join(write(out+".json", file), write(out+".html", page)); err != nil {
			return err
		}
		fmt.Fprintf(&text, "Written: %s.html, %s.json\n", out, out)
	}
	if cmd.Flag("output").Value.String() == "json" && !cmd.Flag("field").Changed { // the very bytes, so that they verify
		return write("-", file)
	}
	return env.PrintText(s, text.String())
}

func counts(summary []count) string {
	var all []string
	for _, c := range summary {
		all = append(all, fmt.Sprintf("%d %s", c.Controls, c.Verdict))
	}
	return strings.Join(all, ", ")
}

func verifyCommand(env *cli.Env) *cobra.Command {
	var log string
	c := &cobra.Command{
		Use: "verify FILE", Args: cobra.ExactArgs(1),
		Short: "Verify a compliance report offline; exit code 1 if it was altered",
		Long: `FILE is the HTML or JSON file from conclave report compliance. Only the cluster's CA certificate (CONCLAVE_CACERT) is trusted.

Verification proves that the checkpoint belongs to the cluster, who signed the report, and that the report has not changed since.
For the evidence, the verdicts and the time, you rely on the signer.`,
		Example: "  conclave report verify pci-2026.html --cacert ca.crt --log log.jsonl",
		RunE: func(_ *cobra.Command, args []string) error {
			roots, err := authority(env)
			if err != nil {
				return err
			}
			text, err := readFile(args[0], maxFileBytes)
			if err != nil {
				return badArgument(fmt.Sprintf("reading the report: %v", err), "conclave report verify NAME.html")
			}
			var export io.Reader
			if log != "" {
				f, err := os.Open(log)
				if err != nil {
					return badArgument(fmt.Sprintf("reading the export: %v", err), suggest.Command("conclave log export --out %s", log))
				}
				defer f.Close()
				export = f
			}
			v, err := verify(textfile.Text(text), roots, export)
			if err != nil {
				return fmt.Errorf("%s does not verify, so do not rely on it: %w", args[0], err)
			}
			return env.PrintText(v, v.text())
		},
	}
	c.Flags().StringVar(&log, "log", "",
		"`file` from conclave log export, at least as recent as the report; also verify that the log is consistent with the checkpoint")
	return c
}

func (v verified) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "sha256   %s\ncluster  %s\nmaker    %s\nprofile  %s\nsays     %s\n", v.SHA256, v.Cluster, v.Maker, line(v.Profile), counts(v.Summary))
	for i, lines := range [][]string{v.Proven, v.NotProven, v.Warnings} {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "\n%s:\n  %s\n", []string{"Proven", "Not proven", "Warnings"}[i], strings.Join(lines, "\n  "))
		}
	}
	return b.String()
}

func checksCommand(env *cli.Env) *cobra.Command {
	type item struct {
		Name       string            `json:"name"`
		Parameters map[string]string `json:"parameters"`
		Claim      string            `json:"claim"`
		Commands   []string          `json:"commands"`
		Remedy     []string          `json:"remedy"`
	}
	return &cobra.Command{
		Use: "checks", Args: cobra.NoArgs, Short: "List the checks that a compliance profile can use",
		RunE: func(*cobra.Command, []string) error {
			var items []item
			var text strings.Builder
			for _, c := range checks {
				one := item{c.name, map[string]string{}, c.claim, c.evidence, c.remedy}
				fmt.Fprintf(&text, "%-22s  %s\n", c.name, c.claim)
				for _, name := range slices.Sorted(maps.Keys(c.takes)) {
					one.Parameters[name] = c.takes[name].is
					fmt.Fprintf(&text, "%-22s  %s: %s\n", "", name, c.takes[name].is)
				}
				items = append(items, one)
			}
			return env.PrintText(map[string]any{"items": items}, text.String())
		},
	}
}

func profileCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "profile NAME", Args: cobra.ExactArgs(1), ValidArgs: builtInProfiles(),
		Short: "Print a built-in compliance profile, as a starting point for your own",
		RunE: func(_ *cobra.Command, args []string) error {
			text := builtInText(args[0])
			if text == nil {
				return badArgument(fmt.Sprintf("there is no built-in profile %.60q", args[0]),
					"conclave report profile PROFILE   # one of "+strings.Join(builtInProfiles(), ", "))
			}
			return env.Create("-", func(w io.Writer) error { _, err := w.Write(text); return err })
		},
	}
}
