package ca

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/publish"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// readText reads such a file as UTF-8, in whatever form it was saved. A certificate in DER becomes PEM, and other DER stays. It is for what goes to a node, so a private key is refused.
// Containers are opened; unlocker is nil for a command that takes no passphrase.
func readText(e *cli.Env, path, instead string, unlocker *cli.Unlocker) ([]byte, error) {
	file, err := e.ReadInput(path, cli.MaxPEM, instead)
	if err != nil {
		return nil, err
	}
	defer clear(file)
	plain, err := textfile.Unpack(file, nil)
	if errors.Is(err, textfile.ErrLocked) && unlocker != nil && cli.PrivateDER(file) { // PKCS #12 may be a trust store, without a key
		if plain, err = unlocker.Unpack(e, path, file); err != nil {
			return nil, err
		}
	} else if err != nil && cli.PrivateDER(file) {
		return nil, cli.BadArgument(path+": "+err.Error(), instead)
	} else if err != nil {
		return nil, cmp.Or(cli.NotPrivate(path, file, "a file without the key; "+instead), cli.BadArgument(path+": "+err.Error(), ""))
	}
	defer clear(plain)
	if file = plain; bytes.Contains(file, []byte("BEGIN "+textfile.SecretBlock)) {
		return nil, cli.BadArgument(path+" holds a secret key, which is not sent", instead)
	}
	if err := cli.NotPrivate(path, file, "a file without the key; "+instead); err != nil {
		return nil, err
	}
	if _, err := textfile.PEM(file); err != nil {
		return nil, cli.BadArgument(path+": "+err.Error(), "")
	}
	if all, _ := x509.ParseCertificates(file); len(all) > 0 {
		return textfile.CleanPEM(file), nil
	}
	return textfile.Unmarked(file), nil
}

// readChain is readText for a file that must hold certificates, of X.509 or OpenSSH.
func readChain(e *cli.Env, path, instead string, unlocker *cli.Unlocker) ([]byte, error) {
	text, err := readText(e, path, instead, unlocker)
	if err != nil {
		return nil, err
	}
	if text, err = textfile.OpenSSHLine(text); err != nil {
		return nil, cli.BadArgument(path+": "+err.Error(), instead)
	}
	if _, err := textfile.Certificates(text); err != nil && !cli.SshKey.Match(text) {
		return nil, cli.BadArgument(path+": "+err.Error(), instead)
	}
	return text, nil
}

// readRequest reads a request for a certificate, and returns it in PEM. Windows and Java write DER.
func readRequest(e *cli.Env, path string) (string, error) {
	text, err := readText(e, path, "give one request", nil)
	if err != nil {
		return "", err
	}
	der, err := textfile.Request(text)
	if err != nil {
		return "", cli.BadArgument(path+": "+err.Error(), "openssl req -new")
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), nil
}

func caCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "ca", Short: "Issue certificates for servers, people, machines and code",
		Long: "A certificate authority (CA) is a non-exportable key that signs only what its templates allow. Its certificates are for " +
			"other systems, such as web servers. For the certificates with which people and programs authenticate to this cluster, use " +
			"conclave client-cert.",
	}
	template := &cobra.Command{Use: "template", Short: "Define what a CA may issue"}
	template.AddCommand(templateSet(e), templateDelete(e))
	c.AddCommand(caCreate(e), caImport(e), caInstall(e), caSignAuthority(e), caPublish(e), caList(e), caShow(e), template)
	c.AddCommand(caIssue(e), caSign(e), caCertificates(e), caGet(e), caRevoke(e), caCRL(e), caChain(e), caServe(e))
	c.AddCommand(caSSH(e), caSSHTrust(e), caToken(e))
	return c
}

func issuerNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) (names []string, err error) {
	page, err := c.ListIssuers(ctx, &vaultpb.ListIssuersRequest{PageSize: cli.MaxPage})
	for _, i := range page.GetItems() {
		names = append(names, cli.Described(i.GetName(), i.GetIssues()))
	}
	return names, err
}

func templateNames(ctx context.Context, c *client.Client, _ *cobra.Command, args []string, _ string) (names []string, err error) {
	if len(args) == 0 {
		return nil, nil
	}
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: args[0]})
	for _, t := range reply.GetIssuer().GetTemplates() {
		names = append(names, cli.Described(t.GetName(), strings.Join(t.GetNames(), " ")))
	}
	return names, err
}

// ofIssuer is a command whose first argument is an authority. Its use has a word in capitals for each argument.
func ofIssuer(e *cli.Env, use, short string, run func(cmd *cobra.Command, c *client.Client, args []string) error) *cobra.Command {
	words := len(strings.Fields(use)) - 1
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.RangeArgs(words-strings.Count(use, "["), words), RunE: e.WithClient(run),
		ValidArgsFunction: e.Completing(func(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error) {
			if len(args) == 1 && strings.HasSuffix(use, "TEMPLATE") {
				return templateNames(ctx, c, cmd, args, typed)
			}
			return cli.FirstArgument(issuerNames)(ctx, c, cmd, args, typed)
		}),
	}
}

// authorityFlags say what the certificate of an authority has. It returns what reads the subject.
func authorityFlags(c *cobra.Command, r *vaultpb.IssueAuthorityRequest) (subject func() error) {
	var parts []string
	listflag.LinesVar(c.Flags(), &parts, "subject",
		"one `part` of the subject name, such as 'CN=Example Root'; repeat it for each O, OU, C, DC or other attribute")
	c.Flags().Var(cli.Period{Into: &r.Life}, "life",
		"validity period of the CA certificate (default: that of the one it replaces; 10y for a new root, otherwise 3y)")
	c.Flags().Uint32Var(&r.PathLength, "path-length", 0,
		"maximum number of CA levels below this one (default: that of the one it replaces; 1 for a new root, otherwise 0)")
	listflag.LinesVar(c.Flags(), &r.Permitted, "permit",
		"restrict the CA to these `names`: dns:example.com, ip:10.0.0.0/8, email:example.com, uri:example.com; repeatable")
	listflag.LinesVar(c.Flags(), &r.Excluded, "exclude", "`names` that the CA may never certify; repeatable")
	listflag.Var(c.Flags(), &r.Usages, "usage",
		"usages allowed for certificates under this CA: server, client, code, email (default: any)")
	listflag.LinesVar(c.Flags(), &r.Policies, "policy", "`OID` of a certificate policy; repeatable")
	cli.Complete(c, "usage", x509Usages...)
	return func() (err error) {
		if at := slices.IndexFunc(parts, severalParts.MatchString); at >= 0 {
			return cli.BadArgument(fmt.Sprintf("--subject %q has several parts; use a separate flag for each", parts[at]),
				"--subject 'CN=Example Root' --subject O=Example")
		}
		r.Subject, err = splitRepeatable("subject", parts)
		return err
	}
}

// splitRepeatable is cli.SplitPairs for flags in which a name may repeat, as O does in a subject. The cluster refuses other repeats.
func splitRepeatable(flag string, args []string) (all []*vaultpb.Label, err error) {
	for _, arg := range args {
		one, err := cli.SplitPairs(flag, []string{arg})
		if err != nil {
			return nil, err
		}
		all = append(all, one...)
	}
	return all, nil
}

// severalParts is a name as openssl and Java take it.
var severalParts = lazyregexp.New(`[,/] *(CN|O|OU|C|ST|L|DC|UID|emailAddress) *=`)

var x509Usages = []string{"server", "client", "code", "email"}

// newIssuer is what ca create is asked.
type newIssuer struct {
	key             vaultpb.CreateKeyRequest
	certificate     vaultpb.IssueAuthorityRequest
	request, origin string
	again, existing bool
	autoRenew       bool
	created         bool              // by this run
	present         *x509.Certificate // that the next one starts from; nil: the CA has none
	presentIsRoot   bool
	orderLife       *durationpb.Duration // of the standing order; nil: that of the certificate
	publishBefore   *durationpb.Duration
	given           func(flag string) bool
}

func caCreate(e *cli.Env) *cobra.Command {
	var n newIssuer
	var subject func() error
	c := ofIssuer(e, "create NAME", "Create a CA's key and certificate", func(cmd *cobra.Command, c *client.Client, args []string) error {
		n.key.Name, n.certificate.Key, n.given = args[0], args[0], cmd.Flags().Changed
		if n.orderLife = n.certificate.GetLife(); n.onlyOrders() {
			return n.order(cmd.Context(), e, c, e.Flags.RequestID)
		}
		if err := cmp.Or(subject(), n.readPresent(cmd.Context(), c), n.check(cmd)); err != nil {
			return err
		}
		err := n.make(cmd.Context(), e, c)
		if err != nil && n.created {
			sayUnfinished(e, args[0])
		}
		return err
	})
	c.Long = "Create a CA's key and certificate. Without --parent or --request, the CA is a root. Everything is checked before " +
		"the key is created. If the command stops later, for example because it needs approval, run it again to continue.\n\n" +
		"To replace a CA's certificate, rotate its key (conclave key rotate NAME) and run this command again. The new certificate starts " +
		"from the present one, and flags override that. Without --subject, its name gets a suffix of its own, because verifiers tell CRLs " +
		"apart by name. Certificates issued by the old version stay valid, and can still be revoked.\n\n" +
		"With --auto-renew, the cluster renews an intermediate CA in your name, for as long as you have the rights to do so. " +
		"For an existing CA, pass only --auto-renew, and --life if it should change. To end the order, pass --auto-renew=false."
	c.Example = "  conclave ca create pki/root --subject 'CN=Example Root'\n  conclave ca create pki/servers --parent pki/root --subject 'CN=Example Servers' --permit dns:example.com --publish http://pki.example.com"
	subject = authorityFlags(c, &n.certificate)
	c.Flags().StringVar(&n.key.Issues, "issues", "x509", "what the CA issues: x509, ssh or jwt")
	c.Flags().StringVar(&n.key.Algorithm, "algorithm", "ecdsa-p256", "algorithm of the CA's key")
	c.Flags().StringVar(&n.key.Class, "class", "", "class of the CA's key (default: standard)")
	c.Flags().StringVar(&n.certificate.Name, "parent", "", "the `authority` in this cluster that signs the new CA's certificate")
	c.Flags().StringVar(&n.request, "request", "",
		"write a certificate signing request for an external CA to this `file`; finish with conclave ca install")
	c.Flags().StringVar(&n.origin, "publish", "", "`address` at which verifiers reach conclave ca serve, or the nodes: http://pki.example.com")
	c.Flags().BoolVar(&n.again, "again", false, "issue a new certificate, with the same subject, for a key version that already has one")
	c.Flags().BoolVar(&n.existing, "existing", false,
		"use the existing key of this name, even if it was imported, or neither you nor an administrator created it")
	c.Flags().BoolVar(&n.autoRenew, "auto-renew", false,
		"replace the key and certificate of this intermediate CA before they expire, with the same constraints")
	publishFlag(c, &n.publishBefore)
	c.MarkFlagsMutuallyExclusive("publish-before", "again")
	c.MarkFlagsMutuallyExclusive("parent", "request")
	cli.Complete(c, "issues", "x509", "ssh", "jwt")
	cli.Complete(c, "algorithm", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "rsa-3072", "rsa-4096", "ed25519")
	e.CompleteFlag(c, "parent", issuerNames)
	return c
}

// check comes before the key is made, because a name is given once.
func (n *newIssuer) check(cmd *cobra.Command) error {
	given := func(flags ...string) string {
		if at := slices.IndexFunc(flags, cmd.Flags().Changed); at >= 0 {
			return "--" + flags[at]
		}
		return ""
	}
	terms := []string{"life", "path-length", "permit", "exclude", "usage", "policy"}
	switch ofX509 := given(append(terms, "subject", "parent", "request", "again", "auto-renew", "publish-before")...); {
	case n.key.GetIssues() != string(fsm.IssuesX509) && ofX509 != "":
		return cli.BadArgument(ofX509+" is for X.509 only", "")
	case n.key.GetIssues() != string(fsm.IssuesX509):
	case n.present != nil && !n.given("subject") && !n.inheritsSubject():
		return cli.BadArgument(n.key.GetName()+" is an intermediate CA, so its next certificate needs a parent",
			"--parent PARENT, for which you need issue-ca; or --request FILE for an external CA")
	case n.request != "" && n.publishBefore != nil:
		return cli.BadArgument("--publish-before is not part of a request", "give it to conclave ca install")
	case !n.inheritsSubject() && !slices.ContainsFunc(n.certificate.GetSubject(), func(l *vaultpb.Label) bool { return l.GetName() == "CN" }):
		return cli.BadArgument("a CA needs a common name", "--subject 'CN=Example Root'")
	case n.request != "" && given(terms...) != "":
		return cli.BadArgument(given(terms...)+" is not part of a request: the signing CA decides it", "")
	case n.autoRenew && n.certificate.GetName() == "":
		return cli.BadArgument("--auto-renew needs --parent: the cluster cannot renew a root, or sign for an external CA",
			"for an existing CA, pass only --auto-renew")
	case n.certificate.GetName() == n.key.GetName():
		return cli.BadArgument("a CA cannot be its own parent", "omit --parent to create a root")
	case n.certificate.GetName() == "":
		if n.certificate.Name = n.key.GetName(); given("path-length") == "" {
			n.certificate.PathLength = 1
		}
	}
	return nil
}

func (n *newIssuer) make(ctx context.Context, e *cli.Env, c *client.Client) error {
	name := n.key.GetName()
	if n.request != "" {
		if err := canWrite(n.request); err != nil {
			return err
		}
	}
	if err := checkPublishFirst(n.publishBefore); err != nil {
		return err
	}
	n.certificate.RequestId = e.Flags.RequestID
	if parent := n.certificate.GetName(); parent != "" && parent != name {
		if _, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: parent}); err != nil {
			return err
		}
	}
	had, primary, err := n.makeKey(ctx, e, c)
	if err != nil {
		return err
	}
	e.WarnOfBoundary(ctx, c, n.key.GetClass())
	if next := waiting(had); next != nil && had.GetVersion() == primary && !n.again {
		return kind.New(kind.AlreadyExists, fmt.Sprintf("version %d of %s already has a certificate, and issues from %s", next.GetVersion(),
			name, plain.Stamp(next.GetIssuesFrom().AsTime())), map[string]string{kind.MetaTry: suggest.Command("conclave ca show %s", name)})
	}
	if had.GetVersion() == primary && !n.again && n.given("auto-renew") {
		return kind.New(kind.AlreadyExists, name+" already has a certificate",
			map[string]string{kind.MetaTry: "pass only --auto-renew, to keep its subject and constraints; or add --again"})
	}
	if had.GetVersion() == primary && !n.again {
		return kind.New(kind.AlreadyExists, name+" already has a certificate",
			map[string]string{kind.MetaTry: suggest.Command("conclave key rotate %s", name) +
				", for a new key; or --again, for the same one"})
	}
	n.inheritOrder(e, had.GetAutoRenew())
	n.inherit(e)
	set := &vaultpb.SetIssuerRequest{Name: name, PublishBefore: n.publishBefore}
	if n.origin != "" {
		set.Url = new(issuerURL(n.origin, name))
	}
	if had.GetUrl() != "" && set.Url != nil && had.GetUrl() != set.GetUrl() {
		return cli.BadArgument(name+" is published at "+had.GetUrl(), "conclave ca publish, to move it")
	}
	switch {
	case n.key.GetIssues() != string(fsm.IssuesX509):
	case n.request != "":
		reply, err := c.RequestCertificate(ctx, &vaultpb.RequestCertificateRequest{
			Name: name, Subject: n.certificate.GetSubject(), InheritSubject: n.inheritsSubject(),
		})
		if err == nil {
			err = writePublic(e, n.request, []byte(reply.GetCsr()))
		}
		if err != nil {
			return err
		}
		WarnOf(e, []string{reply.GetWarning()})
		install := suggest.Command("conclave ca install %s --chain FILE", name)
		if n.present != nil {
			install += " (add --publish-before 2d, so that relying parties get its CRL first)"
		}
		e.Say("have %s signed, then: %s", n.request, install)
	default:
		if err := n.checkNewRoot(e, had, primary); err != nil {
			return err
		}
		signed, err := c.IssueAuthority(ctx, &n.certificate)
		if err != nil {
			return err
		}
		warnOfIssue(e, signed)
		set.Chain = signed.GetCertificate() + signed.GetChain()
		if n.autoRenew {
			return n.installAndOrder(ctx, e, c, set)
		}
	}
	reply, err := c.SetIssuer(ctx, set)
	defer sayInstalled(e, set, reply.GetIssuer())
	return e.Show(reply, err)
}

// makeKey makes the key unless an earlier run has. It returns what the authority has so far, and its key's primary version.
func (n *newIssuer) makeKey(ctx context.Context, e *cli.Env, c *client.Client) (_ *vaultpb.Issuer, primary uint32, err error) {
	had, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: n.key.GetName()})
	if k := kind.Of(err); k == kind.NotFound || k == kind.Denied {
		if err := n.checkPlan(ctx, c); err != nil {
			return nil, 0, err
		}
		made, err := c.CreateKey(ctx, &n.key)
		n.created = err == nil
		e.Warn(made.GetWarnings())
		return nil, 1, err
	} else if err != nil {
		return nil, 0, err
	}
	k := had.GetKey()
	if k.GetIssues() != n.key.GetIssues() || n.key.GetClass() != "" && k.GetClass() != n.key.GetClass() || n.given("algorithm") && k.GetAlgorithm() != n.key.GetAlgorithm() {
		return nil, 0, kind.New(kind.AlreadyExists,
			fmt.Sprintf("key %s already exists (%s, class %s, issues %s)", k.GetName(), k.GetAlgorithm(), k.GetClass(),
				cmp.Or(k.GetIssues(), "nothing")), map[string]string{kind.MetaTry: "another name"})
	}
	if who, err := lookup.StrangerBehind(ctx, c, k); err != nil {
		return nil, 0, err
	} else if who != "" && !n.existing {
		return nil, 0, kind.New(kind.AlreadyExists,
			fmt.Sprintf("key %s already exists, created by %s in class %s; it would keep its grants, templates and certificates", k.GetName(), who,
				k.GetClass()),
			map[string]string{kind.MetaTry: "another name; or --existing, " +
				"if you see nothing unexpected in conclave ca show and conclave log list"})
	}
	imported := slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == k.GetPrimaryVersion() && v.GetOrigin() == "imported"
	})
	if imported && !n.existing {
		return nil, 0, kind.New(kind.AlreadyExists, "key "+k.GetName()+" already exists and was imported, so someone may have a copy of it",
			map[string]string{kind.MetaTry: suggest.Command("conclave key rotate %s", k.GetName()) +
				", for a key that never leaves the cluster; or --existing"})
	}
	if warning := advice.DestroyedByClass(k); warning != "" {
		e.Say("warning: %s", warning)
	}
	for _, undecided := range advice.UndecidedVersions(k) {
		e.Say("%s", undecided)
	}
	i, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: k.GetName()})
	return i.GetIssuer(), k.GetPrimaryVersion(), err
}

// checkPlan has the cluster refuse now what it would refuse once the key exists.
func (n *newIssuer) checkPlan(ctx context.Context, c *client.Client) error {
	plan := &vaultpb.CheckIssuerRequest{Name: n.key.GetName(), Issues: n.key.GetIssues(), Class: n.key.GetClass()}
	if n.origin != "" {
		plan.Url = issuerURL(n.origin, n.key.GetName())
	}
	if n.key.GetIssues() == string(fsm.IssuesX509) {
		plan.Certificate = &n.certificate
		plan.AutoRenew = n.autoRenew
		n.dropEmptyTerms()
		if n.request != "" {
			plan.Certificate = &vaultpb.IssueAuthorityRequest{Subject: n.certificate.GetSubject()}
		}
	}
	_, err := c.CheckIssuer(ctx, plan)
	return err
}

// sayUnfinished follows a failure that no check can foresee, or a wait for approval.
func sayUnfinished(e *cli.Env, name string) {
	e.Say("key %s exists, but the CA is not finished; run the same command again to continue with that key", name)
}

// issuerURL is where the documents of an issuer are, at a server that has the door for verifiers.
func issuerURL(origin, name string) string {
	return strings.TrimSuffix(origin, "/") + publish.Prefix + name
}

func caInstall(e *cli.Env) *cobra.Command {
	var file string
	var crls crlFlags
	var unlocker cli.Unlocker
	set := &vaultpb.SetIssuerRequest{}
	c := ofIssuer(e, "install NAME", "Install a CA certificate that an external CA has signed", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		chain, err := readChain(e, file, "give certificates only", &unlocker)
		if err != nil {
			return err
		}
		if len(chain) == 0 {
			return cli.BadArgument(file+" is empty", "")
		}
		if err := checkPublishFirst(set.GetPublishBefore()); err != nil {
			return err
		}
		earlier, err := readEarlierCRL(cmd.Context(), e, c, args[0], chain, crls)
		if err != nil {
			return err
		}
		set.RequestId, set.Name, set.Chain = e.Flags.RequestID, args[0], string(chain)
		reply, err := c.SetIssuer(cmd.Context(), set)
		if err == nil {
			if err = earlier.revokeAgain(cmd.Context(), e, c, args[0]); err != nil {
				e.Say("the certificate is installed, but the CRL lacks earlier revocations; run the same command again")
				return err
			}
		}
		defer sayInstalled(e, set, reply.GetIssuer())
		return e.Show(reply, err)
	})
	c.Flags().StringVar(&file, "chain", "",
		"`file` with the chain up to the root: PEM with the CA's certificate first, PKCS #7, or a PKCS #12 trust store")
	crls.define(c,
		"`file` with the CA's latest CRL, or none; the first certificate of an imported key needs it; repeat it for each partition")
	unlocker.Flag(c)
	publishFlag(c, &set.PublishBefore)
	cli.Required(c, "chain")
	return c
}

func caSignAuthority(e *cli.Env) *cobra.Command {
	req := &vaultpb.IssueAuthorityRequest{}
	var csr, out string
	var subject func() error
	c := ofIssuer(e, "sign-authority NAME", "Sign the certificate of an external subordinate CA", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		text, err := readRequest(e, csr)
		if err = cmp.Or(err, subject(), canWrite(out)); err != nil {
			return err
		}
		req.RequestId, req.Name, req.Csr = e.Flags.RequestID, args[0], text
		reply, err := c.IssueAuthority(cmd.Context(), req)
		if err != nil {
			return err
		}
		return handOut(e, reply, out, reply.GetCertificate()+reply.GetChain())
	})
	subject = authorityFlags(c, req)
	c.Flags().StringVar(&req.KeyIdentifier, "key-identifier", "",
		"subject key identifier in `hex` (default: that of this CA's unexpired certificate for the same key, otherwise the request's)")
	c.Flags().StringVar(&csr, "csr", "", "PEM `file` with the certificate signing request; - is stdin")
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file` for the certificate and its chain")
	cli.Required(c, "csr")
	return c
}

func caPublish(e *cli.Env) *cobra.Command {
	var stop bool
	c := ofIssuer(e, "publish NAME [ADDRESS]", "Set the address at which verifiers fetch a CA's revocations", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if stop == (len(args) == 2) {
			return cli.BadArgument("give an address, or --stop", suggest.Command("conclave ca publish %s http://pki.example.com", args[0]))
		}
		req := &vaultpb.SetIssuerRequest{RequestId: e.Flags.RequestID, Name: args[0], Url: new("")}
		if !stop {
			req.Url = new(issuerURL(args[1], args[0]))
		}
		return e.Show(c.SetIssuer(cmd.Context(), req))
	})
	c.Long = "Once a CA is published, anyone can fetch its CA certificates and revocations without a credential. New certificates " +
		"include the address. Certificates that were already issued keep the address that they have."
	c.Flags().BoolVar(&stop, "stop", false, "stop serving unauthenticated clients")
	return c
}

func caList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	c := &cobra.Command{
		Use: "list", Short: "List the CAs", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			var warnings []string
			err := cli.PrintList(cmd, e, &pages, func(ctx context.Context, q *vaultpb.ListIssuersRequest, opts ...grpc.CallOption) (*vaultpb.ListIssuersReply, error) {
				page, err := c.ListIssuers(ctx, q, opts...)
				for _, one := range page.GetItems() {
					warnings = append(warnings, one.GetWarnings()...)
				}
				return page, err
			}, &vaultpb.ListIssuersRequest{}, cli.IssuerTable)
			WarnOf(e, warnings)
			return err
		}),
	}
	pages.Flags(c)
	return c
}

func caShow(e *cli.Env) *cobra.Command {
	show := ofIssuer(e, "show NAME", "Show a CA with its certificates and templates", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		reply, err := c.GetIssuer(cmd.Context(), &vaultpb.GetIssuerRequest{Name: args[0]})
		defer WarnOf(e, advice.IssuerWarnings(reply.GetIssuer()))
		defer sayReplaced(e, reply.GetIssuer())
		return e.Show(reply, err)
	})
	show.Long = show.Short + ". To fetch a certificate that the CA has issued, use conclave ca get. " +
		"For the versions and the state of the CA's key, use conclave key show."
	return show
}

// WarnOf says what the cluster has against authorities, each thing once.
func WarnOf(e *cli.Env, warnings []string) {
	for _, warning := range slices.Compact(slices.Sorted(slices.Values(warnings))) {
		if warning != "" {
			e.Say("warning: %s", warning)
		}
	}
}

func templateSet(e *cli.Env) *cobra.Command {
	t := &vaultpb.Template{}
	var fixed []string
	c := ofIssuer(e, "set NAME TEMPLATE", "Create a template, or replace it entirely", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) (err error) {
		if t.Fixed, err = splitRepeatable("set", fixed); err != nil {
			return err
		}
		t.Name = args[1]
		return e.Show(c.SetTemplate(cmd.Context(), &vaultpb.SetTemplateRequest{RequestId: e.Flags.RequestID, Name: args[0], Template: t}))
	})
	c.Long = "Create a template, or replace it entirely. In a pattern, * matches one part of a name, ** matches one or more parts, and " +
		"{user} matches the requesting user's name. To let someone use the template, add a grant:\n\n" +
		"  conclave grant WHO issue NAME --context template=TEMPLATE"
	c.Example = "  conclave ca template set pki/servers web --allow 'dns:*.example.com' --usage server --life 30d --max-life 90d"
	listflag.LinesVar(c.Flags(), &t.Names, "allow",
		"`pattern` of allowed names, repeatable: dns:*.example.com, ip:10.0.0.0/8, email:{user}@example.com, uri:spiffe://example.com/**, "+
			"upn:*@example.com, cn:Example *, subject:OU=*; for SSH, use user: or host: and ip:; for tokens, use sub: and aud:")
	listflag.Var(c.Flags(), &t.Usages, "usage",
		"certificate usages: server, client, code, email; for SSH, extensions such as permit-pty")
	listflag.LinesVar(c.Flags(), &fixed, "set",
		"`name=value` to include in everything issued: a subject attribute such as O, an SSH option or a JWT claim; repeatable")
	listflag.LinesVar(c.Flags(), &t.Policies, "policy", "`OID` of a certificate policy; repeatable")
	c.Flags().BoolVar(&t.Wildcards, "wildcards", false,
		"allow wildcard certificates, such as *.example.com, if a pattern allows every name that they cover")
	c.Flags().StringVar(&t.KeyType, "key-type", "",
		"`algorithm` of the keys that Vault's issue endpoint generates, such as rsa-2048 (default: as the request says)")
	c.Flags().Var(cli.Period{Into: &t.Life}, "life",
		"validity period if the request sets none (default: 30d, SSH 8h, tokens 15m; or --max-life if that is shorter)")
	c.Flags().Var(cli.Period{Into: &t.MaxLife}, "max-life", "longest validity period that can be requested (default: --life)")
	cli.Complete(c, "usage", slices.Concat(x509Usages, sshUsages)...)
	cli.Required(c, "allow")
	return c
}

func templateDelete(e *cli.Env) *cobra.Command {
	return ofIssuer(e, "delete NAME TEMPLATE", "Delete a template; anything issued with it stays valid", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		return e.Show(c.DeleteTemplate(cmd.Context(), &vaultpb.DeleteTemplateRequest{RequestId: e.Flags.RequestID, Name: args[0], Template: args[1]}))
	})
}
