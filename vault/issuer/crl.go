package issuer

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"iter"
	"math/big"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
)

// The parts of a CRL's number: see "CRL numbers" in DESIGN.md.
const (
	// countBits is the room below the time, for the count that orders the lists of one second.
	countBits = 28
	// expiryStep keeps a number apart from those that other revocations in the same second give to a list without stolen keys.
	expiryStep = 16
	// reportStep outweighs all expiring entries together.
	maxExpiring = 255
	reportStep  = (maxExpiring + 1) * expiryStep

	// listCurrent is how long after its thisUpdate a node may serve a list, with a margin for clocks that differ.
	listCurrent = statusPeriod + time.Hour
)

// revocationList is the CRL of one version (RFC 5280 §5). Its number changes with its content, and so identifies it in the cache.
func (k *Keeper) revocationList(ctx context.Context, i Issuer, chain fsm.Chain) ([]byte, error) {
	at := i.listTime(k.now(ctx))
	number := i.listNumber(chain, at)
	return k.signStatus(ctx, i, chain.Version, k.signed.lists, "list", number.String(), func(key crypto.Signer) ([]byte, error) {
		by, err := parseChain(chain)
		if err != nil {
			return nil, err
		}
		list := &x509.RevocationList{Number: number, ThisUpdate: at, NextUpdate: at.Add(crlLife)}
		for record := range i.inScope(chain, at) {
			c := cahealth.AsPublished(i.State, record)
			if !c.Revoked() {
				continue
			}
			if serial, ok := new(big.Int).SetString(c.Serial, 16); ok {
				list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
					x509.RevocationListEntry{SerialNumber: serial, RevocationTime: c.RevokedAt.Time(), ReasonCode: c.Cause.Code()})
			}
		}
		return x509.CreateRevocationList(rand.Reader, list, asCRLIssuer(by.chain[0]), key)
	})
}

// inScope yields the records that a chain's CRL of a given time lists if they are revoked.
func (i Issuer) inScope(chain fsm.Chain, at time.Time) iter.Seq[*fsm.Issued] {
	return func(yield func(*fsm.Issued) bool) {
		covered, expired := i.healthAt(fsm.TimeOf(at)).CoveredBy(chain), fsm.TimeOf(at.Add(-crlLife))
		for c := range i.State.Issuers().IssuedBy(i.Key, "") {
			if slices.Contains(covered, c.Version) && c.NotAfter.After(expired) && !yield(c) {
				return
			}
		}
	}
}

// listTime is the thisUpdate of the issuer's CRLs. A restore counts as a change, because it may have lost a later one than the
// state has.
func (i Issuer) listTime(now time.Time) time.Time {
	return thisUpdate(now, max(i.RevokedAt, i.State.Compromises().Latest().Second, i.State.Cluster().Unaccounted))
}

// listNumber is the number of a chain's CRL of a given time. It follows from the state, so every node has the same one.
func (i Issuer) listNumber(chain fsm.Chain, at time.Time) *big.Int {
	count := int64(i.Revocations%(1<<countBits)) + i.countStolen(chain, at)
	number := new(big.Int).Lsh(big.NewInt(at.Unix()), countBits)
	return number.Add(number, big.NewInt(count))
}

// countStolen is what compromised keys add to the number. It never falls while the list's time stays the same.
//
// The state forgets an unrevoked certificate at some time after its expiry, and keeps no trace of it. Such an entry therefore lowers
// the number, which then rises when the entry leaves.
func (i Issuer) countStolen(chain fsm.Chain, at time.Time) int64 {
	compromises := i.State.Compromises()
	if !compromises.Any() {
		return 0
	}
	var reports, expiring int64
	since, until := fsm.TimeOf(at), fsm.TimeOf(at.Add(listCurrent))
	if latest := compromises.Latest(); latest.Second == since {
		reports = int64(latest.Versions)
	}
	for c := range i.inScope(chain, at) {
		switch lasts := c.NotAfter.After(until); {
		case !compromises.Stolen(c.Subject):
		case !lasts && !c.Revoked():
			expiring++
		case lasts && (!c.Revoked() || !c.RevokedAt.Before(since)): // a revocation in the list's own second must not take the step back
			reports++
		}
	}
	return reports*reportStep - min(expiring, maxExpiring)*expiryStep
}

// asCRLIssuer supplies two extensions that crypto/x509 demands, and that an imported CA may lack.
func asCRLIssuer(ca *x509.Certificate) *x509.Certificate {
	complete := *ca
	complete.KeyUsage = cmp.Or(ca.KeyUsage, x509.KeyUsageCRLSign)
	complete.SubjectKeyId = keyIDOf(ca)
	return &complete
}
