package vault

import (
	"context"
	"crypto"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/minutes"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Minutes writes those of ceremonies. A sealed node does it as well.
type Minutes struct {
	plane    *control.Plane
	identity crypto.Signer
	software string
}

// Of returns the signed minutes of a ceremony that has ended; without an id, of the last one that was to deal shares. They are for who may see ceremonies, and for auditors.
// place is the caller's word, and may be empty.
func (m *Minutes) Of(ctx context.Context, c policy.Principal, id fsm.CeremonyID, place string) ([]byte, uint64, error) {
	s, err := m.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if s != nil && err != nil && policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) == nil {
		err = nil
	}
	if err != nil {
		return nil, 0, err
	}
	if err := fsm.ValidReason(place); err != nil {
		return nil, 0, fmt.Errorf("%w: the place: %w", control.ErrInvalid, err)
	}
	held, _ := s.Ceremonies().Get(id)
	for _, other := range s.Ceremonies().All("") {
		if id == "" && other.Purpose.Deals() && (other.Setting.After.Size > held.Setting.After.Size || other.Setting.After == held.Setting.After && other.Phase == fsm.PhaseDone) {
			held = other
		}
	}
	switch {
	case held.ID == "" || held.Setting.Before.Size == 0:
		return nil, 0, fmt.Errorf("%w that has ended and is still kept: see conclave ceremony list", control.ErrNoCeremony)
	case held.EndedAt.IsZero():
		return nil, 0, fmt.Errorf("%w: ceremony %s is open until %s, and has minutes when it has ended", control.ErrCeremony, held.ID, held.ExpiresAt)
	case !control.Trusted(s, m.plane.Node):
		return nil, 0, fmt.Errorf("%w: node %s is not in the roster, so nobody could verify its signature; call another node", control.ErrNotEnrolled, m.plane.Node)
	}
	file, err := minutes.Writer{Node: m.plane.Node, Identity: m.identity, Software: m.software, Now: m.plane.Now(), AskedBy: c.ID, Place: place}.Write(s, held)
	return file, s.Applied(), err
}
