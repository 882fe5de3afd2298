package credentials

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

var (
	openStored textfile.Opener = wholefile.OpenGuardedStored // for the files that a renewal replaces or keeps
	openCA     textfile.Opener = wholefile.OpenPublic
)

type renewal struct {
	out       string
	within    *durationpb.Duration
	ttl       *durationpb.Duration
	revokeOld bool
	alone     bool
	// A run that renews nothing can check whether the files could be replaced, and then warns or fails if not.
	warnOfFiles, checkFiles bool
}

func pkiRenew(e *cli.Env) *cobra.Command {
	r := renewal{warnOfFiles: true}
	c := &cobra.Command{
		Use: "renew", Short: "Renew your own certificate: same role and name, a new private key", Args: cobra.NoArgs,
		Long: `Generate a new private key locally, request a certificate for your own role and name, and test it against the cluster. Only
then do the new files replace those in CONCLAVE_CERT and CONCLAVE_KEY (or --cert and --key). With --out, they are written there
instead.

If the cluster's CA has changed, its certificate (CONCLAVE_CACERT) is also replaced, even if your own certificate is not due for
renewal. A KMIP client's certificate, which that CA has signed, is then renewed too. A sealed cluster renews it only when
it is due, and without the CA's signature, which the first run after the unseal restores.

The old certificate stays valid until it expires, so programs that have loaded it keep working. --revoke-old revokes it immediately.
A token that is bound to the old key does not work with the new one.

The replaced files are kept next to the new ones, with names that end in ".previous", because a cluster that is restored from an
earlier backup knows only the old certificate. --revoke-old and --revoke-others revoke that pair too, and delete it.

Anyone who has a copy of your key may also have renewed your certificate. --revoke-others revokes every certificate of your role and
name except the new one, and the tokens that are bound to their keys. If you are an administrator, it revokes all your tokens.

To renew from cron (conclave help renewal has a systemd timer):

  conclave client-cert renew --if-within 45d`,
		RunE: func(cmd *cobra.Command, _ []string) error { return renew(e, cmd, r) },
	}
	c.Flags().StringVar(&r.out, "out", "",
		"`directory` for NAME.key, NAME.crt and ca.crt, or a prefix for the first two; the current files are kept")
	c.Flags().Var(cli.Period{Into: &r.within}, "if-within", "renew only if the certificate expires within this period, such as 30d")
	c.Flags().Var(cli.Period{Into: &r.ttl}, "ttl", "lifetime of the new certificate (the same as the old one if omitted)")
	c.Flags().BoolVar(&r.revokeOld, "revoke-old", false, "revoke the old certificate when the new one works")
	c.Flags().BoolVar(&r.alone, "revoke-others", false,
		"revoke every other certificate of your role and name, including any that someone renewed with a copy of your key")
	c.Flags().BoolVar(&r.checkFiles, "check-files", false, "fail if the files cannot be replaced, even if the certificate is not due yet")
	c.MarkFlagsMutuallyExclusive("revoke-old", "revoke-others")
	return c
}

func renew(e *cli.Env, cmd *cobra.Command, r renewal) error {
	e.GuardCredentials()
	present := Files{Key: e.Setting(e.Flags.Key, "CONCLAVE_KEY"), Certificate: e.Setting(e.Flags.Cert, "CONCLAVE_CERT")}
	unlock, err := present.lock(cmd.Context())
	if err != nil {
		return err
	}
	defer unlock()
	if err := present.takeUp(); err != nil {
		return err
	}
	cfg, err := e.Config()
	if err != nil {
		return err
	}
	if e.Flags.TokenFile != "" {
		return cli.BadArgument("this renews a certificate, and --token-file names a token", "conclave token renew")
	}
	old, err := cli.LeafOf(cfg.Certificate)
	if err != nil {
		return cli.BadArgument("there is no certificate to renew", "export CONCLAVE_CERT=FILE CONCLAVE_KEY=FILE   (or --cert and --key)")
	}
	due := r.within == nil || time.Until(old.NotAfter) <= r.within.AsDuration()
	var ca *x509.Certificate
	keep := func() error {
		if err := refreshCA(e, CertificatePEM(ca.Raw)); err != nil && r.checkFiles {
			return err
		}
		if path := e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT"); r.checkFiles {
			if err := wholefile.Writable(path); err != nil { // it may be shared, and kept current by somebody else
				e.Say("warning: %s cannot be replaced when the cluster gets a new CA: %v", path, err)
			}
		}
		if r.warnOfFiles && r.out == "" {
			if err := present.renewable(); err != nil && r.checkFiles {
				return err
			} else if err != nil {
				e.Say("warning: the certificate is not due yet, but its renewal will fail: %v", err)
			}
		}
		return e.Print(cli.Object{
			{Name: "renewed", Value: false}, {Name: "key", Value: present.Key}, {Name: "certificate", Value: present.Certificate},
			{Name: "not_after", Value: old.NotAfter.UTC()},
		})
	}
	if !due {
		if ca, err = presentCA(cmd, cfg); err != nil {
			return err
		}
		if !pki.Chained(old) || old.CheckSignatureFrom(ca) == nil { // else it would not verify against the file beside it
			return keep()
		}
	}
	id, err := pki.ParseID(old)
	if err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	files := present.drafts()
	if r.out == "" {
		err = present.renewable() // before there is another certificate, which nobody could use
	} else {
		files, err = FilesFor(r.out, id.Name)
	}
	if err != nil {
		return err
	}
	if r.alone { // first of all, because a thief may have taken every place for another one
		if err := revoke(cmd, cfg, cfg.Certificate, &vaultpb.RevokeCertificateRequest{Role: id.Role, Name: id.Name, Except: pki.Serial(old), Reason: "renewed"}); err != nil {
			return err
		}
	}
	request := func(chained bool) *vaultpb.IssueCertificateRequest { // no name: the caller's own
		return &vaultpb.IssueCertificateRequest{RequestId: e.Flags.RequestID, Ttl: r.ttl, Chained: chained}
	}
	reply, pair, err := renewInto(cmd, cfg, files, request(pki.Chained(old)), "")
	if pki.Chained(old) && kind.Of(err) == kind.Sealed {
		const unsigned = "warning: the cluster is sealed, so its CA has not signed the certificate; the cluster accepts it, " +
			"but a product that verifies its own certificate may not: run this command again after the unseal"
		if !due { // another certificate without the signature would be no better
			e.Say(unsigned)
			return keep()
		}
		if cmp.Or(r.ttl.AsDuration(), warrant.LifeOf(old.NotBefore, old.NotAfter)) > pki.MaxClientLife {
			return err // only the CA issues such a long one
		}
		// The common name asks for pki.NewInterimClient.
		if reply, pair, err = renewInto(cmd, cfg, files, request(false), pki.ChainedName(id.Name)); err == nil {
			e.Say(unsigned)
		}
	}
	if err != nil {
		return err
	}
	if r.out == "" {
		files = present
		if !r.revokeOld && !r.alone {
			if err := present.keepPrevious(); err != nil { // an expired certificate would be worse
				e.Say("warning: the previous certificate could not be kept: %v", err)
			}
		}
		key, err := keyPEM(pair.PrivateKey)
		if err != nil {
			return err
		}
		defer clear(key)
		if err := present.install(key, CertificatePEM(reply.GetCertificate())); err != nil {
			return err
		}
		_ = refreshCA(e, CertificatePEM(reply.GetCa())) // it has warned, and the renewal itself has succeeded
	}
	if r.revokeOld || r.alone {
		ended := &vaultpb.RevokeCertificateRequest{Role: id.Role, Name: id.Name, Serial: proto.String(pki.Serial(old)), Reason: "renewed"}
		if r.alone {
			ended.Serial, ended.Except = nil, reply.GetRecord().GetSerial()
		}
		if err := revoke(cmd, cfg, pair, ended); err != nil {
			return fmt.Errorf("the new certificate is installed, but the old one is not revoked: %w", err)
		}
		_, neverKept := os.Lstat(present.previous().Certificate)
		if err := retirePrevious(e, cmd, cfg, pair, id.Role, id.Name, present.previous()); err != nil {
			return err
		}
		if r.revokeOld && neverKept == nil { // a renewal has left a certificate valid, and others may have too
			e.Say("any earlier certificate of %s %s stays valid; if a folder was copied, also run: "+
				"conclave client-cert renew --revoke-others", id.Role, id.Name)
		}
	}
	o := cli.Object{{Name: "renewed", Value: true}, {Name: "key", Value: files.Key}, {Name: "certificate", Value: files.Certificate}}
	return e.Print(append(o, cli.Message(reply.GetRecord().ProtoReflect())...).With("index", reply.GetIndex()))
}

// presentCA asks for the present authority's certificate: after a theft clients must not wait for their own certificates' ends to
// forget the former one.
func presentCA(cmd *cobra.Command, cfg client.Config) (ca *x509.Certificate, err error) {
	err = with(cfg, cfg.Certificate, func(c *client.Client) error {
		reply, err := c.GetAuthority(cmd.Context(), &vaultpb.GetAuthorityRequest{})
		if err == nil {
			ca, err = x509.ParseCertificate(reply.GetCertificate())
		}
		return err
	})
	return ca, err
}

// refreshCA has this client know the present authority. If it cannot, the former one is good enough until its end.
func refreshCA(e *cli.Env, text []byte) error {
	path := e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT")
	err := cli.KeepCA(path, text)
	if err != nil {
		e.Say("warning: the cluster has a new CA, but %s could not be replaced: %v; write it elsewhere with: "+
			"conclave client-cert authority --out FILE", path, err)
	}
	return err
}

// renewInto makes a key and its certificate in new files, and tries them. What does not work is removed.
func renewInto(
	cmd *cobra.Command, cfg client.Config, files Files, req *vaultpb.IssueCertificateRequest, commonName string,
) (*vaultpb.IssueCertificateReply, tls.Certificate, error) {
	var reply *vaultpb.IssueCertificateReply
	var pair tls.Certificate
	err := with(cfg, cfg.Certificate, func(c *client.Client) (err error) {
		reply, pair, err = signNamed(cmd, c, req, files, commonName)
		return err
	})
	if err != nil {
		return nil, pair, err
	}
	err = with(cfg, pair, func(c *client.Client) error {
		_, err := c.ListClasses(cmd.Context(), &vaultpb.ListClassesRequest{}) // whoever is anybody may
		return err
	})
	if err != nil {
		return nil, pair, errors.Join(fmt.Errorf("the new certificate does not work, so the old one is kept: %w",
			err), wholefile.Remove(files.Key), wholefile.Remove(files.Certificate))
	}
	return reply, pair, nil
}

// with calls the cluster by a certificate.
func with(cfg client.Config, pair tls.Certificate, do func(*client.Client) error) error {
	cfg.Certificate, cfg.APIToken = pair, ""
	c, err := client.New(cfg)
	if err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	defer c.Close()
	return do(c)
}

func revoke(cmd *cobra.Command, cfg client.Config, as tls.Certificate, what *vaultpb.RevokeCertificateRequest) error {
	return with(cfg, as, func(c *client.Client) error {
		_, err := c.RevokeCertificate(cmd.Context(), what)
		return err
	})
}

// drafts are where the next key and certificate wait beside the present ones.
func (f Files) drafts() Files {
	return Files{Key: f.Key + ".new", Certificate: f.Certificate + ".new"}
}

// lock keeps two renewals apart, which would leave one's key beside the other's certificate. It is on the folder, since the files are replaced.
func (f Files) lock(ctx context.Context) (unlock func(), err error) {
	if err := wholefile.CheckFolder(f.Key); errors.Is(err, wholefile.ErrForeignLink) { // root would lock, or wait at, what the link leads to
		return nil, cli.NotWritten(f.Key, err)
	}
	dir, err := filelock.OpenDir(filepath.Dir(f.Key))
	if err != nil {
		return nil, cli.NotWritten(f.Key, err)
	}
	for {
		if !errors.Is(filelock.Try(dir), filelock.ErrHeld) { // or this file system has no locks
			return func() { _ = filelock.Close(dir) }, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return nil, errors.Join(fmt.Errorf("another renewal in %s has not finished: %w", filepath.Dir(f.Key), ctx.Err()), dir.Close())
		}
	}
}

// install puts the drafts in the place of the present files. Two files cannot be replaced at once: takeUp finishes what a crash leaves between.
// The drafts are written again, with the owner and mode of the present files, because by now their names may lead to other files.
func (f Files) install(key, certificate []byte) error {
	next := f.drafts()
	if err := wholefile.PlaceLike(next.Key, f.Key, key); err != nil {
		return err
	}
	if err := wholefile.PlaceLike(next.Certificate, f.Certificate, certificate); err != nil {
		return err
	}
	if err := wholefile.Rename(next.Key, f.Key); err != nil {
		return err
	}
	return wholefile.Rename(next.Certificate, f.Certificate)
}

// renewable says why the pair cannot be renewed in place.
func (f Files) renewable() error {
	if cli.SameFile(f.Key, f.Certificate) {
		return cli.BadArgument("the certificate and key are in one file, but renewal needs separate files", "--out DIR")
	}
	if _, err := openStored.ReadKeyPair(f.Certificate, f.Key, ""); errors.Is(err, textfile.ErrLocked) {
		return cli.BadArgument("the key is encrypted, and renewal would replace it with one that is not", "--out DIR, and encrypt the new key")
	}
	for _, path := range []string{f.Key, f.Certificate} {
		if err := replaceable(path); err != nil {
			return cli.BadArgument(err.Error(), "--out DIR")
		}
	}
	return nil
}

// replaceable says why a file cannot be replaced by one that the same people and programs can read. It leaves what is there.
func replaceable(path string) error {
	if err := wholefile.Writable(path); err != nil {
		return err
	}
	probe := path + ".new-probe"
	if err := wholefile.PlaceLike(probe, path, nil); err != nil {
		return err
	}
	return wholefile.Unlink(probe)
}

// takeUp ends a renewal that was interrupted: after the key had taken its place the certificate follows, before that nothing was changed.
func (f Files) takeUp() error {
	next := f.drafts()
	if _, err := os.Lstat(next.Key); err == nil {
		return next.remove()
	}
	if _, err := os.Lstat(next.Certificate); err == nil {
		return wholefile.Rename(next.Certificate, f.Certificate) // install has given it its owner and mode
	}
	return nil
}

func ignoreAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
