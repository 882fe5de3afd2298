package issuer

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// forgotten consults the lifecycle log about a serial number that the state lacks. It returns the warning for a certificate
// that has expired or may have, and guard.ErrNotFound if the issuer's whole history lacks the number.
func (k *Keeper) forgotten(i Issuer, serial string) (warning string, _ error) {
	wanted := fsm.Issued{Key: i.Key, Serial: formats[i.Record.Issues].serial(serial)}
	logged, err := k.log.Mentions(i.State, fsm.ProvenSubject(wanted.ID()))
	if err != nil {
		return "", err
	}
	if logged { // the state drops a certificate only after it has expired
		return fmt.Sprintf("nothing was revoked: certificate %s has already expired", wanted.Serial), nil
	}
	covered, err := k.log.Covers(i.State, i.Record.CreatedAt)
	if err != nil {
		return "", err
	}
	var unknown string
	switch {
	case slices.ContainsFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return v.Imported }):
		unknown = "it issued before its import"
	case !covered:
		unknown = "is only in the archive of the lifecycle log"
	default:
		return "", fmt.Errorf("%w: %s has no record of issuing the serial number %.60q, so nothing was revoked: check the number, "+
			"or if a restore has lost the record, revoke by the certificate itself", guard.ErrNotFound, i.Key, serial)
	}
	return fmt.Sprintf("nothing was revoked: %s has no record of the serial number %.60q, and cannot look up what %s. "+
		"If the certificate has not already expired, revoke it by the certificate itself", i.Key, serial, unknown), nil
}
