package issuer

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// forgotten decides what a normal serial number is that the state lacks. It returns either the imported version that may have issued it
// before the import, or the warning for a certificate that has expired. In every other case it returns guard.ErrNotFound.
func (k *Keeper) forgotten(i Issuer, serial string, now fsm.Time) (imported fsm.Version, expired string, _ error) {
	wanted := fsm.Issued{Key: i.Key, Serial: serial}
	logged, err := k.log.Mentions(i.State, fsm.ProvenSubject(wanted.ID()))
	if err != nil {
		return 0, "", err
	}
	if logged { // the state drops a certificate only after it has expired
		return 0, fmt.Sprintf("nothing was revoked: certificate %s has already expired", wanted.Serial), nil
	}
	notFound := fmt.Errorf("%w: %s has no record of issuing the serial number %.60q, so nothing was revoked: check the number, "+
		"or if it is from before an import or a restore, revoke by the certificate itself", guard.ErrNotFound, i.Key, serial)
	switch versions, unrecorded := i.importedInUse(now), i.withUnrecorded(); {
	case len(unrecorded) == 1 && unrecorded[0].Imported:
		return unrecorded[0].Version, "", nil
	case len(versions) == 1 && i.Record.Issues == fsm.IssuesX509:
		if _, certified := i.Chain(versions[0]); certified {
			return versions[0], "", nil
		}
		return 0, "", notFound
	case len(versions) > 0: // only the certificate shows which version has signed it
		return 0, "", notFound
	}
	covered, err := k.log.Covers(i.State, i.Record.CreatedAt)
	if err != nil {
		return 0, "", err
	} else if covered {
		return 0, "", notFound
	}
	return 0, fmt.Sprintf("nothing was revoked: %s has no unexpired certificate with the serial number %.60q, and cannot look up what "+
		"is only in the archive of the lifecycle log. If a restore has lost the record, revoke by the certificate itself",
		i.Key, serial), nil
}

// importedInUse lists the imported versions whose earlier certificates may still be valid. A version without a certificate of its own
// counts only until the CA has one, because the state also drops the chain of a version that has expired.
func (i Issuer) importedInUse(now fsm.Time) (all []fsm.Version) {
	for _, v := range i.Record.Versions {
		if chain, _ := i.Chain(v.Version); v.Imported && (len(i.Chains) == 0 || chain.NotAfter.After(now)) {
			all = append(all, v.Version)
		}
	}
	return all
}
