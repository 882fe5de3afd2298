package issuer

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Document is what a verifier fetches.
type Document struct {
	ContentType string
	Body        []byte
	Index       uint64
	Warnings    []string // what a bundle of CRLs lacks
}

// errUnpublished is all that a stranger hears of a key that has no address, and of a name that is no key's.
var errUnpublished = fmt.Errorf("%w: no issuer of that name is published; an administrator can publish one with: conclave ca publish",
	guard.ErrNotFound)

// Published returns a document of an issuer. Caller is nil for a stranger, who gets those of issuers with an address.
func (k *Keeper) Published(ctx context.Context, caller *policy.Principal, name fsm.KeyName, file string, query []byte) (Document, error) {
	var i Issuer
	policy.Note(ctx, fsm.ReadKey)
	err := k.settled(ctx, name, func(s *fsm.State) (err error) {
		i, err = publishedTo(s, caller, name)
		return err
	})
	if err != nil {
		return Document{}, err
	}
	if i.Record.Issues == fsm.IssuesX509 && (file == crlsFile || file == rootsFile) {
		return k.bundle(ctx, i, caller, file)
	}
	d, err := formats[i.Record.Issues].published(k, ctx, i, file, query)
	d.Index = i.State.Applied()
	return d, err
}

// publishedTo finds an issuer that has an address, or whose key the caller may read.
func publishedTo(s *fsm.State, caller *policy.Principal, name fsm.KeyName) (Issuer, error) {
	i, err := issuerOf(s, name)
	public := err == nil && i.URL != ""
	if !public && (caller == nil || policy.Authorize(s, *caller, fsm.ReadKey, s.OfKey(name)) != nil) {
		return i, errUnpublished
	}
	return i, err
}

func (i Issuer) noFile(file, there string) error {
	return fmt.Errorf("%w: %s does not publish %.60q; it has %s", guard.ErrNotFound, i.Key, file, there)
}

// vouchesFor reports whether verifiers are to believe a version. A planned one is announced before it signs; a deactivated one stays while what it has signed is needed.
func (i Issuer) vouchesFor(v fsm.KeyVersion, needed bool) bool {
	if cluster := i.State.Cluster(); cluster.Lockdown(i.Record) != nil {
		return false
	}
	switch v.State {
	case fsm.StatePreActive: // it has no state for a suspension, and shares that of its key
		return i.Record.PrimaryVersion().Suspended().Index == 0
	case fsm.StateDeactivated:
		return needed && !v.Paused()
	}
	return v.State == fsm.StateActive
}

// notHeld refuses to speak for a key whose revocations the cluster may have lost. Verifiers keep what they have. That no version is to be trusted can always be said.
func (i Issuer) notHeld() error {
	if i.State.Cluster().Hold.Holds(i.Record) && slices.ContainsFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return i.vouchesFor(v, true) }) {
		return fmt.Errorf("%w: %s currently publishes nothing; see %s", guard.ErrNotFound, i.Key,
			suggest.Command("conclave key show %s", i.Key))
	}
	return nil
}

// publicOf is nil for a version whose public half is gone.
func publicOf(v fsm.KeyVersion) crypto.PublicKey {
	public, _ := x509.ParsePKIXPublicKey(v.PublicKey)
	return public
}

func (k *Keeper) publishedX509(ctx context.Context, i Issuer, file string, query []byte) (Document, error) {
	if file == "-/ocsp" {
		body, err := k.answerOCSP(ctx, i, query)
		return Document{ContentType: "application/ocsp-response", Body: body}, err
	}
	stem, form, _ := strings.Cut(strings.TrimPrefix(file, "-/"), ".")
	chain, has := i.State.Issuers().Signing(i.Key)
	n, err := strconv.ParseUint(stem, 10, 32)
	if err == nil {
		chain, has = i.Chain(fsm.Version(n))
	}
	switch numbered := err == nil; {
	case !has:
	case file == "-/chain.pem":
		return Document{ContentType: "application/pem-certificate-chain", Body: []byte(ChainPEM(chain))}, nil
	case file == "-/root.pem":
		return Document{ContentType: "application/pem-certificate-chain", Body: []byte(certificatePEM(chain.Certificates[len(chain.Certificates)-1]))}, nil
	case numbered && form == "crt":
		return Document{ContentType: "application/pkix-cert", Body: chain.Certificates[0]}, nil
	case numbered && form == "crl", file == "-/latest.crl": // strangers do not know which version issues
		body, err := k.revocationList(ctx, i, chain)
		return Document{ContentType: "application/pkix-crl", Body: body}, err
	}
	return Document{}, i.noFile(file, "-/ocsp, and once it has a certificate -/chain.pem, -/root.pem, -/roots.pem, "+
		"-/crls.pem, -/latest.crl, -/VERSION.crt and -/VERSION.crl")
}
