package credentials

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func pkiCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "client-cert", Short: "Manage the certificates with which clients authenticate to this cluster",
		Long: `Manage the certificates with which people and programs authenticate to this cluster, the cluster's own CA, and the external
CAs whose clients it accepts. See conclave help certificates.

To issue certificates for other systems, such as web servers, use conclave ca.`,
	}
	c.AddCommand(pkiIssue(e), pkiRenew(e), pkiRequest(e), pkiList(e), pkiRevoke(e), pkiAuthority(e), pkiReplaceAuthority(e), access.PkiTrust(e), access.PkiTrusted(e), access.PkiDeny(e), access.PkiDistrust(e))
	return c
}

// roles that a certificate can be issued for.
var roles = []string{"administrator", "auditor", "user"}

var certificateTable = cli.Layout{
	Brief: []cli.Column{cli.At("name"), cli.At("role"), {Title: "ENDS", Value: cli.EndOf("not_after")}, cli.At("serial")},
	Wide:  slices.Concat(cli.ColumnsOf("serial", "role", "name", "not_before", "not_after", "revoked", "reason"), []cli.Column{{Title: "ISSUED BY", Value: cli.Who("issued_by")}}, cli.ColumnsOf("issued_with", "key_sha256")),
}

func pkiRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokeCertificateRequest{}
	var serial string
	c := &cobra.Command{
		Use: "revoke", Short: "Revoke one certificate, or all certificates and tokens of an identity", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if cmd.Flags().Changed("serial") {
				serial = pki.SerialOf(serial) // as lists have it
				req.Serial = &serial          // also an empty one, which is no number: a variable of a script that is not set
			}
			typed := req.GetName()
			req.Name = fsm.HolderName(cli.ClusterIn(typed), fsm.Role(req.GetRole()), typed)
			if err := e.Confirm(cmd.Context(), revocation(e, req)); err != nil {
				return err
			}
			req.RequestId = e.Flags.RequestID
			sent := proto.CloneOf(req)
			if cli.ClusterIn(typed) != "" { // the node refuses an ID of another cluster; asking it first would delay the revocation
				sent.Name = typed
			}
			reply, err := c.RevokeCertificate(cmd.Context(), sent)
			impact.Reach{Env: e, Client: c}.NearPeople(cmd.Context(), err, req.GetRole()+"/"+req.GetName())
			if status.Code(err) == codes.Unauthenticated && ownRevocation(e, req) { // it cut its own connection, and the second try is nobody's
				e.Say("your certificate is not accepted any more: it is revoked")
				warnOfUnlisted(e, req)
				return nil
			}
			if err := e.Show(reply, err); err != nil {
				return err
			}
			if ownRevocation(e, req) { // who cannot ask any more
				warnOfUnlisted(e, req)
				return nil
			}
			warnOfRemaining(cmd.Context(), e, c, req)
			impact.Reach{Env: e, Client: c}.Ended(cmd.Context(), reply.GetIndex())
			dismissed := &vaultpb.AnalyseDismissalRequest{Role: req.GetRole(), Name: req.GetName(), Serial: req.GetSerial()}
			left, err := incident.New(c, time.Now()).Dismissal(cmd.Context(), dismissed) // after it, because the revocation waits for nothing
			if err != nil {
				e.Say("warning: could not check for valid credentials that were created with the revoked one; see conclave client-cert list -o "+
					"wide: %v",
					err)
			}
			if len(left.GetItems()) > 0 {
				e.Say("warning: the following were created with the revoked credential, directly or indirectly, and are still valid:")
				for _, one := range left.GetItems() {
					e.Say("  %s", one.GetDescription())
				}
				e.Say("also revoke any that nobody recognises: conclave client-cert revoke --role ROLE --name NAME [--serial SERIAL]; the issuer " +
					"of a " +
					"certificate may have its private key, so the other holders should renew theirs: conclave client-cert renew --revoke-others")
			}
			if req.GetRole() == string(fsm.RoleAdministrator) {
				e.Say("changes made by %s also stay in force. Look for users whom they allowed to use keys, for keys that they "+
					"put back into use, and for dates, limits and denials that they lifted: %s", req.GetName(),
					suggest.Command("conclave log list --actor administrator/%s --action %s", req.GetName(), outlasting))
			}
			return nil
		}),
	}
	c.Flags().StringVar(&req.Role, "role", "", "administrator, auditor (reads everything but secrets, changes nothing) or user")
	c.Flags().StringVar(&req.Name, "name", "", "of the holder")
	c.Flags().StringVar(&serial, "serial", "",
		"revoke only this certificate; without it, every certificate of the role and name, including renewals by an attacker")
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	cli.Required(c, "role", "name")
	cli.Complete(c, "role", roles...)
	e.CompleteFlag(c, "name", cli.CertificateHolders)
	e.CompleteFlag(c, "serial", cli.CertificateSerials)
	e.AsksFirst(c)
	return c
}

// warnOfRemaining names the certificates that a holder still has after one was revoked. A folder usually holds two, because a renewal
// keeps the pair that it replaces.
func warnOfRemaining(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.RevokeCertificateRequest) {
	if req.GetSerial() == "" {
		return
	}
	holders := certificateFilter{names: []string{req.GetName()}, roles: []string{req.GetRole()}, valid: true}
	reply, err := holders.apply(c.ListCertificates, time.Now())(ctx, nil)
	if err != nil {
		warnOfUnlisted(e, req)
		return
	}
	// The node that answers may not have applied the revocation yet.
	others := slices.DeleteFunc(reply.GetItems(), func(r *vaultpb.Certificate) bool { return r.GetSerial() == req.GetSerial() })
	if len(others) == 0 {
		return
	}
	e.Say("warning: these other certificates of %s %s are still valid, and a copy of the holder's folder may have one in its %s files:",
		req.GetRole(), req.GetName(), cli.PreviousSuffix)
	for _, r := range others {
		e.Say("  %s   (expires on %s)", suggest.Command("conclave client-cert revoke --role %s --name %s --serial %s",
			r.GetRole(), r.GetName(), r.GetSerial()), plain.Stamp(r.GetNotAfter().AsTime()))
	}
	e.Say("to revoke all of them, and the holder's tokens: %s", revokeHolderCommand(req))
}

// warnOfUnlisted is warnOfRemaining for a caller who cannot list the certificates.
func warnOfUnlisted(e *cli.Env, req *vaultpb.RevokeCertificateRequest) {
	if req.GetSerial() != "" {
		e.Say("warning: any other certificate of %s %s is still valid, such as the one in its %s files; to revoke all of them, and the "+
			"holder's tokens: %s", req.GetRole(), req.GetName(), cli.PreviousSuffix, revokeHolderCommand(req))
	}
}

func revokeHolderCommand(req *vaultpb.RevokeCertificateRequest) string {
	return suggest.Command("conclave client-cert revoke --role %s --name %s", req.GetRole(), req.GetName())
}

// outlasting are the orders that may still give somebody access, or come into force later.
const outlasting = "key.,authority.,class.,node.,grant.,group.,approval.,factor.reset,token.renew"

// revocation says what a revocation ends, as confirm wants it, and whether that is the caller's own.
func revocation(e *cli.Env, req *vaultpb.RevokeCertificateRequest) string {
	holder := fmt.Sprintf("%s %s", req.GetRole(), req.GetName())
	what, own := "Every certificate of "+holder+" will be revoked permanently, and so will every token.",
		"That is your own role: you will lose its access, and will not be able to undo this."
	if req.GetSerial() != "" {
		what, own = "Certificate "+req.GetSerial()+" of "+holder+" will be revoked permanently.",
			"That is the certificate you use now: it will no longer be accepted."
	}
	if ownRevocation(e, req) {
		what += "\n" + own
	}
	return what
}

func ownRevocation(e *cli.Env, req *vaultpb.RevokeCertificateRequest) bool {
	cfg, err := e.Config()
	if err != nil || cfg.APIToken != "" {
		return false
	}
	leaf, err := cli.LeafOf(cfg.Certificate)
	if err != nil {
		return false
	}
	id, err := pki.ParseID(leaf)
	return err == nil && id.Role == req.GetRole() && id.Name == req.GetName() && (req.GetSerial() == "" || req.GetSerial() == pki.Serial(leaf))
}

func pkiIssue(e *cli.Env) *cobra.Command {
	req := &vaultpb.IssueCertificateRequest{}
	var out string
	c := &cobra.Command{
		Use: "issue", Short: "Issue a certificate; its private key is generated locally and never sent", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			name, err := cli.HolderName(cmd.Context(), c, req.GetRole(), req.GetName())
			if err != nil {
				return err
			}
			req.Name, req.RequestId = name, e.Flags.RequestID
			files, err := FilesFor(out, req.GetName())
			if err != nil {
				return err
			}
			return issue(e, cmd, c, req, files)
		}),
	}
	c.Flags().StringVar(&req.Role, "role", "", "administrator, auditor (reads everything but secrets, changes nothing) or user")
	c.Flags().StringVar(&req.Name, "name", "", "of the holder")
	c.Flags().StringVar(&out, "out", ".", "`directory` for NAME.key, NAME.crt, NAME.addr and ca.crt, or a prefix for the first three")
	c.Flags().Var(cli.Period{Into: &req.Ttl}, "ttl", "lifetime of the certificate (90d if omitted, at most 398d)")
	c.Flags().BoolVar(&req.Returning, "returning", false,
		"reissue to the same holder, whose certificates have all expired or been revoked; a name is never reassigned to someone else")
	cli.Required(c, "role", "name")
	cli.Complete(c, "role", roles...)
	return c
}

// pkiRequest needs no cluster: whoever runs it may be nobody in it yet.
func pkiRequest(e *cli.Env) *cobra.Command {
	var name, out string
	c := &cobra.Command{
		Use: "request", Short: "Create a key and a certificate request, so that custodians can appoint you administrator or approver",
		Args: cobra.NoArgs,
		Long: `Generate a private key, which stays on this machine, and a certificate request for the custodians (conclave ceremony
appoint). Send them the request, and read them the key's SHA-256 fingerprint over a separate channel. They return NAME.crt. Put it
next to NAME.key.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fsm.ValidPersonName(name); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			files, err := FilesFor(out, name)
			if err != nil {
				return err
			}
			csr, _, err := newKeyFile(cmd.Context(), files.Key, name)
			if err != nil {
				return err
			}
			request := strings.TrimSuffix(files.Key, ".key") + ".csr"
			if err := cli.CreateFile(cmd.Context(), request, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}), 0o644); err != nil {
				return errors.Join(err, wholefile.Remove(files.Key))
			}
			parsed, err := x509.ParseCertificateRequest(csr)
			if err != nil {
				return err
			}
			sum := sha256.Sum256(parsed.RawSubjectPublicKeyInfo)
			return e.Print(cli.Object{
				{Name: "name", Value: name}, {Name: "key", Value: files.Key}, {Name: "request", Value: request},
				{Name: "key_sha256", Value: hex.EncodeToString(sum[:])}, {Name: "key_words", Value: ceremony.Words(sum, " ")},
			})
		},
	}
	c.Flags().StringVar(&name, "name", "", "your name in the cluster")
	c.Flags().StringVar(&out, "out", ".", "`directory` for NAME.key and NAME.csr, or a prefix for them")
	cli.Required(c, "name")
	return c
}

// Files are where an issued certificate goes.
type Files struct{ Key, Certificate, CA string }

// FilesFor puts NAME.* into a directory that is there, or is written with a slash at its end and made; any other path is a prefix.
func FilesFor(out, name string) (Files, error) {
	prefix := out
	info, err := os.Stat(out)
	if cli.EndsInSeparator(out) || err == nil && info.IsDir() {
		if name != filepath.Base(name) || name == "." || name == ".." {
			return Files{}, cli.BadArgument(fmt.Sprintf("the name %q cannot be used as a file name", name), "--out PREFIX")
		}
		if err := wholefile.MkdirAll(out, 0o700); err != nil {
			return Files{}, cli.BadArgument(fmt.Sprintf("the directory for the files: %v", err), "another --out")
		}
		prefix = filepath.Join(out, name)
	}
	if _, err := os.Stat(filepath.Dir(prefix)); err != nil {
		return Files{}, cli.BadArgument(fmt.Sprintf("the directory for the files: %v", err),
			suggest.Command("mkdir -p %s", filepath.Dir(prefix)))
	}
	return filesAt(prefix), nil
}

func issue(e *cli.Env, cmd *cobra.Command, c *client.Client, req *vaultpb.IssueCertificateRequest, files Files) error {
	reply, _, err := SignInto(cmd, c, req, files)
	if err != nil {
		return err
	}
	if err := files.writeAddresses(e.Addresses()); err != nil {
		e.Say("warning: the cluster's addresses are not in the folder, so --take-over will need --addr: %v", err)
	}
	o := cli.Object{{Name: "key", Value: files.Key}, {Name: "certificate", Value: files.Certificate}, {Name: "ca", Value: files.CA}}
	o = append(o, cli.Message(reply.GetRecord().ProtoReflect())...).With("index", reply.GetIndex())
	if err := e.Print(o); err != nil || e.Structured() {
		return err
	}
	e.Say("%s uses it with:", req.GetName())
	for line := range strings.Lines(cli.Exports(strings.Join(e.Addresses(), ","), files.CA, files.Certificate, files.Key)) {
		e.Say("  %s", strings.TrimSuffix(line, "\n"))
	}
	e.Say("a person instead takes it over on their own computer, which replaces the key that you have seen:")
	e.Say("  %s", suggest.Command("conclave context add %s --take-over %s", cmp.Or(e.ContextName(), "default"), files.takeOverArgument()))
	tellOthers(e, cmd, c, reply.GetRecord())
	return nil
}

// tellOthers: whoever replaces a certificate that somebody revoked should know that the holder has more, because one may be a thief's.
func tellOthers(e *cli.Env, cmd *cobra.Command, c *client.Client, made *vaultpb.Certificate) {
	others := 0
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(cmd.Context(), c.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: cli.MaxPage}, next) {
		if err != nil {
			return // it is issued, and whoever may not list need not know
		}
		for _, r := range page.GetItems() {
			if impact.IsGood(r) && sameHolder(r, made) && r.GetSerial() != made.GetSerial() {
				others++
			}
		}
	}
	if others > 0 {
		e.Say("%s has %d other valid certificates. If somebody may have a copy of one, use the new certificate to revoke them: "+
			"conclave client-cert renew --revoke-others", made.GetName(), others)
	}
}

// SignInto makes the key, has its certificate signed, and writes the files. The key is on disk before the certificate exists, so that
// none is issued whose key could not be kept; it is removed if none was issued. The pair is returned too: the files may be devices.
func SignInto(
	cmd *cobra.Command, c *client.Client, req *vaultpb.IssueCertificateRequest, files Files,
) (*vaultpb.IssueCertificateReply, tls.Certificate, error) {
	return signNamed(cmd, c, req, files, "")
}

// signNamed is SignInto with a common name in the certificate request.
func signNamed(
	cmd *cobra.Command, c *client.Client, req *vaultpb.IssueCertificateRequest, files Files, commonName string,
) (*vaultpb.IssueCertificateReply, tls.Certificate, error) {
	none := func(err error) (*vaultpb.IssueCertificateReply, tls.Certificate, error) {
		return nil, tls.Certificate{}, err
	}
	if err := cli.NotWritten(files.Certificate, wholefile.Vacant(files.Certificate)); err != nil {
		return none(err)
	}
	csr, key, err := newKeyFile(cmd.Context(), files.Key, commonName) // the cluster decides who the holder is
	if err != nil {
		return none(err)
	}
	req.Csr = csr
	reply, err := c.IssueCertificate(cmd.Context(), req)
	if err != nil {
		return none(errors.Join(notRepeatable(err, "client-cert"), wholefile.Remove(files.Key)))
	}
	if err := cli.CreateFile(cmd.Context(), files.Certificate, CertificatePEM(reply.GetCertificate()), 0o644); err != nil {
		return none(err)
	}
	pair := tls.Certificate{Certificate: [][]byte{reply.GetCertificate()}, PrivateKey: key}
	if files.CA == "" { // it lies there already
		return reply, pair, nil
	}
	return reply, pair, cli.KeepCA(files.CA, CertificatePEM(reply.GetCa()))
}

// notRepeatable takes back the advice to repeat the request by its id: a repeat would have another key, which the cluster must
// refuse. A certificate whose key is gone harms nobody, and can be revoked.
func notRepeatable(err error, command string) error {
	if kind.Metadata(err)[client.MetaRequestID] == "" {
		return err
	}
	list := suggest.Command("conclave %s list", suggest.Words(strings.Fields(command)...))
	return kind.New(kind.Of(err), err.Error(),
		map[string]string{kind.MetaTry: "the same command again; " + list + " shows what was issued"})
}

// newKeyFile makes a P-256 key in a new file as PKCS#8 PEM, and returns a request for its certificate, which names the holder if name is not empty.
func newKeyFile(ctx context.Context, path, name string) ([]byte, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generating a key: %w", err)
	}
	text, err := keyPEM(key)
	if err != nil {
		return nil, nil, err
	}
	defer clear(text)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	if err != nil {
		return nil, nil, fmt.Errorf("creating a certificate request: %w", err)
	}
	return csr, key, cli.CreateFile(ctx, path, text, 0o600)
}

func keyPEM(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encoding the key: %w", err)
	}
	defer clear(der)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

func CertificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func pkiAuthority(e *cli.Env) *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "authority", Short: "Show the cluster's CA, or write its certificate to a file", Args: cobra.NoArgs,
		Long: `Clients verify the nodes against the cluster's CA certificate (CONCLAVE_CACERT). After the CA is replaced, the old
certificate keeps working until it expires. conclave client-cert renew fetches the new one automatically. For other clients, such as curl,
run:

  conclave client-cert authority --out ca.crt`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.GetAuthority(cmd.Context(), &vaultpb.GetAuthorityRequest{})
			if err != nil {
				return err
			}
			if reply.GetOutlived() {
				e.Say("warning: a stolen machine may have obtained certificates from this CA; the CA will be replaced when the cluster is " +
					"unsealed (conclave unseal), so run this command again then")
			}
			if out == cli.StandardStream {
				return e.WriteOutput(out, CertificatePEM(reply.GetCertificate()))
			}
			if out != "" {
				if err := cli.KeepCA(out, CertificatePEM(reply.GetCertificate())); err != nil {
					return err
				}
				e.Say("%s now contains the current CA certificate", out)
			}
			return e.Print(authorityObject(reply))
		}),
	}
	c.Flags().StringVar(&out, "out", "",
		"`file` for the CA certificate in PEM, or - for stdout; overwrites a former CA certificate of the same cluster")
	return c
}

func authorityObject(r *vaultpb.AuthorityReply) cli.Object {
	sum := sha256.Sum256(r.GetCertificate())
	return cli.Object{
		{Name: "sha256", Value: hex.EncodeToString(sum[:])}, {Name: "not_after", Value: r.GetNotAfter().AsTime()}, {Name: "key", Value: r.GetKey()}, {Name: "since", Value: r.GetSince()}, {Name: "vouched_for_by", Value: r.GetVouched()},
		{Name: "index", Value: r.GetIndex()},
	}
}

func pkiReplaceAuthority(e *cli.Env) *cobra.Command {
	req := &vaultpb.ReplaceAuthorityRequest{}
	var force bool
	c := &cobra.Command{
		Use: "rotate-authority --reason TEXT", Short: "Replace the cluster's CA, against which clients verify the nodes", Args: cobra.NoArgs,
		Long: `Generate a new CA key in the vault, cross-sign it with the current CA, and reissue every node's certificate under it. No
connection is closed, and clients that trust only the former CA keep working until its certificate expires.

After a compromise, do not wait that long: an attacker who had an unsealed node may have obtained certificates from the former CA.
Distribute the new CA certificate to every client: conclave client-cert authority --out ca.crt`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if !force {
				if err := canVouch(cmd.Context(), c); err != nil {
					return err
				}
			}
			req.RequestId = e.Flags.RequestID
			reply, err := c.ReplaceAuthority(cmd.Context(), req)
			if err != nil {
				return err
			}
			if reply.GetVouched() == fsm.MaxVouched {
				e.Say("warning: a client whose ca.crt is older than the last %d replacements can no longer verify the nodes; give it the new "+
					"one: conclave client-cert authority --out ca.crt", fsm.MaxVouched)
			}
			return e.Print(authorityObject(reply))
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	c.Flags().BoolVar(&force, "force", false, "also replace the CA of a migrated cluster, although every client then needs the new ca.crt")
	return c
}

// canVouch refuses to replace a CA whose certificate allows no intermediate, as that of release f15aee9: clients would reject the next.
func canVouch(ctx context.Context, c *client.Client) error {
	present, err := c.GetAuthority(ctx, &vaultpb.GetAuthorityRequest{})
	if err != nil {
		return err
	}
	if ca, err := x509.ParseCertificate(present.GetCertificate()); err != nil || !ca.MaxPathLenZero {
		return nil
	}
	return errors.New("the current CA came from release 0.1 and cannot cross-sign a new one: no client could connect until it has " +
		"the new ca.crt from a node's data directory. If you are ready for that, add --force")
}

func sameHolder(a, b *vaultpb.Certificate) bool {
	return a.GetRole() == b.GetRole() && a.GetName() == b.GetName()
}
