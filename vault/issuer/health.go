package issuer

import (
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/policy"
)

func (i Issuer) healthAt(now fsm.Time) cahealth.CA {
	return cahealth.CA{State: i.State, Key: i.Record, Now: now}
}

// health is for reports only. It reads this node's clock, because the log's time lags in an idle cluster.
func (i Issuer) health() cahealth.CA {
	return i.healthAt(max(i.State.Time(), fsm.TimeOf(time.Now())))
}

// Stopped says why the issuer cannot issue, or returns "".
func (i Issuer) Stopped() string { return i.health().Stopped() }

// replacementWarnings describes replacements that are unfinished, that went wrong, or that are due.
func (i Issuer) replacementWarnings() (all []string) {
	ca := i.health()
	if versions := ca.Uncertified(); len(versions) > 0 {
		which := fmt.Sprintf("version %d of %s has", versions[0], i.Key)
		if len(versions) > 1 {
			which = fmt.Sprintf("%d later versions of %s have", len(versions), i.Key)
		}
		all = append(all, fmt.Sprintf("%s no certificate, so the CA still depends on version %d; see: conclave help ca-replace",
			which, ca.Issuing().Version))
	}
	for _, gap := range ca.Gaps() {
		all = append(all, fmt.Sprintf("version %d of %s signs no CRL for its unexpired certificates (%d, of which %d revoked, "+
			"until %s); see: conclave help ca-no-crl",
			gap.Version, i.Key, gap.Certificates, gap.Revoked, gap.Until.Time().Format(time.DateOnly)))
	}
	if versions := ca.SharingSubject(); versions != nil {
		all = append(all, sharingWarning(i.Key, versions))
	}
	if ca.AddressesOpen() {
		all = append(all, openAddressesWarning(string(i.Key)))
	}
	all = append(all, policy.LockoutWarnings(i.State, i.Record, ca.Now)...)
	if end, due := ca.RootEnding(); due {
		all = append(all, fmt.Sprintf("the root certificate of %s can be used until %s; see: conclave help ca-root",
			i.Key, end.Format(time.DateOnly)))
	}
	return all
}

// missesStatus reports whether a version signs no CRL although one is needed. An old version that was retired after its
// last certificate needs none.
func (i Issuer) missesStatus(version fsm.Version) bool {
	ca := i.health()
	if _, certified := i.Chain(version); !certified || ca.SignsStatus(version) {
		return false
	}
	for range ca.Unexpired(version) {
		return true
	}
	v, _ := i.Record.Version(version)
	return v.Imported || version >= ca.Issuing().Version // an imported version has certificates without a record
}

// explainsStop reports whether the issuing version is revoked or compromised, which has a more exact warning.
func (i Issuer) explainsStop(signing fsm.Chain) bool {
	v, _ := i.Record.Version(signing.Version)
	return !v.CompromisedAt.IsZero() || i.State.Issuers().RevokedAbove(signing) != nil
}
