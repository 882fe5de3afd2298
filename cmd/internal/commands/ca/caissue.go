package ca

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/certs/certname"
)

// templateFlags say by which template something is asked for, and for how long.
func templateFlags(e *cli.Env, c *cobra.Command, template *string, life **durationpb.Duration) {
	c.Flags().StringVar(template, "template", "", "`name` of the template; see conclave ca show")
	c.Flags().Var(cli.Period{Into: life}, "life", "validity period (default: set by the template)")
	e.CompleteFlag(c, "template", templateNames)
	cli.Required(c, "template")
}

// orderFlags say which X.509 certificate is asked for.
func orderFlags(e *cli.Env, c *cobra.Command, r *vaultpb.IssueX509Request) {
	templateFlags(e, c, &r.Template, &r.Life)
	listflag.LinesVar(c.Flags(), &r.Names, "name",
		"a `name` in the certificate, repeatable: a host, an IP address, an email address, a URI, cn:TEXT, upn:USER@DOMAIN or subject:O=TEXT")
}

// hostless matches the common URIs that have no //.
var hostless = lazyregexp.New(`^(?i:urn|mailto|sips?|tel|tag|did):`)

// kindOfName puts its kind before a name that has none.
func kindOfName(name string) string {
	given, _, _ := strings.Cut(name, ":")
	switch _, err := netip.ParseAddr(name); {
	case slices.Contains(certname.Kinds, given):
		return name
	case err == nil:
		return "ip:" + name
	case strings.Contains(name, "://"), hostless.MatchString(name):
		return "uri:" + name
	case strings.Contains(name, "@"):
		return "email:" + name
	}
	return "dns:" + name
}

func completeOrder(e *cli.Env, r *vaultpb.IssueX509Request, issuer string) {
	r.RequestId, r.Name = e.Flags.RequestID, issuer
	for i, name := range r.GetNames() {
		r.Names[i] = kindOfName(name)
	}
}

func warnOfIssue(e *cli.Env, r *vaultpb.IssuedReply) {
	if r.GetWarning() != "" {
		e.Say("warning: %s", r.GetWarning())
	}
}

// canWrite is asked before something is issued that could not be kept.
func canWrite(out string) error {
	if out == cli.StandardStream {
		return nil
	}
	if err := cli.MayReplace(out); err != nil {
		return err
	}
	return cli.NotWritten(out, wholefile.Writable(out))
}

// WritePublic is writePublic for the commands of other packages.
func WritePublic(e *cli.Env, path string, data []byte) error { return writePublic(e, path, data) }

// writePublic writes what is no secret, so that servers and verifiers who run as other users can read it.
func writePublic(e *cli.Env, path string, data []byte) error {
	if path == cli.StandardStream {
		return e.WriteOutput(path, data)
	}
	if err := canWrite(path); err != nil {
		return err
	}
	return cli.NotWritten(path, terminal.Write(e.Ctx, path, func() error { return wholefile.Publish(path, data) }))
}

// served is a certificate as a server shows it: with the authorities above it, but for the root.
func served(r *vaultpb.IssuedReply) string {
	return r.GetCertificate() + r.GetChain()[:max(0, strings.LastIndex(r.GetChain(), "-----BEGIN"))]
}

// handOut writes a certificate, and says what it is unless stdout has the certificate itself.
func handOut(e *cli.Env, r *vaultpb.IssuedReply, out, text string) error {
	warnOfIssue(e, r)
	if out == cli.StandardStream && e.Structured() {
		return e.Print(r)
	}
	if err := writePublic(e, out, []byte(text)); err != nil {
		return fmt.Errorf("%w; fetch the certificate with: %s", err,
			suggest.Command("conclave ca get %s %s", r.GetIssued().GetIssuer(), r.GetIssued().GetSerial()))
	}
	if out == cli.StandardStream {
		return nil
	}
	return e.Print(issuedObject(r).With("file", out))
}

func issuedObject(r *vaultpb.IssuedReply) cli.Object {
	return cli.Message(r.GetIssued().ProtoReflect()).With("index", r.GetIndex())
}

func caSign(e *cli.Env) *cobra.Command {
	req := &vaultpb.IssueX509Request{}
	var csr, out string
	c := ofIssuer(e, "sign NAME", "Issue a certificate for a signing request, or for a key in the cluster", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if csr != "" {
			var err error
			if req.Csr, err = readRequest(e, csr); err != nil {
				return err
			}
		}
		if err := canWrite(out); err != nil {
			return err
		}
		completeOrder(e, req, args[0])
		reply, err := c.IssueX509(cmd.Context(), req)
		if err != nil {
			return err
		}
		return handOut(e, reply, out, served(reply))
	})
	c.Long = "Issue a certificate for a signing request, or for a key in the cluster. Only the public key and the names are taken from a " +
		"request, and --name overrides those names. Everything else comes from the template. A name that the template " +
		"does not allow is refused, and a warning lists the names of the request that the certificate does not have."
	c.Example = "  conclave ca sign pki/servers --template web --csr router.csr --out router.crt"
	orderFlags(e, c, req)
	c.Flags().StringVar(&csr, "csr", "", "`file` with the request (PKCS #10), in PEM or DER; - is stdin")
	c.Flags().StringVar(&req.Key, "for-key", "", "`name` of a key in the cluster whose primary version is to be certified")
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file` for the certificate and its chain, without the root")
	c.MarkFlagsOneRequired("csr", "for-key")
	c.MarkFlagsMutuallyExclusive("csr", "for-key")
	e.CompleteFlag(c, "for-key", cli.KeyNames)
	return c
}

var keyTypes = map[string]func() (crypto.Signer, error){
	"ecdsa-p256": func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
	"ecdsa-p384": func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) },
	"rsa-2048":   func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 2048) },
	"rsa-3072":   func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 3072) },
	"rsa-4096":   func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 4096) },
	"ed25519": func() (crypto.Signer, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	},
}

// openHeld opens the files of a holding. Their folder may be a server's, which must not make root certify another server's key.
var openHeld textfile.Opener = wholefile.OpenGuardedStored

// holding is a key and a certificate in files, and how they are kept.
type holding struct {
	order             vaultpb.IssueX509Request
	prefix, algorithm string
	renew, watch      bool
	reload            string
}

func caIssue(e *cli.Env) *cobra.Command {
	var h holding
	c := ofIssuer(e, "issue NAME", "Generate a local private key, and get or renew its certificate", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if keyTypes[h.algorithm] == nil {
			return cli.BadArgument(fmt.Sprintf("--algorithm %q is not one of %s", h.algorithm,
				strings.Join(slices.Sorted(maps.Keys(keyTypes)), ", ")), "")
		}
		if h.prefix == cli.StandardStream || h.prefix == "" || cli.EndsInSeparator(h.prefix) {
			return cli.BadArgument("--out must be a path prefix for the .key and .crt files", "--out /etc/nginx/www")
		}
		completeOrder(e, &h.order, args[0])
		if !h.watch {
			if h.renew {
				renewTokenOnce(cmd.Context(), e, c)
			}
			o, _, err := h.tend(cmd.Context(), e, c)
			if err != nil {
				return err
			}
			return e.Print(o)
		}
		h.renew, h.order.RequestId = true, ""
		g, ctx := errgroup.WithContext(cmd.Context())
		cmd.SetContext(ctx)
		g.Go(func() error { return h.keep(ctx, e, c) })
		credentials.KeepRenewing(e, cmd, c)
		return g.Wait()
	})
	c.Long = "The private key is written to PREFIX.key and never leaves this machine. If that file exists, its key is reused. The " +
		"certificate and its chain are written to PREFIX.crt.\n\n" +
		"The certificate has a common name only if you write one of its names as cn:NAME. OpenVPN and some other programs need one.\n\n" +
		"With --renew, the certificate is replaced if at most a third of its validity period remains, if it lacks a name or is for another " +
		"key, or if its CA was revoked, compromised or given a new certificate. Otherwise it is left alone, so you can run the command from " +
		"cron. With --watch, the command keeps running and does the same. Both flags also renew the API token that the command uses. A " +
		"revoked certificate is not renewed."
	c.Example = "  conclave ca issue pki/servers --template web --name cn:www.example.com --out /etc/nginx/www " +
		"--watch --reload 'nginx -s reload'"
	e.GuardCredentialsIf(c, func() bool { return h.renew || h.watch })
	orderFlags(e, c, &h.order)
	c.Flags().StringVar(&h.prefix, "out", "", "`prefix` of the files PREFIX.key and PREFIX.crt")
	c.Flags().StringVar(&h.algorithm, "algorithm", "ecdsa-p256", "algorithm for a new private key")
	c.Flags().BoolVar(&h.renew, "renew", false, "replace the certificate only if it is due for renewal")
	c.Flags().BoolVar(&h.watch, "watch", false, "keep running, and renew the certificate whenever it is due")
	c.Flags().StringVar(&h.reload, "reload", "",
		"shell `command` that makes the server load the new certificate; it is retried until it succeeds")
	cli.Complete(c, "algorithm", slices.Sorted(maps.Keys(keyTypes))...)
	cli.Required(c, "name", "out")
	return c
}

// renewTokenOnce is for cron, whose token would end long before a certificate is due. A login is its person's to renew.
func renewTokenOnce(ctx context.Context, e *cli.Env, c *client.Client) {
	if cfg, err := e.Config(); err != nil || cfg.APIToken == "" || e.Session {
		return
	}
	_, err := credentials.RenewToken(ctx, e, c)
	if err != nil && ctx.Err() == nil && kind.Of(err) != kind.Unauthenticated { // the next call says that
		e.Say("warning: the token is not renewed: %v", err)
	}
}

// Pauses of --watch: it asks at least so often whether the certificate was revoked, and tries again after a failure.
const (
	watchPause           = time.Hour
	clockLook            = 10 * time.Second // so often it sees whether the clock was set, or the machine has slept
	firstRetry, maxRetry = time.Second, 5 * time.Minute
)

// pauseUnless waits for a time, or until something is due; false if ctx ends first.
func pauseUnless(ctx context.Context, pause time.Duration, due func() bool) bool {
	for ; pause > 0; pause -= clockLook {
		select {
		case <-time.After(min(pause, clockLook)):
		case <-ctx.Done():
			return false
		}
		if due() {
			break
		}
	}
	return true
}

var errRevoked = kind.New(kind.KeyState, "the certificate is revoked, and is not renewed automatically",
	map[string]string{kind.MetaTry: "find out why; then remove the key and the certificate, and run the command again"})

// keep outlasts every failure once it has a certificate, but for a revocation.
func (h *holding) keep(ctx context.Context, e *cli.Env, c *client.Client) error {
	for retry := firstRetry; ; {
		o, due, err := h.tend(ctx, e, c)
		pause := min(max(time.Until(due), firstRetry), watchPause)
		if _, absent := os.Stat(h.prefix + ".crt"); ctx.Err() != nil {
			return nil
		} else if errors.Is(err, errRevoked) || err != nil && absent != nil {
			return err
		}
		if err != nil {
			pause, retry = retry, min(2*retry, maxRetry)
			e.Say("warning: %v; trying again in %s", err, pause)
		} else if retry = firstRetry; o.Get("renewed") == true {
			e.Say("%s.crt has serial %v; it will be renewed at %s", h.prefix, o.Get("serial"), plain.Stamp(due))
		}
		if !pauseUnless(ctx, pause, func() bool { return err == nil && time.Now().After(due) }) {
			return nil
		}
	}
}

// tend gets a certificate if one is needed, and says when the next one is.
func (h *holding) tend(ctx context.Context, e *cli.Env, c *client.Client) (_ cli.Object, due time.Time, err error) {
	file, unread := h.prefix+".crt", h.prefix+".reload"
	had, err := h.present(ctx, c)
	if err != nil {
		return nil, due, err
	}
	renewed := had == nil || !time.Now().Before(dueOf(had))
	if renewed {
		if h.order.Csr, err = h.request(ctx); err == nil {
			err = canWrite(file)
		}
		if err != nil {
			return nil, due, err
		}
		if had, err = c.IssueX509(ctx, &h.order); err != nil {
			return nil, due, err
		}
		warnOfIssue(e, had)
		if h.reload != "" { // first: a crash must not leave a server with the old certificate, and nobody who knows
			err = wholefile.Replace(unread, []byte("the server has not read the new certificate yet\n"))
		}
		if err == nil {
			err = writePublic(e, file, []byte(served(had)))
		}
	}
	if _, absent := os.Stat(unread); err == nil && absent == nil && h.reload != "" {
		run := system.Shell(ctx, h.reload)
		run.Stdout, run.Stderr, run.WaitDelay = e.Deps.Stderr, e.Deps.Stderr, time.Second
		if err := run.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) { // a server that it has started keeps the pipes
			return nil, due, fmt.Errorf("%s was updated, but --reload failed: %w", file, err)
		}
		err = wholefile.Unlink(unread)
	}
	return issuedObject(had).With("renewed", renewed).With("key", h.prefix+".key").With("certificate", file), dueOf(had), err
}

// dueOf is when a third of a certificate's life is left.
func dueOf(r *vaultpb.IssuedReply) time.Time {
	end := r.GetIssued().GetNotAfter().AsTime()
	return end.Add(-end.Sub(r.GetIssued().GetIssuedAt().AsTime()) / 3)
}

// present is what the cluster knows of the certificate in the file; nil if there is none, or it is not the one that is asked for.
func (h *holding) present(ctx context.Context, c *client.Client) (*vaultpb.IssuedReply, error) {
	file := h.prefix + ".crt"
	text, err := openHeld.Read(file, textfile.MaxPEM)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, cli.BadArgument(err.Error(), "")
	case !h.renew:
		return nil, cli.BadArgument(file+" exists already and is not overwritten", "--renew, or another --out")
	}
	shown, err := textfile.Certificates(text)
	if err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("%s holds no certificate, and is not overwritten: %v", file, err), "another --out")
	}
	leaf := shown[0]
	if leaf.IsCA {
		return nil, cli.BadArgument(file+" holds a CA certificate, and is not overwritten", "another --out, or remove the file")
	}
	// The cluster forgets a revocation some days after the certificate's end. Without this note cron would then have a stolen key certified again.
	serial, note := leaf.SerialNumber.Text(16), h.prefix+".revoked"
	if noted, err := openHeld.Read(note, textfile.MaxPEM); err == nil {
		if strings.TrimSpace(string(noted)) == serial {
			return nil, errRevoked
		}
		_ = wholefile.Unlink(note) // it is about a former certificate, and does no harm if it stays
	}
	had, err := c.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: h.order.GetName(), Serial: serial})
	switch {
	case kind.Of(err) == kind.NotFound && time.Now().Before(leaf.NotAfter) && !h.sharesAName(leaf):
		return nil, cli.BadArgument(file+" holds another issuer's certificate for other names, and is not overwritten", "another --out, or remove the file")
	case kind.Of(err) == kind.NotFound: // it has ended, or is another authority's
		return nil, nil
	case err != nil:
		return nil, err
	case had.GetIssued().GetCause() != "":
		if err := wholefile.Replace(note, []byte(serial+"\n")); err != nil {
			return nil, fmt.Errorf("%w; %w", errRevoked, cli.NotWritten(note, err))
		}
		return nil, errRevoked
	case had.GetWarning() != "": // an authority above it is revoked or compromised
		return nil, nil
	}
	if len(shown) > 1 && had.GetChain() != "" && !strings.Contains(had.GetChain(), string(credentials.CertificatePEM(shown[1].Raw))) {
		return nil, nil // the authority has another certificate now, and this one may be revoked
	}
	otherNames := len(h.order.GetNames()) > 0 && !maps.Equal(nameValues(h.order.GetNames()), nameValues(had.GetIssued().GetNames()))
	if h.lacksKeyOf(leaf) || had.GetIssued().GetTemplate() != h.order.GetTemplate() || otherNames || h.lacksCommonName(leaf) {
		return nil, nil
	}
	return had, nil
}

// lacksCommonName reports whether a common name is requested and the certificate has none. nameValues cannot tell, because
// the common name may repeat an alternative name.
func (h *holding) lacksCommonName(leaf *x509.Certificate) bool {
	isCommon := func(name string) bool { return strings.HasPrefix(name, "cn:") }
	return leaf.Subject.CommonName == "" && slices.ContainsFunc(h.order.GetNames(), isCommon)
}

// nameValues is the set of names (KIND:VALUE) without their kinds, each in one spelling.
func nameValues(names []string) map[string]bool {
	all := map[string]bool{}
	for _, name := range names {
		kind, value, _ := strings.Cut(name, ":")
		if normal, err := certname.Normal(kind, value); err == nil {
			value = normal
		}
		if a, err := netip.ParseAddr(value); err == nil {
			value = a.Unmap().String()
		}
		all[strings.ToLower(value)] = true
	}
	return all
}

// sharesAName reports whether a certificate is for one of the names that are asked for. It is true if none is asked for, because the template then chooses them.
func (h *holding) sharesAName(c *x509.Certificate) bool {
	has := slices.Concat(c.DNSNames, c.EmailAddresses, []string{c.Subject.CommonName})
	for _, ip := range c.IPAddresses {
		has = append(has, ip.String())
	}
	for _, uri := range c.URIs {
		has = append(has, uri.String())
	}
	return len(h.order.GetNames()) == 0 || slices.ContainsFunc(h.order.GetNames(), func(name string) bool {
		_, value, _ := strings.Cut(name, ":")
		return slices.ContainsFunc(has, func(one string) bool { return strings.EqualFold(one, value) })
	})
}

// lacksKeyOf reports whether the key's file is gone or has another key, as after a renewal that made a new one and then failed.
func (h *holding) lacksKeyOf(leaf *x509.Certificate) bool {
	text, err := openHeld.Read(h.prefix+".key", textfile.MaxPEM)
	defer clear(text)
	signer, unread := textfile.PrivateKey(text)
	if unread != nil {
		return errors.Is(err, fs.ErrNotExist) // request says what is wrong with it, when it is needed
	}
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	return !ok || !public.Equal(leaf.PublicKey)
}

// request is one for the key in the file, which is made if there is none. The key stays, so a renewal replaces one file, and an approval fits the next try.
func (h *holding) request(ctx context.Context) (string, error) {
	file := h.prefix + ".key"
	text, err := wholefile.ReadPrivateGuarded(file, cli.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = newPrivateKey(ctx, file, keyTypes[h.algorithm])
	}
	defer clear(text)
	if err != nil {
		return "", err
	}
	key, err := textfile.PrivateKey(text)
	if err != nil {
		return "", cli.BadArgument(file+": "+err.Error(), "convert it with openssl pkey, or have a request signed: conclave ca sign")
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), err
}

func newPrivateKey(ctx context.Context, file string, generate func() (crypto.Signer, error)) ([]byte, error) {
	key, err := generate()
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return text, cli.CreateFile(ctx, file, text, 0o600)
}
