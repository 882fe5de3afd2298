package control

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// WriteRepeatable is Write for a command that needs no request id: see fsm.IsRepeatable. The leader authorises it.
func (p *Plane) WriteRepeatable(ctx context.Context, c policy.Principal, cmd fsm.Command) (fsm.Result, error) {
	e := fsm.Entry{Command: cmd, Actor: c.ID, Credential: c.Credential}
	if err := p.Room.admit(e); err != nil {
		return fsm.Result{}, err
	}
	return p.submit(ctx, &c, e)
}
