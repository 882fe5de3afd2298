package pipeline

import (
	"context"

	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// AuthenticateToken returns the identity that an API token belongs to. A login handler uses it instead of Caller, because a login carries
// its token in the request message. The token gets the same checks as a token in a header, including those against the
// connection's address and client key.
func AuthenticateToken(ctx context.Context, token string, plane *control.Plane) (policy.Principal, error) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		c = &call{visitor: nobody}
	}
	c.holder = c.visitor.bearer([]string{"Bearer " + token}, plane.State())
	c.holder.settle(ctx, plane.Current)
	return c.holder.principal()
}
