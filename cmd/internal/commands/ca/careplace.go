package ca

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/issuer"
)

// termFlags override the terms that a replacement inherits. The URIs have no flag.
var termFlags = map[issuer.Term]string{
	issuer.TermSubject: "subject", issuer.TermLife: "life", issuer.TermPathLength: "path-length", issuer.TermPermitted: "permit",
	issuer.TermExcluded: "exclude", issuer.TermUsages: "usage", issuer.TermPolicies: "policy",
}

// waiting returns the certificate of the version that publishes its CRL and does not issue yet, or nil.
func waiting(i *vaultpb.Issuer) *vaultpb.IssuerCertificate {
	for _, c := range slices.Backward(i.GetCertificates()) {
		if c.GetIssuesFrom() != nil {
			return c
		}
	}
	return nil
}

// readPresent finds the certificate under which the CA issues, if it exists and has one.
func (n *newIssuer) readPresent(ctx context.Context, c *client.Client) error {
	if n.key.GetIssues() != string(fsm.IssuesX509) {
		return nil
	}
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: n.key.GetName()})
	if err != nil && n.given("subject") { // makeKey reports what matters of it
		return nil
	}
	if k := kind.Of(err); err != nil && k != kind.NotFound && k != kind.Denied {
		return err
	}
	for _, had := range reply.GetIssuer().GetCertificates() {
		if block, _ := pem.Decode([]byte(had.GetChain())); block != nil && had.GetVersion() == reply.GetIssuer().GetVersion() {
			n.presentIsRoot = strings.Count(had.GetChain(), "-----BEGIN") == 1
			n.present, err = x509.ParseCertificate(block.Bytes)
			return err
		}
	}
	return nil
}

// inheritsSubject is false for an intermediate without a parent, which must not become a root by an omission.
func (n *newIssuer) inheritsSubject() bool {
	return n.present != nil && !n.given("subject") && (n.given("parent") || n.given("request") || n.presentIsRoot)
}

// inherit has the node take each term without a flag from the present certificate, and names the constraints that stay.
func (n *newIssuer) inherit(e *cli.Env) {
	defer n.dropEmptyTerms()
	if n.present == nil || n.request != "" {
		return
	}
	for _, term := range issuer.Terms() {
		if flag := termFlags[term]; flag == "" || !n.given(flag) {
			n.certificate.Inherit = append(n.certificate.Inherit, string(term))
		}
	}
	was := issuer.LimitsOf(n.present)
	sayKept := func(flag string, had []string) {
		if !n.given(flag) && len(had) > 0 {
			e.Say("--%s stays %s; to remove the constraint, pass --%[1]s ''", flag, strings.Join(had, " "))
		}
	}
	sayKept("permit", was.Permitted)
	sayKept("exclude", was.Excluded)
	sayKept("usage", was.Usages)
	sayKept("policy", was.Policies)
}

// dropEmptyTerms removes the empty values by which flags ask for no constraint.
func (n *newIssuer) dropEmptyTerms() {
	next := &n.certificate
	for _, list := range []*[]string{&next.Permitted, &next.Excluded, &next.Usages, &next.Policies} {
		*list = slices.DeleteFunc(*list, func(text string) bool { return text == "" })
	}
}

// checkNewRoot refuses before anything is signed or approved what the node would refuse to install: see checkImmediateSwitch in
// package issuer.
func (n *newIssuer) checkNewRoot(e *cli.Env, had *vaultpb.Issuer, primary uint32) error {
	name := n.key.GetName()
	newRoot := n.certificate.GetName() == name && had.GetVersion() != primary
	canIssue := len(had.GetTemplates()) > 0 && had.GetVersion() != 0 && had.GetStopped() == ""
	switch {
	case !newRoot || !canIssue:
	case n.publishBefore == nil:
		return cli.BadArgument(fmt.Sprintf("%s has templates, and no relying party trusts the root of version %d yet", name, primary),
			"--publish-before 90d, or any period longer than its distribution takes; --publish-before 0 switches at once")
	case n.publishBefore.AsDuration() > 0:
		e.Say("distribute the new root before version %d issues, and move intermediates only after that switch: %s",
			primary, suggest.Command("conclave ca chain %s --roots --out root.pem", name))
	}
	return nil
}

// periodOrZero is a cli.Period that tells 0 from an absent flag.
type periodOrZero struct{ cli.Period }

// Set implements pflag.Value.
func (p periodOrZero) Set(text string) error {
	d, err := cli.ParseSpan(text)
	*p.Into = durationpb.New(d)
	return err
}

func publishFlag(c *cobra.Command, into **durationpb.Duration) {
	c.Flags().Var(periodOrZero{cli.Period{Into: into}}, "publish-before",
		"publish the new key version's CRL for this long before it issues, such as 2d, or 0 for at once; a root with templates needs it")
}

// checkPublishFirst comes before anything is signed. wait is nil without --publish-before.
func checkPublishFirst(wait *durationpb.Duration) error {
	if wait.AsDuration() == 0 {
		return nil
	}
	if err := fsm.CheckPublicationPeriod(wait.AsDuration()); err != nil {
		return cli.BadArgument("--publish-before: "+err.Error(), "--publish-before 2d")
	}
	return nil
}

// sayInstalled follows a change of a CA with what its operator must know now, while they are there.
func sayInstalled(e *cli.Env, set *vaultpb.SetIssuerRequest, i *vaultpb.Issuer) {
	if i == nil || set.GetChain() == "" {
		return
	}
	switch next := waiting(i); {
	case set.GetPublishBefore().AsDuration() == 0:
	case next == nil:
		e.Say("version %d issues at once, because no other version could issue in the meantime", i.GetVersion())
	case slices.ContainsFunc(i.GetWarnings(), func(w string) bool { return strings.Contains(w, "ca-logins") }):
		e.Say("version %d issues from %s at the earliest, and version %d until then", next.GetVersion(),
			plain.Stamp(next.GetIssuesFrom().AsTime()), i.GetVersion())
	default:
		e.Say("version %d issues from %s, and version %d until then; to switch earlier: %s", next.GetVersion(),
			plain.Stamp(next.GetIssuesFrom().AsTime()), i.GetVersion(),
			suggest.Command("conclave key set-primary %s --version %d", i.GetName(), next.GetVersion()))
	}
	sayReplaced(e, i)
	WarnOf(e, i.GetWarnings())
}

// crlSource says where verifiers get all CRLs of a CA.
func crlSource(i *vaultpb.Issuer) string {
	if i.GetUrl() != "" {
		return i.GetUrl() + "/-/crls.pem"
	}
	return suggest.Command("conclave ca crl %s --chain --out crls.pem", i.GetName())
}

// sayReplaced tells the operator of a CA with several certified versions where verifiers get all of its CRLs.
func sayReplaced(e *cli.Env, i *vaultpb.Issuer) {
	if len(i.GetCertificates()) < 2 {
		return
	}
	e.Say("each key version signs its own CRL, and latest.crl and Vault's crl/pem have only the issuing version's; "+
		"verifiers that read CRLs from a file need all of them: %s", crlSource(i))
}
