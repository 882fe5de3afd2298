package custody

import (
	"context"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/files/textfile"
	"github.com/conclave-vault/conclave/vault/files/wholefile"
)

type appointFlags struct {
	identityFlags
	request, out, fingerprint, ceremony string
	ttl                                 time.Duration
	sole                                bool
}

// appointmentView is an appointment as it is printed. Certificate is the file, once there is one.
type appointmentView struct {
	Ceremony    string   `json:"ceremony"`
	Phase       string   `json:"phase"`
	Name        string   `json:"name"`
	Key         string   `json:"key_sha256"`
	NotAfter    string   `json:"not_after"`
	Signed      []string `json:"signed"`
	Threshold   uint32   `json:"threshold"`
	Certificate *string  `json:"certificate"`
}

// text says what was done, and what comes next.
func (v appointmentView) text() string {
	if v.Certificate == nil {
		return fmt.Sprintf("%d of %d custodians have signed for %s. Next, another custodian runs the same command.\n%s", len(v.Signed),
			v.Threshold, v.Name, orByID(v.Ceremony))
	}
	return fmt.Sprintf("%s is an administrator until %s.\n\nNext, give %s to %[1]s, who puts it beside the private key.\n", v.Name, v.NotAfter, *v.Certificate)
}

func appointCommand(env Env) *cobra.Command {
	var f appointFlags
	cmd := &cobra.Command{
		Use:   "appoint --request FILE --identity FILE…",
		Short: "Appoint an administrator with the signatures of a threshold of custodians",
		Long: "Use this command when no administrator is left, or none has a valid certificate. It also works on a sealed cluster. First, " +
			"the new administrator runs:\n\n" +
			"  conclave client-cert request --name NAME --out DIR\n\n" +
			"They send NAME.csr to the custodians and read them the key's SHA-256 from the output, for example by telephone. Each custodian " +
			"then runs this command. The last run writes the certificate, NAME.crt, which the new administrator puts next to NAME.key.\n\n" +
			"--sole revokes the certificates of all other administrators at the same time. Use it to remove an administrator who does " +
			"not cooperate.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return holdAppointment(cmd.Context(), env, &f)
		},
	}
	cmd.Flags().StringVar(&f.request, "request", "", "certificate request `file` of the new administrator")
	cmd.Flags().StringVar(&f.fingerprint, "fingerprint", "",
		"SHA-256 of the key, as the new administrator read it to you (prompts if omitted)")
	cmd.Flags().StringVar(&f.out, "out", "", "output `file` for the certificate (default: next to the request)")
	cmd.Flags().BoolVar(&f.sole, "sole", false,
		"also revoke the certificates of all other administrators; every custodian must pass this flag")
	cmd.Flags().DurationVar(&f.ttl, "ttl", 0, "lifetime of the certificate, set by the custodian who opens the ceremony (0: 90 days)")
	registerChoice(cmd, &f.ceremony)
	f.register(cmd)
	return cmd
}

func holdAppointment(ctx context.Context, env Env, f *appointFlags) error {
	if f.request == "" || len(f.files) == 0 {
		return badUsage("--request and --identity are needed")
	}
	text, err := textfile.Read(f.request, textfile.MaxPEM)
	if err != nil {
		return badUsage("reading the request: %v", err)
	}
	who, err := custodian.ReadCandidate(text)
	if err != nil {
		return badUsage("%s: %v", f.request, err)
	}
	who.Life, who.Sole = f.ttl, f.sole
	if f.out == "" {
		f.out = strings.TrimSuffix(f.request, ".csr") + ".crt"
	}
	// Before anybody signs. A file that is there may hold this certificate, from another custodian's run.
	if err := wholefile.Vacant(f.out); err != nil && !errors.Is(err, fs.ErrExist) {
		return badUsage("the file for the certificate: %v", err)
	}
	o, err := appointOptions(env, who, f.request, f.fingerprint)
	if err != nil {
		return err
	}
	o.Ceremony = f.ceremony
	return f.takePart(ctx, env, func(api vaultpb.CeremoniesClient, holders []*custodian.Holder) error {
		held, err := custodian.Appoint(ctx, api, holders, who, o, progress(env))
		if err != nil {
			return err
		}
		view, err := f.deliver(ctx, held, who)
		if err != nil {
			return err
		}
		return env.PrintText(view, view.text())
	})
}

// appointOptions confirm the candidate from a file: by the fingerprint if one is given, and otherwise by asking.
func appointOptions(env Env, who custodian.Candidate, file, fingerprint string) (custodian.Options, error) {
	o := custodian.Options{Confirm: func(ctx context.Context, question string) error {
		if err := confirm(env)(ctx, question); err != nil {
			return fmt.Errorf("%w; in scripts: --fingerprint", err)
		}
		return nil
	}}
	if fingerprint != "" {
		if err := who.Compare(file, fingerprint); err != nil {
			return o, err
		}
		o.Script = true
		o.Confirm = func(_ context.Context, question string) error {
			progress(env)(question + " yes: --fingerprint")
			return nil
		}
	}
	return o, nil
}

// deliver writes the certificate when it is valid.
func (f *appointFlags) deliver(ctx context.Context, c *vaultpb.Ceremony, who custodian.Candidate) (*appointmentView, error) {
	a := c.GetAppointment()
	view := &appointmentView{
		Ceremony: c.GetId(), Phase: c.GetPhase(), Name: who.Name, Key: hex.EncodeToString(who.Key[:]),
		NotAfter: custodian.Stamp(a.GetRecord().GetNotAfter()), Signed: []string{}, Threshold: c.GetRoster().GetThreshold(),
	}
	for _, s := range a.GetSignatures() {
		view.Signed = append(view.Signed, s.GetCustodian())
	}
	if c.GetPhase() != string(fsm.PhaseDone) {
		return view, nil
	}
	cert, err := who.Certificate(c)
	if err != nil {
		return nil, err
	}
	out := f.out
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
	if err := terminal.Write(ctx, out, func() error { return wholefile.Create(out, text, 0o644) }); errors.Is(err, fs.ErrExist) {
		if there, err := textfile.Read(out, len(text)); err == nil && string(there) == string(text) { // another custodian's run
			view.Certificate = &out
			return view, nil
		}
		return nil, badUsage("%s is an administrator now, but %s exists already and is not overwritten: run the same command with another "+
			"--out to write the certificate", who.Name, out)
	} else if err != nil {
		return nil, err
	}
	view.Certificate = &out
	return view, nil
}
