package members

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ApproverRequest asks for the new certificate of an approver whose last one has expired.
type ApproverRequest struct {
	Role fsm.Role
	Name string
	CSR  []byte // DER, PKCS #10
}

// Reappoint proposes new certificates for expired approvers, as Appoint does for an administrator. The state machine decides who
// may have one.
func (k *Keeper) Reappoint(
	ctx context.Context, c policy.Principal, id fsm.RequestID, approvers []ApproverRequest, life time.Duration,
) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.StartAppointment{}), fsm.Resource{Purpose: fsm.PurposeAppointment})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	if len(approvers) > fsm.MaxReappointed { // before each one costs a signature
		return fsm.Ceremony{}, 0, fmt.Errorf("%w: one ceremony can reappoint at most %d approvers", control.ErrInvalid, fsm.MaxReappointed)
	}
	life = cmp.Or(life, warrant.DefaultLife)
	begin := k.plane.Clock.Agreed(ctx)
	cmd := fsm.StartAppointment{ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), TTL: seal.DefaultCeremony}
	for _, a := range approvers {
		r, err := checkIssue(a.Role, a.Name, a.CSR, life)
		if err != nil {
			return fsm.Ceremony{}, 0, err
		}
		cert, err := pki.NewClient(pki.ID{Cluster: s.ClusterID(), Role: string(a.Role), Name: a.Name}, r.PublicKey, uuid.New(), life, begin)
		if err != nil {
			return fsm.Ceremony{}, 0, err
		}
		cmd.Approvers = append(cmd.Approvers, fsm.Reappointment{Certificate: recorded(cert, a.Role, a.Name), DER: cert.Raw})
	}
	if err := k.cfg.Token.Random(cmd.Nonce); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.cfg.Seal.WriteCeremony(ctx, c, id, []any{approvers, life}, cmd)
}
