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
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type appointFlags struct {
	identityFlags
	request, out, fingerprint, ceremony string
	approvers                           []string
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
		Use:   "appoint {--request FILE | --approver FILE…} --identity FILE…",
		Short: "Appoint an administrator, or reappoint expired approvers, with a threshold of custodians",
		Long: "Use this command when no administrator is left, or none has a valid certificate. It also works on a sealed cluster. First, " +
			"the new administrator runs:\n\n" +
			"  conclave client-cert request --name NAME --out DIR\n\n" +
			"They send NAME.csr to the custodians and read them the key's SHA-256 from the output, for example by telephone. Each custodian " +
			"then runs this command. The last run writes the certificate, NAME.crt, which the new administrator puts next to NAME.key.\n\n" +
			"--sole revokes the certificates of all other administrators at the same time. Use it to remove an administrator who does " +
			"not cooperate.\n\n" +
			"Use --approver instead of --request when so many approvers' certificates have expired that a rule lacks its quorum. Each " +
			"approver creates a request in the same way, and one ceremony gives all of them new certificates. The rule stays in force. " +
			"See conclave help approvers-expired.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.approvers) > 0 {
				return holdReappointment(cmd.Context(), env, &f)
			}
			return holdAppointment(cmd.Context(), env, &f)
		},
	}
	cmd.Flags().StringVar(&f.request, "request", "", "certificate request `file` of the new administrator")
	listflag.LinesVar(cmd.Flags(), &f.approvers, "approver",
		"certificate request `file` of an expired approver; write administrator=FILE or auditor=FILE for those roles (repeatable)")
	cmd.Flags().StringVar(&f.fingerprint, "fingerprint", "",
		"SHA-256 of the key, as its holder read it to you; one for each --approver, separated by commas (prompts if omitted)")
	cmd.Flags().StringVar(&f.out, "out", "",
		"output `file` for the certificate, or with --approver a directory (default: next to the request)")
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
	who, err := readCandidate(f.request)
	if err != nil {
		return err
	}
	who.Life, who.Sole = f.ttl, f.sole
	if f.out == "" {
		f.out = besideRequest(f.request)
	}
	if err := checkCertificateFile(f.out); err != nil {
		return err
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

func readCandidate(file string) (custodian.Candidate, error) {
	text, err := textfile.Read(file, textfile.MaxPEM)
	if err != nil {
		return custodian.Candidate{}, badUsage("reading the request: %v", err)
	}
	who, err := custodian.ReadCandidate(text)
	if err != nil {
		return who, badUsage("%s: %v", file, err)
	}
	return who, nil
}

func besideRequest(file string) string { return strings.TrimSuffix(file, ".csr") + ".crt" }

// checkCertificateFile runs before anybody signs. A file that exists may hold this certificate, from another custodian's run.
func checkCertificateFile(out string) error {
	if err := wholefile.Vacant(out); err != nil && !errors.Is(err, fs.ErrExist) {
		return badUsage("the file for the certificate: %v", err)
	}
	return nil
}

// appointOptions confirm the candidate from a file: by the fingerprint if one is given, and otherwise by asking.
func appointOptions(env Env, who custodian.Candidate, file, fingerprint string) (custodian.Options, error) {
	if fingerprint != "" {
		if err := who.Compare(file, fingerprint); err != nil {
			return custodian.Options{}, err
		}
	}
	return confirmAppointment(env, fingerprint != ""), nil
}

// confirmAppointment asks the custodian, unless every key was compared with --fingerprint.
func confirmAppointment(env Env, compared bool) custodian.Options {
	return custodian.Options{Script: compared, Confirm: func(ctx context.Context, question string) error {
		if compared {
			progress(env)(question + " yes: --fingerprint")
			return nil
		}
		if err := confirm(env)(ctx, question); err != nil {
			return fmt.Errorf("%w; in scripts: --fingerprint", err)
		}
		return nil
	}}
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
	view.Certificate = &f.out
	return view, writeAppointed(ctx, c, who, "an administrator", f.out)
}

// writeAppointed writes a candidate's certificate from a completed ceremony. as says what the candidate has become.
func writeAppointed(ctx context.Context, c *vaultpb.Ceremony, who custodian.Candidate, as, out string) error {
	cert, err := who.Certificate(c)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
	if err := terminal.Write(ctx, out, func() error { return wholefile.Create(out, text, 0o644) }); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if there, err := textfile.Read(out, len(text)); err == nil && string(there) == string(text) { // another custodian's run
		return nil
	}
	return badUsage("%s is %s now, but %s exists already and is not overwritten: run the same command with another "+
		"--out to write the certificate", who.Name, as, out)
}
