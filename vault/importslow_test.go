package vault_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// slowImporter is a token that calls before when it is asked for an import key.
type slowImporter struct {
	*soft.Token
	before func(context.Context) error
}

func (s slowImporter) NewImportKey(ctx context.Context, form hsm.Form) (hsm.ImportKey, error) {
	if err := s.before(ctx); err != nil {
		return nil, err
	}
	return s.Token.NewImportKey(ctx, form)
}

// Node n1 cannot make import keys, n2 needs 25 seconds, and n3 is fast.
func TestASlowDeviceOfAnotherNodeGetsItsTime(t *testing.T) {
	for _, c := range []struct {
		stops bool
		want  fsm.NodeID
	}{{false, "n2"}, {true, "n3"}} {
		synctest.Test(t, func(t *testing.T) {
			var w *vaulttest.Cluster
			w = vaulttest.FoundWith(t, func(cfg *vault.Config) {
				node := cfg.Node
				cfg.Token = slowImporter{cfg.Token.(*soft.Token), func(ctx context.Context) error {
					switch node {
					case "n1":
						return hsm.ErrUnsupported
					case "n3":
						return nil
					}
					if c.stops {
						w.Down("n2")
					}
					select {
					case <-time.After(25 * time.Second):
						return nil
					case <-ctx.Done():
						return ctx.Err()
					}
				}}
			}, "n1", "n2", "n3")
			w.Genesis()
			w.Unseal()
			k, err := w.Node("n1").Keys.CreateImportKey(t.Context(), w.Admin, "pan", hsm.HMACSHA256, hsm.FormECDH)
			if err != nil || k.Node != c.want {
				t.Errorf("n2 stops: %t: the import key is of node %q, want %s: %v", c.stops, k.Node, c.want, err)
			}
			w.Up("n2")
		})
	}
}
