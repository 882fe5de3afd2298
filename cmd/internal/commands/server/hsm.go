package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// maxSOPIN bounds the security officer's PIN, in bytes; devices have limits of their own.
const maxSOPIN = 1024

// HSMCommand is `conclave hsm`.
func HSMCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "hsm", Short: "Initialise and test a node's token, change its PIN, seal its keystore"}
	cmd.AddCommand(initTokenCommand(), probeCommand(env), changePINCommand(), sealKeystoreCommand())
	return cmd
}

func initTokenCommand() *cobra.Command {
	var file, soPIN string
	cmd := &cobra.Command{
		Use:   "init --config node.yaml [--so-pin-file FILE]",
		Short: "Initialise a PKCS#11 token for a node",
		Long: "Create a token in the PKCS #11 module's first free slot, with the label hsm.pkcs11.token and the user PIN in hsm.pin.\n" +
			"If the PIN file does not exist, it is created with a random PIN.\n" +
			"Existing tokens are never changed. You do not need this command for a device that you manage with its vendor's tools.\n" +
			"The security officer's PIN comes from a file (mode 0600) or a prompt; keep it away from the node.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			so, err := readSOPIN(soPIN)
			if err != nil {
				return fmt.Errorf("the security officer's PIN: %w", err)
			}
			defer clear(so)
			made, err := token.Initialize(cfg, so, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)))
			if made {
				fmt.Fprintln(cmd.ErrOrStderr(), token.MadePIN(cfg))
			}
			if err != nil {
				return err
			}
			_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "Token %q is initialised. On the cluster's first node go on with: %s\non any other "+
				"with: %s\n", cfg.HSM.PKCS11.Token, suggest.Command("conclave init --config %s --out DIR", file),
				suggest.Command("conclave join --config %s", file))
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&soPIN, "so-pin-file", "", "file with the security officer's PIN (mode 0600); without it the PIN is asked for")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// readSOPIN asks twice, because nobody could ever administer a token whose SO PIN was mistyped.
func readSOPIN(file string) ([]byte, error) {
	if file != "" {
		b, err := wholefile.ReadPrivate(file, maxSOPIN)
		return textfile.LegacySecret(b), err
	}
	fd := int(os.Stdin.Fd())
	if !term.IsTerminal(fd) {
		return nil, errors.New("there is no terminal to ask on; use --so-pin-file FILE")
	}
	return askTwice(fd, "New PIN of the security officer: ")
}

func askTwice(fd int, question string) ([]byte, error) {
	first, err := ask(fd, question)
	if err != nil {
		return nil, err
	}
	again, err := ask(fd, "The same PIN again: ")
	defer clear(again)
	if err == nil && !bytes.Equal(first, again) {
		err = errors.New("the two PINs differ; nothing was changed")
	}
	if err != nil {
		clear(first)
		return nil, err
	}
	return first, nil
}

func ask(fd int, text string) ([]byte, error) {
	fmt.Fprint(os.Stderr, text)
	defer fmt.Fprintln(os.Stderr)
	return term.ReadPassword(fd)
}

// Probe is what a token says of itself after its start-up tests.
type Probe struct {
	Backend      string     `json:"backend"`
	Model        string     `json:"model"`
	Library      string     `json:"library"`
	Serial       string     `json:"serial"`
	HardwareSafe bool       `json:"hardware_safe"`
	Algorithms   []ProbeRow `json:"algorithms"`

	*pkcs11.Findings // nil for the embedded token
}

// ProbeRow is what a token can do with an algorithm: the names of hsm.Ability. Missing explains what it cannot.
type ProbeRow struct {
	Algorithm string   `json:"algorithm"`
	Usable    bool     `json:"usable"` // keys that are made there can live their whole life there
	Can       []string `json:"can"`
	Cannot    []string `json:"cannot"`
	Missing   string   `json:"missing"`
}

func probe(t hsm.Token) Probe {
	info := t.Info()
	p := Probe{Backend: info.Backend, Model: info.Model, Library: info.Library, Serial: info.Serial, HardwareSafe: info.HardwareSafe}
	for _, c := range t.Capabilities() {
		p.Algorithms = append(p.Algorithms, ProbeRow{
			Algorithm: string(c.Algorithm), Usable: c.Usable(), Can: c.Can.Names(), Cannot: c.Lacks().Names(), Missing: c.Missing,
		})
	}
	return p
}

// Columns of the table, also those in which nothing stands.
func (Probe) Columns() map[string][]string {
	return map[string][]string{"algorithms": {"algorithm", "usable", "can", "cannot", "missing"}}
}

// advised says what to do next about a token that did not open.
func advised(cfg config.Config, file string, err error) error {
	switch {
	case errors.Is(err, pkcs11.ErrModule) && cfg.HSM.Type == config.PKCS11Type:
		return fmt.Errorf("%w; if you cannot change that, %s", err, pkcs11.SealInstead)
	case errors.Is(err, hsm.ErrPIN) && cfg.HSM.Type == config.PKCS11Type:
		return fmt.Errorf("%w; put the token's user PIN where hsm.pin of %s says, and do not try others: devices lock themselves. "+
			"While the device reports a wrong one, the probe tries none: log in first with conclave server, init or join, "+
			"or with the vendor's tool", err, file)
	case errors.Is(err, hsm.ErrPIN):
		return fmt.Errorf("%w; put the token's PIN where hsm.pin of %s says", err, file)
	case errors.Is(err, softfile.ErrInUse):
		return fmt.Errorf("%w: by the node, which is starting or stopping, or by another program; try again when it is done", err)
	case errors.Is(err, fs.ErrNotExist) && cfg.HSM.Type == config.PKCS11Type:
		return fmt.Errorf("%w; correct hsm.pkcs11 of %s, or make the token: %s", err, file,
			suggest.Command("conclave hsm init --config %s", file))
	}
	return err
}

func probeCommand(env *cli.Env) *cobra.Command {
	var file string
	var thorough, report bool
	cmd := &cobra.Command{
		Use:   "probe --config node.yaml",
		Short: "Test the node's token and show what it supports",
		Long: "Open the configured token and run the server's startup tests: known answers, every algorithm from generation to use, " +
			"and whether a PKCS #11 device enforces its key attributes. On a PKCS #11 device, also try what a node needs to initialise " +
			"or join a cluster, to unseal, and to rotate the master. The exit code is 1 if a node cannot run on the device.\n\n" +
			"Nothing on the token is changed. You can run this before the node's first start, but a PKCS #11 token must be initialised " +
			"(conclave hsm init). The embedded token can be opened only while the server is stopped. " +
			"The PIN is tried once, and not at all if it was refused before, or if the device reports an earlier wrong one.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			cfg, err := config.Load(file)
			if err != nil {
				return err
			}
			if err := datadir.Check(cfg.DataDir); err != nil {
				return err
			}
			p, err := runProbe(cmd.Context(), cfg, thorough)
			if report {
				err = printReport(env, p, err)
			}
			if errors.Is(err, softfile.ErrInUse) {
				return fmt.Errorf("%w; the embedded token can be probed only while the node is stopped. To check a running node, run: %s",
					err, suggest.Command("conclave doctor --config %s", file))
			}
			if err != nil || report {
				return advised(cfg, file, err)
			}
			return env.Print(p)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration `file` (YAML)")
	cmd.Flags().BoolVar(&thorough, "thorough", false,
		"generate RSA keys of every size on the device instead of trusting the range that it reports; this may take minutes")
	cmd.Flags().BoolVar(&report, "report", false, "print a JSON summary without secrets or serial numbers, even if the device is refused")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
