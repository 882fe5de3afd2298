package transit

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
)

// A call of its own would cost a small request a tenth of its time for each check. So the routes that applications call most leave their
// checks in request.unchecked, and their first call carries them. See vaultpb.VaultChecks.

// carriesChecks reports whether a route is one of those. The routes of the other engines have no action of the transit engine.
func (r route) carriesChecks() bool {
	switch r.action {
	case "key.encrypt", "key.decrypt", "key.rewrap", "key.datakey", "key.sign", "key.verify", "key.mac":
		return true
	}
	return r.method == get && r.pattern == "keys/*"
}

var errUnchecked = kind.New(kind.Unsupported, "the node is older than this agent, and has ignored a part of the request: "+
	"upgrade the nodes", nil)

// confirm takes the outcome of a call that carried r.unchecked, and returns the call's error.
func (r *request) confirm(reply proto.Message, err error) error {
	if r.unchecked == nil || kind.Metadata(err)[kind.MetaNoRoute] != "" { // answer then words the refusal of the mount
		return err
	}
	r.unchecked = nil
	if checked, can := reply.(interface{ GetChecked() bool }); err == nil && (!can || !checked.GetChecked()) {
		return errUnchecked
	}
	return err
}

// checkNow makes the outstanding checks with one call. A batch needs that, because its items would each repeat them.
func (r *request) checkNow(ctx context.Context) error {
	switch {
	case r.unchecked == nil:
		return nil
	case r.unchecked.GetWithoutContext() || r.unchecked.GetAlgorithm() != "":
		if _, err := r.getBriefKey(ctx); !is(err, kind.NotFound) || r.unchecked != nil { // each item reports a missing key
			return err
		}
		return nil
	}
	return r.checkMount(ctx, r.unchecked.GetFolder())
}

// demandContext has the key refused if it was made with derived=true, and one of the items has no context.
func (r *request) demandContext(items []*params) {
	r.unchecked.WithoutContext = slices.ContainsFunc(items, func(p *params) bool { return len(p.bytes("context")) == 0 })
}
