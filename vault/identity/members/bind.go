package members

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
)

// Bind has the cluster record the key of a migrated certificate that a client has proved, unless it has one. See fsm.BindCertificate.
// A certificate that cannot be bound is not an error here: its holder stays unknown, and is refused like any unknown client.
func (k *Keeper) Bind(ctx context.Context, serial string, certificate []byte) error {
	s := k.plane.State()
	if !s.Unbound(serial) {
		return nil
	}
	bind := fsm.BindCertificate{Certificate: certificate}
	// The signature is checked here first, so that an unauthenticated client cannot make this node call the leader.
	if r, _ := s.Preview(fsm.Entry{Command: bind, Actor: k.plane.Self(s).ID}); r.Code != fsm.CodeOK {
		return nil
	}
	return k.plane.Tell(ctx, bind)
}
