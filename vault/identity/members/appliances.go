package members

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// checkChained is checkIssue for a certificate that the cluster's CA signs.
func checkChained(role fsm.Role, name string, csr []byte, life time.Duration) (*x509.CertificateRequest, error) {
	if role != fsm.RoleUser {
		return nil, fmt.Errorf("%w: the cluster's CA signs only the certificates of users, not of role %.40q", control.ErrInvalid, role)
	}
	if err := fsm.ValidPersonName(name); err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if life < time.Minute || life > fsm.MaxApplianceLife || life%time.Second != 0 {
		return nil, fmt.Errorf("%w: a certificate cannot last %s; use one minute to %d days, in whole seconds",
			control.ErrInvalid, life, fsm.MaxApplianceLife/(24*time.Hour))
	}
	r, err := pki.ParseChainedRequest(csr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return r, nil
}

// NoteAddress has the cluster remember that a machine holds a certificate: see fsm.RecordClientAddress. It does not block, because a
// fetch must work without a quorum. What fails is tried again at the machine's next call.
func (k *Keeper) NoteAddress(serial string, from netip.Addr) {
	s, note := k.plane.State(), fsm.RecordClientAddress{Serial: serial, Address: from.String()}
	if !from.IsValid() || !note.Changes(s) || s.Admits(note).Code != fsm.CodeOK {
		return
	}
	if _, underWay := k.noting.LoadOrStore(note, true); underWay {
		return
	}
	queued := k.plane.Background(func(ctx context.Context) {
		defer k.noting.Delete(note)
		if err := k.plane.Tell(ctx, note); err != nil && ctx.Err() == nil {
			k.plane.Logger.Warn("the address of a KMIP client was not recorded", "serial", serial, "remote", note.Address, "err", err)
		}
	})
	if !queued {
		k.noting.Delete(note)
	}
}
