package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func PkiTrust(e *cli.Env) *cobra.Command {
	a, req := &vaultpb.ForeignAuthority{}, &vaultpb.TrustAuthorityRequest{}
	var ca, try string
	c := &cobra.Command{
		Use:   "trust NAME --ca FILE --match TEMPLATE --identity TEMPLATE",
		Short: "Accept client certificates from an external CA", Args: cobra.ExactArgs(1),
		Long: `Accept client certificates from an external CA, such as your company's. Its clients need no certificate from this cluster. A
rule maps each certificate to an identity: every {word} in --match captures one part of the name in the certificate, and --identity
and --group are built from those parts.

In a key's "users" label, refer to these clients as NAME/IDENTITY or @NAME/GROUP. An existing external CA called NAME is replaced.

  conclave client-cert trust prod --ca prod-ca.crt --match 'spiffe://prod.example/ns/{ns}/sa/{name}' ` +
			`--identity '{ns}.{name}' --group '{ns}' --try web.crt

The match can also be dns:{name}.svc.example, email:{name}@example.com or cn:{name}.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			authority, err := readCertificates(ca)
			if err != nil {
				return err
			}
			a.Name = args[0]
			for _, c := range authority {
				a.Certificates = append(a.Certificates, c.Raw)
			}
			if try != "" {
				return tryRule(e, a, try)
			}
			return e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
				there, err := c.ListTrusted(cmd.Context(), &vaultpb.ListTrustedRequest{})
				if err != nil {
					return err
				}
				if shut := overlapping(there.GetItems(), a); shut != "" {
					if err := e.Decide(cmd.Context(), shut); err != nil {
						return err
					}
				}
				freed := renamed(there.GetItems(), a)
				if freed != "" {
					if err := e.Confirm(cmd.Context(), freed); err != nil {
						return err
					}
				}
				req.Authority, req.RequestId = a, e.Flags.RequestID
				if err := e.Show(c.TrustAuthority(cmd.Context(), req)); err != nil {
					return err
				}
				if freed != "" {
					e.Say("warning: %s", freed)
				}
				if err := foreign.CanAdmit(ruleOf(a)); err != nil {
					e.Say("warning: this rule admits no client: %v", err)
				}
				warnOfThieves(cmd.Context(), e, c, a.GetName())
				return nil
			})(cmd, args)
		},
	}
	c.Flags().StringVar(&ca, "ca", "", "PEM `file` with the CA certificate, or with several during a CA rotation")
	c.Flags().StringVar(&a.Match, "match", "", "`template` that the name in a client's certificate must match")
	c.Flags().StringVar(&a.Identity, "identity", "", "`template` for the client's identity in this cluster")
	listflag.LinesVar(c.Flags(), &a.Groups, "group", "`template` of a group that the client is in; may be repeated")
	c.Flags().Var(cli.Period{Into: &a.MaxLife}, "max-life",
		"maximum lifetime of a client certificate (25h if omitted, at most 31d); the cluster does not learn of the CA's revocations")
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	c.Flags().StringVar(&try, "try", "", "show how the rule maps the certificate in this `file`, without saving the rule")
	returningFlag(c, req)
	cli.Required(c, "ca", "match", "identity")
	e.AsksFirst(c)
	return c
}

// overlapping says whom a new rule shuts out: whoever fits another authority's rule, too, would be two identities, and no node answers him.
func overlapping(there []*vaultpb.ForeignAuthority, next *vaultpb.ForeignAuthority) string {
	was := slices.IndexFunc(there, func(a *vaultpb.ForeignAuthority) bool { return a.GetName() == next.GetName() })
	var rules []string
	for _, a := range there {
		if a.GetName() != next.GetName() && a.GetProvider() == nil && foreign.Overlap(ruleOf(a), ruleOf(next)) && (was < 0 || !foreign.Overlap(ruleOf(a), ruleOf(there[was]))) {
			rules = append(rules, fmt.Sprintf("%s (%s)", a.GetName(), a.GetMatch()))
		}
	}
	if len(rules) == 0 {
		return ""
	}
	back := suggest.Command("conclave client-cert distrust %s", next.GetName())
	if was >= 0 {
		back = "this command with the previous rule, --match '" + there[was].GetMatch() + "'"
	}
	return fmt.Sprintf("The same external CA is trusted already, as %s. Every node will immediately refuse any client whose "+
		"certificate matches both that rule and the new one, because it would have two identities. To undo this, run %s.",
		strings.Join(rules, ", "), back)
}

// renamed says whom a new rule may let in again: clients are denied by the names that the rule before gave them.
func renamed(there []*vaultpb.ForeignAuthority, next *vaultpb.ForeignAuthority) string {
	var denied []string
	for _, a := range there {
		if a.GetName() != next.GetName() || a.GetIdentity() == next.GetIdentity() && a.GetMatch() == next.GetMatch() {
			continue
		}
		for _, d := range a.GetDenied() {
			if d.GetIdentity() != "" {
				denied = append(denied, d.GetIdentity())
			}
		}
	}
	if len(denied) == 0 {
		return ""
	}
	return fmt.Sprintf("These clients are denied under the names that the previous rule gives them: %s. If the new rule "+
		"gives them other names, deny those too: %s", strings.Join(denied, ", "),
		suggest.Command("conclave client-cert deny %s --identity NAME", next.GetName()))
}

func readCertificates(path string) (pki.Trusted, error) {
	text, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	all, err := pki.ParseTrusted(text)
	if err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("%s: %s", path, strings.TrimPrefix(err.Error(), "pki: ")), "a file with PEM certificates")
	}
	return all, nil
}

func ruleOf(a *vaultpb.ForeignAuthority) fsm.ForeignAuthority {
	return fsm.ForeignAuthority{
		Name: a.GetName(), Certificates: a.GetCertificates(), Match: a.GetMatch(), Identity: a.GetIdentity(), Groups: a.GetGroups(), MaxLife: cmp.Or(a.GetMaxLife().AsDuration(), foreign.DefaultLife),
	}
}

// tryRule asks nobody: the rule and the certificates are all it takes.
func tryRule(e *cli.Env, a *vaultpb.ForeignAuthority, path string) error {
	chain, err := readCertificates(path)
	if err != nil {
		return err
	}
	who, paths, err := foreign.Vouch(ruleOf(a), []*x509.Certificate(chain), time.Now())
	if err != nil {
		return cli.BadArgument(fmt.Sprintf("this rule maps %s to no identity: %v", path, err), "")
	}
	users := []string{a.GetName() + "/" + who.Identity}
	for _, g := range who.Groups {
		users = append(users, "@"+a.GetName()+"/"+g)
	}
	return e.Print(cli.Object{{Name: "identity", Value: users[0]}, {Name: "users", Value: strings.Join(users, ",")}, {Name: "serial", Value: pki.Serial(chain[0])}, {Name: "until", Value: paths[0].Until.UTC()}})
}

func PkiDistrust(e *cli.Env) *cobra.Command {
	req := &vaultpb.DistrustAuthorityRequest{}
	c := &cobra.Command{
		Use: "distrust NAME", Short: "Stop accepting client certificates from an external CA", Args: cobra.ExactArgs(1),
		Long: `Stop accepting client certificates from an external CA. When the command returns, every node refuses its clients. Grants and
labels may still refer to them, so reusing the name requires --returning.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := e.Confirm(cmd.Context(), "Every client of the external CA "+args[0]+" will lose access immediately."); err != nil {
				return err
			}
			req.Name, req.RequestId = args[0], e.Flags.RequestID
			reply, err := c.DistrustAuthority(cmd.Context(), req)
			if err = e.Show(reply, err); err == nil && cmd.Parent().Name() == "provider" { // the clients of an external CA are not recorded
				impact.Reach{Env: e, Client: c}.Ended(cmd.Context(), reply.GetIndex())
			}
			return err
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.AsksFirst(c)
	return c
}

func PkiDeny(e *cli.Env) *cobra.Command {
	req := &vaultpb.DenyForeignRequest{}
	c := &cobra.Command{
		Use:   "deny NAME --serial HEX|--identity IDENTITY",
		Short: "Refuse one certificate or one client of an external CA", Args: cobra.ExactArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Name, req.RequestId = args[0], e.Flags.RequestID
			err := e.Show(c.DenyForeign(cmd.Context(), req))
			if err == nil && !req.GetUndo() {
				impact.Reach{Env: e, Client: c}.Denial(cmd.Context(), req)
			}
			return err
		}),
	}
	c.Flags().StringVar(&req.Serial, "serial", "",
		"serial number of a client certificate (not of an intermediate CA), in `hex`; prefix it with 0x if it has only digits; the "+
			"client's next certificate is accepted")
	c.Flags().StringVar(&req.Identity, "identity", "",
		"the client's identity, without the CA's name; covers all its current and future certificates")
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	c.Flags().BoolVar(&req.Undo, "undo", false, "accept it again")
	c.MarkFlagsOneRequired("serial", "identity")
	c.MarkFlagsMutuallyExclusive("serial", "identity")
	return c
}

// trustedTable shows which CAs are trusted: a second one among them gives its owner all of the rule's names.
var trustedTable = cli.Layout{
	Brief: append(cli.ColumnsOf("name", "match", "identity"), cli.Column{Title: "CA SHA256", Value: shortSums}, deniedColumn),
	Wide:  append(cli.ColumnsOf("name", "match", "identity", "groups", "max_life", "since"), cli.Column{Title: "SET BY", Value: cli.Who("set_by")}, cli.Column{Title: "CA SHA256", Value: sums}, cli.At("denied")),
}

// deniedColumn has the identities and the serial numbers that are denied; -o wide has why and when.
var deniedColumn = cli.Column{Title: "DENIED", Value: func(o cli.Object) any {
	denied, _ := cli.RowsOf(o.Get("denied"))
	return cli.Joined(len(denied), func(i int) string {
		if serial, _ := denied[i].Get("serial").(string); serial != "" {
			return "0x" + serial
		}
		return cli.TextOf(denied[i].Get("identity"))
	})
}}

// sums are the SHA-256 of an authority's certificates, as openssl x509 -fingerprint -sha256 has them but for the colons.
func sums(o cli.Object) any {
	list, _ := o.Get("certificates").([]any)
	all := make([]any, len(list))
	for i, der := range list {
		text, _ := der.(string)
		b, _ := base64.StdEncoding.DecodeString(text) // as the object has bytes
		all[i] = fmt.Sprintf("%x", sha256.Sum256(b))
	}
	return all
}

func shortSums(o cli.Object) any {
	all, _ := sums(o).([]any)
	for i, sum := range all {
		all[i] = sum.(string)[:8]
	}
	return all
}

// warnOfThieves follows a new rule of trust: it may stand above an authority that was stolen.
func warnOfThieves(ctx context.Context, e *cli.Env, c *client.Client, rule string) {
	reply, err := c.ListTrusted(ctx, &vaultpb.ListTrustedRequest{})
	if err != nil { // the rule is made all the same
		e.Say("warning: could not check whether %s trusts a compromised CA: %v", rule, err)
	}
	for _, a := range reply.GetItems() {
		if a.GetName() == rule && a.GetWarning() != "" {
			e.Say("warning: %s", a.GetWarning())
		}
	}
}

// WarnOfRules says what is against rules of trust. The remedy is the command that sets one again.
func WarnOfRules(e *cli.Env, rules []*vaultpb.ForeignAuthority, remedy string) {
	for _, a := range rules {
		if a.GetOutdated() {
			e.Say("warning: %s accepts no clients: it was changed after the backup from which the cluster was restored. Set it again: %s",
				a.GetName(), remedy)
		}
		if a.GetWarning() != "" {
			e.Say("warning: %s", a.GetWarning())
		}
	}
}

func PkiTrusted(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "trusted", Short: "List the trusted external CAs and their denied clients and certificates", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListTrusted(cmd.Context(), &vaultpb.ListTrustedRequest{})
			if err != nil {
				return err
			}
			reply.Items = slices.DeleteFunc(reply.Items, func(a *vaultpb.ForeignAuthority) bool { return a.GetProvider() != nil }) // conclave provider list
			WarnOfRules(e, reply.GetItems(), "conclave client-cert trust")
			return e.ShowItems(cli.Message(reply.ProtoReflect()), trustedTable)
		}),
	}
}
