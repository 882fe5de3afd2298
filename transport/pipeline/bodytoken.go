package pipeline

import (
	"context"

	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// HolderOf is like Caller, but for a login, whose API token is part of the request's message. It checks the token like a token in a header,
// against the address and the client key of the call's connection.
func HolderOf(ctx context.Context, token string, plane *control.Plane) (policy.Principal, error) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		c = &call{visitor: nobody}
	}
	c.holder = c.visitor.bearer([]string{"Bearer " + token}, plane.State())
	c.holder.settle(ctx, plane.Current)
	return c.holder.principal()
}
