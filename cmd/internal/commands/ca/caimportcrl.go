package ca

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

const (
	// maxCRL leaves room for fsm.MaxIssuedToOne entries in PEM.
	maxCRL = 4 << 20
	// noCRL is the value of --crl that states that the CA has revoked nothing.
	noCRL = "none"
	// loseFlag is the one override for lists that cannot have all revocations.
	loseFlag = "lose-revocations"
	// removeFromCRL is the reason code with which a delta CRL ends an entry (RFC 5280 §5.3.1).
	removeFromCRL = 8
)

// earlierCRL is what a version of a CA's key revoked before its import.
type earlierCRL struct {
	version uint32
	revoked []x509.RevocationListEntry
}

// crlFlags are the flags with which ca import and ca install take a CA's earlier revocations. No node ever sees these files, so
// both commands must read them here.
type crlFlags struct {
	files []string
	lose  bool
}

func (f *crlFlags) define(c *cobra.Command, usage string) {
	listflag.LinesVar(c.Flags(), &f.files, "crl", usage)
	c.Flags().BoolVar(&f.lose, loseFlag, false,
		"accept CRLs that are expired or partial; the revoked certificates that they lack become valid again")
}

// check drops empty values, which count as a missing flag, and refuses flags that contradict each other.
func (f *crlFlags) check() error {
	f.files = slices.DeleteFunc(f.files, func(file string) bool { return file == "" })
	if len(f.files) > 1 && slices.Contains(f.files, noCRL) {
		return cli.BadArgument("--crl has both files and the statement that nothing is revoked", "only the files")
	}
	return nil
}

func (f *crlFlags) namesFiles() bool { return len(f.files) > 0 && f.files[0] != noCRL }

// read returns the entries of all lists, if those can be all that the first CA of the chain has revoked.
func (f *crlFlags) read(e *cli.Env, chain []*x509.Certificate) ([]x509.RevocationListEntry, error) {
	if len(f.files) == 0 {
		return nil, cli.BadArgument("an imported CA needs its latest CRL, or its new CRLs would readmit every certificate that it has revoked",
			"--crl FILE; or --crl none, if it has revoked nothing")
	}
	if !f.namesFiles() {
		return nil, nil
	}
	var entries []x509.RevocationListEntry
	var scopes []crlScope
	for _, file := range f.files {
		list, err := readCRL(e, file, chain[0])
		if err != nil {
			return nil, err
		}
		scope, err := scopeOf(file, list)
		if err != nil {
			return nil, cli.BadArgument(file+": "+err.Error(), "")
		}
		scopes = append(scopes, scope)
		for _, entry := range list.RevokedCertificateEntries {
			if !scope.delta || entry.ReasonCode != removeFromCRL {
				entries = append(entries, entry)
			}
		}
	}
	if why := strings.Join(missingRevocations(scopes, chain, time.Now()), "; "); why != "" && f.lose {
		e.Say("warning: %s; the revoked certificates that are missing become valid again, until you revoke each with conclave ca revoke", why)
	} else if why != "" {
		return nil, cli.BadArgument(why+"; the CA's new CRLs would readmit the revoked certificates that are missing",
			"have the CA issue a current, complete CRL (openssl ca -gencrl, or certutil -crl on Windows), or repeat --crl for each of its "+
				"current lists; if neither is possible, --"+loseFlag+" accepts the loss")
	}
	for _, scope := range scopes {
		if scope.point != "" {
			e.Say("%s is the CRL of the distribution point %s; if the CA has other partitions, you must pass each with --crl too",
				scope.file, scope.point)
		}
	}
	return entries, nil
}

// readCRL reads one list that a CA has signed.
func readCRL(e *cli.Env, file string, ca *x509.Certificate) (*x509.RevocationList, error) {
	der, err := e.ReadInput(file, maxCRL, "the CA's latest CRL")
	if err != nil {
		return nil, err
	}
	list, err := textfile.RevocationList(der)
	if err != nil {
		return nil, cli.BadArgument(file+": "+err.Error(), "")
	}
	if err := certpath.EverSignedBy(list.Raw, list.SignatureAlgorithm, ca); err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("the CRL in %s is not signed by this CA: %v", file, err), "")
	}
	for _, entry := range list.RevokedCertificateEntries {
		if entry.SerialNumber.Sign() < 0 || entry.SerialNumber.BitLen() > 160 {
			return nil, cli.BadArgument(fmt.Sprintf("%s has the serial number %.60s, which RFC 5280 does not allow", file,
				entry.SerialNumber.Text(16)), "")
		}
	}
	return list, nil
}

// readEarlierCRL is crlFlags.read for ca install, which needs --crl only for the first certificate of an imported version.
func readEarlierCRL(ctx context.Context, e *cli.Env, c *client.Client, name string, chain []byte, f crlFlags) (earlierCRL, error) {
	if err := f.check(); err != nil {
		return earlierCRL{}, err
	}
	all, err := textfile.Certificates(chain)
	if err != nil {
		return earlierCRL{}, cli.BadArgument("--chain: "+err.Error(), "")
	}
	version, err := importedVersion(ctx, c, name, all[0])
	switch k := kind.Of(err); {
	case len(f.files) == 0 && (k == kind.Denied || k == kind.NotFound): // the caller may have the right to install, but not to read
		return earlierCRL{}, nil
	case err != nil:
		return earlierCRL{}, err
	case version == 0 && f.namesFiles():
		return earlierCRL{}, cli.BadArgument("the certificate is not for an imported version of "+name+", so --crl does not apply", "")
	case version == 0:
		return earlierCRL{}, nil
	}
	had, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: name})
	certified := func(one *vaultpb.IssuerCertificate) bool { return one.GetVersion() == version }
	if err != nil || (len(f.files) == 0 && slices.ContainsFunc(had.GetIssuer().GetCertificates(), certified)) {
		return earlierCRL{}, err
	}
	revoked, err := f.read(e, all)
	return earlierCRL{version: version, revoked: revoked}, err
}

// importedVersion returns the imported version of a key that a certificate is for, or 0.
func importedVersion(ctx context.Context, c *client.Client, name string, own *x509.Certificate) (uint32, error) {
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return 0, err
	}
	for _, v := range reply.GetKey().GetVersions() {
		if v.GetOrigin() != "imported" || fsm.StateNamed(v.GetState()) >= fsm.StateDestroyScheduled {
			continue
		}
		public, err := c.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: name, Version: v.GetVersion()})
		if kind.Of(err) == kind.KeyState { // a stopped version must not block the certificate of its successor
			continue
		} else if err != nil {
			return 0, err
		}
		if spki, err := cli.PublicKeyOf([]byte(public.GetPem())); err == nil && bytes.Equal(spki, own.RawSubjectPublicKeyInfo) {
			return v.GetVersion(), nil
		}
	}
	return 0, nil
}

// revokeAgain records the revocations of the CA's own CRL. A repeat skips those that are recorded.
func (crl earlierCRL) revokeAgain(ctx context.Context, e *cli.Env, c *client.Client, name string) error {
	causes := map[int]string{}
	for _, cause := range fsm.Causes() {
		causes[fsm.Cause(cause).Code()] = cause
	}
	for _, entry := range crl.revoked {
		serial := entry.SerialNumber.Text(16)
		had, _ := c.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: name, Serial: serial})
		if had.GetIssued().GetCause() != "" && had.GetIssued().GetVersion() == crl.version {
			continue
		}
		if causes[entry.ReasonCode] == "" { // such as certificateHold
			e.Say("warning: %s has the reason code %d, and is revoked permanently with the cause unspecified", serial, entry.ReasonCode)
		}
		_, err := c.RevokeIssued(ctx, &vaultpb.RevokeIssuedRequest{
			Name: name, Serial: serial, ImportedVersion: crl.version, Cause: causes[entry.ReasonCode],
			Reason: "on the CA's CRL before its import, since " + plain.Stamp(entry.RevocationTime),
		})
		if err != nil {
			return err
		}
	}
	return nil
}
