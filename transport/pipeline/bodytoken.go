package pipeline

import (
	"context"

	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// HolderOf is Caller for a login, whose API token is part of the request's message. The token is checked as one in a header would be,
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
