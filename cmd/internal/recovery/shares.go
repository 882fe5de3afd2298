package recovery

import (
	"crypto/ecdh"
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// InconsistentShares reports that the answers open the backup, but those of some other custodians would not.
type InconsistentShares struct {
	ceremony.Inconsistency
	custodians []fsm.Custodian
}

func (InconsistentShares) event() {}

func (i InconsistentShares) String() string {
	return "the shares were dealt inconsistently: " + i.Describe(i.custodians) +
		". Keep all old shares and backups, and see: conclave help inconsistent-shares"
}

// combine recovers the backup's master secret, which the caller wipes, and reports an inconsistent deal.
func (r *Restoration) combine(q epoch.Request, key ecdh.KeyExchanger, answers []epoch.Answer) (ceremony.Secret, error) {
	secret, found, err := q.Secret(key, r.saved.Master, answers)
	if errors.Is(err, ceremony.ErrInconsistent) {
		return nil, kind.New(kind.NotVerified, err.Error(), nil)
	}
	if found != nil {
		r.inconsistent = &InconsistentShares{*found, r.saved.Roster().Custodians}
		r.tell.of(*r.inconsistent)
	}
	return secret, err
}
