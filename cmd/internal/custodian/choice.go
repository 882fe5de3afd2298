package custodian

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Another, as Options.Ceremony, begins a ceremony although others wait for signatures.
const Another = "new"

// matter is what rosters and appointments differ in when a custodian looks for the ceremony to sign. Each custodian may have one open, so several may be for the same thing.
type matter struct {
	purpose fsm.Purpose
	// usable reports that a ceremony can be signed, or has what the custodian wants already.
	usable func(*vaultpb.Ceremony) bool
	// differs says why a ceremony is for something else; nil: it is for this.
	differs func(*vaultpb.Ceremony) error
	signed  func(*vaultpb.Ceremony) int
}

// find returns the ceremony to sign: the one that was asked for, or else the one for this matter with most signatures; nil if it is yet to begin. If only others wait,
// people have to say which one is meant.
func (t talk) find(ctx context.Context, m matter) (*vaultpb.Ceremony, error) {
	if t.o.Ceremony == Another {
		return nil, nil
	}
	if t.o.Ceremony != "" {
		return t.named(ctx, m, t.o.Ceremony)
	}
	reply, err := persist(ctx, t, t.api.ListCeremonies, &vaultpb.ListCeremoniesRequest{Purpose: string(m.purpose)})
	if err != nil {
		return nil, fmt.Errorf("reading the ceremonies: %w", err)
	}
	var best *vaultpb.Ceremony
	var other error
	for _, c := range reply.GetCeremonies() {
		if !m.usable(c) {
			continue
		}
		if differs := m.differs(c); differs != nil {
			other = fmt.Errorf("%w. Ask the other custodians which one is meant; if it is yours: --ceremony %s", differs, Another)
		} else if best == nil || m.signed(c) > m.signed(best) {
			best = c
		}
	}
	if best != nil {
		return best, nil
	}
	return nil, other
}

// named returns the ceremony with an id, if it can still be signed for this matter.
func (t talk) named(ctx context.Context, m matter, id string) (*vaultpb.Ceremony, error) {
	c, err := t.ceremony(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case c.GetPurpose() != string(m.purpose):
		return nil, fmt.Errorf("%w: no %s ceremony %s", ErrCeremony, m.purpose, id)
	case !m.usable(c):
		return nil, fmt.Errorf("%w: ceremony %s is over: %s", ErrCeremony, id, howEnded(c))
	}
	return c, m.differs(c)
}

// ceremony reads one by its id; nil if the cluster has forgotten it, or never had it.
func (t talk) ceremony(ctx context.Context, id string) (*vaultpb.Ceremony, error) {
	reply, err := persist(ctx, t, t.api.GetCeremony, &vaultpb.GetCeremonyRequest{Id: id})
	if err != nil && status.Code(err) != codes.NotFound {
		return nil, fmt.Errorf("reading the ceremony: %w", err)
	}
	return reply.GetCeremony(), nil
}

// howEnded says what became of a ceremony that is not open.
func howEnded(c *vaultpb.Ceremony) string {
	switch {
	case c.GetReason() != "":
		return c.GetReason()
	case c.GetPhase() == string(fsm.PhaseDone):
		return "enough custodians have signed"
	default:
		return "it has expired"
	}
}
