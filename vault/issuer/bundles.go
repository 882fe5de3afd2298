package issuer

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/policy"
)

// The bundles cover all versions of a CA and of the CAs above it, so a verifier's configuration outlasts each replacement.
const (
	crlsFile  = "-/crls.pem"
	rootsFile = "-/roots.pem"

	bundleType = "application/x-pem-file"
)

// lineage returns the CA, and then those CAs of this cluster above it whose documents the caller may fetch.
func (i Issuer) lineage(caller *policy.Principal, now fsm.Time) []Issuer {
	all := []Issuer{i}
	for n := 0; n < len(all); n++ {
		for _, chain := range all[n].Chains {
			if !chain.NotAfter.After(now) {
				continue
			}
			for _, id := range chain.Above {
				name := signerOf(id)
				if slices.ContainsFunc(all, func(had Issuer) bool { return had.Key == name }) {
					continue
				}
				if above, err := publishedTo(i.State, caller, name); err == nil {
					all = append(all, above)
				}
			}
		}
	}
	return all
}

// crls returns the CRL of every version in the lineage that signs one. nginx and openssl verify -crl_check_all need a CRL
// for each level of a chain, and OpenVPN does not notice a revoked intermediate without its parent's.
//
// A version that may not sign is omitted, so that it does not hold up the revocations of the others. Any other failure
// fails the request: a verifier must keep its last complete file, because OpenVPN admits a certificate that has no CRL.
func (k *Keeper) crls(ctx context.Context, i Issuer, caller *policy.Principal) ([]byte, error) {
	now := fsm.TimeOf(k.now(ctx))
	var bundle []byte
	for _, ca := range i.lineage(caller, now) {
		for _, chain := range ca.issuingFirst() {
			if !chain.NotAfter.After(now) || !ca.healthAt(now).SignsStatus(chain.Version) {
				continue
			}
			list, err := k.revocationList(ctx, ca, chain)
			if err != nil {
				return nil, err
			}
			bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})...)
		}
		// If the CA itself signs nothing, the parents' CRLs alone would replace its last one. They are better than that
		// only if they revoke the CA.
		if len(bundle) == 0 && !i.whollyRevoked(now) {
			break
		}
	}
	if len(bundle) == 0 {
		return nil, fmt.Errorf("%w: no version of %s currently signs a CRL", guard.ErrNotFound, i.Key)
	}
	return bundle, nil
}

// whollyRevoked reports whether the issuing version is revoked, and no other version needs a CRL that it cannot sign.
func (i Issuer) whollyRevoked(now fsm.Time) bool {
	signing, _ := i.State.Issuers().Signing(i.Key)
	ca := i.healthAt(now)
	return ca.IsRevoked(signing) && len(ca.Gaps()) == 0
}

// issuingFirst orders the chains for programs that read only the first block of a PEM file.
func (i Issuer) issuingFirst() []fsm.Chain {
	signing, has := i.State.Issuers().Signing(i.Key)
	if !has {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(i.Chains), func(c fsm.Chain) bool { return c.Version == signing.Version })
	return slices.Insert(others, 0, signing)
}

// roots returns each root that a version in the lineage needs. It has a parent's next root before the CA moves below that.
func (k *Keeper) roots(ctx context.Context, i Issuer, caller *policy.Principal) ([]byte, error) {
	now := fsm.TimeOf(k.now(ctx))
	var all []string
	for _, ca := range i.lineage(caller, now) {
		if err := ca.notHeld(); err != nil {
			return nil, err
		}
		for _, chain := range ca.issuingFirst() {
			root := certificatePEM(chain.Certificates[len(chain.Certificates)-1])
			if !slices.Contains(all, root) && needsRoot(ca.healthAt(now), chain) {
				all = append(all, root)
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: %s has no root that verifiers should trust", guard.ErrNotFound, i.Key)
	}
	return []byte(strings.Join(all, "")), nil
}

// needsRoot reports whether a chain is sound, and has valid certificates below it or may get some.
func needsRoot(ca cahealth.CA, chain fsm.Chain) bool {
	issuers := ca.State.Issuers()
	v, _ := ca.Key.Version(chain.Version)
	distrusted := !v.CompromisedAt.IsZero() || issuers.RevokedAbove(chain) != nil || issuers.CompromisedAbove(chain) != nil
	if distrusted || !chain.NotAfter.After(ca.Now) {
		return false
	}
	if v.State < fsm.StateDeactivated {
		return true
	}
	for c := range ca.Unexpired(chain.Version) {
		if !c.Revoked() {
			return true
		}
	}
	return false
}

// bundle returns one of the two bundles.
func (k *Keeper) bundle(ctx context.Context, i Issuer, caller *policy.Principal, file string) (Document, error) {
	// The state was chosen for the CA alone, and may lack an acknowledged revocation by a CA above it.
	for _, above := range i.lineage(caller, 0)[1:] {
		if s, own := k.plane.Local(above.Key); own && s.Applied() == i.State.Applied() {
			continue
		}
		s, err := k.plane.Current(ctx)
		if err != nil {
			return Document{}, err
		}
		if i, err = publishedTo(s, caller, i.Key); err != nil {
			return Document{}, err
		}
		break
	}
	d := Document{ContentType: bundleType, Index: i.State.Applied()}
	var err error
	if file == rootsFile {
		d.Body, err = k.roots(ctx, i, caller)
	} else if d.Body, err = k.crls(ctx, i, caller); err == nil {
		d.Warnings = i.missingCRLs(caller, fsm.TimeOf(k.now(ctx)))
	}
	return d, err
}

// missingCRLs says which CRLs a verifier of the CA's certificates needs, and does not find in the caller's bundle.
//
// A parent that the caller may not fetch is named only by its subject, which is in the published chain. The warning does not tell
// it from an external parent.
func (i Issuer) missingCRLs(caller *policy.Principal, now fsm.Time) (all []string) {
	const lacksVersion = "the bundle lacks the CRL of version %d of %s, which currently signs none; see: conclave help ca-no-crl"
	included, silent := map[fsm.Fingerprint]bool{}, map[fsm.Fingerprint]string{}
	for _, ca := range i.lineage(caller, now) {
		for _, chain := range ca.Chains {
			for _, own := range linksOf(chain.Certificates[:1]) {
				if chain.NotAfter.After(now) && ca.healthAt(now).SignsStatus(chain.Version) {
					included[own.key] = true
				} else {
					silent[own.key] = fmt.Sprintf(lacksVersion, chain.Version, ca.Key)
				}
			}
		}
	}
	for _, gap := range i.healthAt(now).Gaps() {
		all = append(all, fmt.Sprintf(lacksVersion, gap.Version, i.Key))
	}
	for _, chain := range i.issuingFirst() {
		missing := slices.DeleteFunc(linksOf(chain.Certificates[1:]), func(parent link) bool { return included[parent.key] })
		if len(missing) == 0 || !i.inUse(chain, now) {
			continue
		}
		for _, parent := range missing {
			warning := cmp.Or(silent[parent.key], fmt.Sprintf("the bundle lacks the CRL of the parent %.200q, which is external or is "+
				"not published; append that CRL, or have the parent published (conclave ca publish)", parent.subject()))
			if !slices.Contains(all, warning) {
				all = append(all, warning)
			}
		}
	}
	if more := len(all) - maxNamed; more > 0 {
		all = append(all[:maxNamed], fmt.Sprintf("the bundle lacks more CRLs (%d)", more))
	}
	return all
}

// inUse reports whether verifiers may meet a chain: its version issues, is about to, or has unexpired certificates.
func (i Issuer) inUse(chain fsm.Chain, now fsm.Time) bool {
	ca := i.healthAt(now)
	if !chain.NotAfter.After(now) {
		return false
	}
	if v, _ := i.Record.Version(chain.Version); v.Imported || chain.Version >= ca.Issuing().Version {
		return true // an imported version has certificates without a record
	}
	for range ca.Unexpired(chain.Version) {
		return true
	}
	return false
}

// unpublishedParents warns the operators of a published CA, because curl does not show the header of its bundle.
func (i Issuer) unpublishedParents() (all []string) {
	if i.URL == "" {
		return nil
	}
	address, usual := strings.CutSuffix(i.URL, "/ca/"+string(i.Key))
	if !usual {
		address = "ADDRESS"
	}
	now := i.health().Now
	for _, chain := range i.issuingFirst() {
		for _, id := range chain.Above {
			parent, err := issuerOf(i.State, signerOf(id))
			if err != nil || parent.URL != "" || !i.inUse(chain, now) {
				continue
			}
			warning := fmt.Sprintf("the published %s of %s lacks the CRL of %s, so nginx refuses valid certificates and OpenVPN misses "+
				"a revoked CA; publish that CA too: %s", crlsFile, i.Key, parent.Key,
				suggest.Command("conclave ca publish %s %s", parent.Key, address))
			if !slices.Contains(all, warning) {
				all = append(all, warning)
			}
		}
	}
	return all
}

// signerOf reads the key's name from a certificate's id, because a restore may have lost the record with that id.
func signerOf(id string) fsm.KeyName {
	return fsm.KeyName(id[:max(strings.LastIndex(id, ":"), 0)])
}
