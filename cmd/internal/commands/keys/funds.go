package keys

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

func fundsMovedFlag(c *cobra.Command, moved *bool) {
	c.Flags().BoolVar(moved, "funds-moved", false,
		"state that no blockchain address of these versions holds funds; a secp256k1 key needs this")
}

// checkFunds refuses a change after which nothing could spend from a version's address. The nodes do not check this, because they
// must accept every revocation, also in a restore.
func checkFunds(ctx context.Context, c *client.Client, req *vaultpb.ChangeKeyRequest) error {
	if !advice.EndsSigning(req) {
		return nil
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()})
	if k := kind.Of(err); k == kind.Denied || k == kind.NotFound { // a deny may hide the key from someone who may revoke it
		return nil
	} else if err != nil {
		return err
	}
	risk := advice.ChangeStrandsFunds(reply.GetKey(), req)
	if risk == "" {
		return nil
	}
	suspend := suggest.Command("conclave key suspend %s --reason TEXT", req.GetName())
	if req.GetVersion() != 0 {
		suspend = suggest.Command("conclave key suspend %s --version %d --reason TEXT", req.GetName(), req.GetVersion())
	}
	return kind.New(kind.KeyState, "nothing was changed: "+risk,
		map[string]string{kind.MetaTry: "--funds-moved, once they are moved; to stop the key until then: " + suspend})
}

// checkFundsAt is checkFunds for a deactivation after a delay. A later date passes, because the alert addresses-ending announces it.
func checkFundsAt(ctx context.Context, c *client.Client, name string, version uint32, delay time.Duration) error {
	if delay >= calendar.Month {
		return nil
	}
	return checkFunds(ctx, c, &vaultpb.ChangeKeyRequest{Name: name, Version: version, Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE})
}
