package seal_test

import (
	"context"
	"crypto/ecdh"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// unsealing opens an unseal ceremony for n2, which alter may change. give hands it the share of a custodian.
func unsealing(t *testing.T, alter func(*vault.Config)) (n *vaulttest.Node, give func(ctx context.Context, custodian int) error) {
	c := vaulttest.Found(t)
	c.HeedsCallers, c.Alter = true, alter
	n = c.Join("n2")
	c.Genesis()
	first, nonce := c.Custodians[0], make([]byte, 32)
	open, _, err := n.Seal.StartUnseal(t.Context(), c.Admin, vaulttest.Request(), first.Name(), nonce, first.Sign(fsm.UnsealRequestMessage(c.ID, first.Name(), nonce)))
	if err != nil {
		t.Fatal(err)
	}
	return n, func(ctx context.Context, custodian int) error {
		who := c.Custodians[custodian]
		roster, _ := n.Replica.State().Roster()
		share, err := who.Share(roster)
		if err != nil {
			return err
		}
		cipher, err := ceremony.SealToNode(c.KeyOf(n.ID, true), ceremony.Info{
			ClusterID: c.ID, Ceremony: open.ID, Node: n.ID, Custodian: who.Name(), Purpose: ceremony.PurposeShare,
		}, share.Encode())
		if err != nil {
			return err
		}
		bundle := []ceremony.NodeShare{{Node: n.ID, Sealed: cipher}}
		_, err = n.Seal.SubmitShare(ctx, c.Admin, open.ID, who.Name(), bundle, who.Sign(ceremony.BundleMessage(open.ID, who.Name(), bundle)))
		return err
	}
}

// hangingUp is a call that ends when it is looked at for the left'th time.
type hangingUp struct {
	context.Context
	end  context.CancelFunc
	left atomic.Int32
}

func (h *hangingUp) Done() <-chan struct{} {
	if h.left.Add(-1) == 0 {
		h.end()
	}
	return h.Context.Done()
}

// TestTheLastCustodianHangsUp at every step of his call. He calls again, and the others need not.
func TestTheLastCustodianHangsUp(t *testing.T) {
	for step, reached := int32(1), true; reached; step++ {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			reached = false
			n, give := unsealing(t, nil)
			if err := give(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			var call hangingUp
			call.Context, call.end = context.WithCancel(t.Context())
			defer call.end()
			call.left.Store(step)
			first := give(&call, 1)
			reached = call.Err() != nil
			if err := errors.Join(give(t.Context(), 1), n.Seal.Ready()); err != nil {
				t.Errorf("after a call that ended with %v: %v", first, err)
			}
		})
	}
}

// failsOnce is a token that does not take the first master.
type failsOnce struct {
	hsm.Token
	failed atomic.Bool
}

func (f *failsOnce) ImportMaster(ctx context.Context, m *hsm.Master, keep *hsm.Persistence) error {
	if !f.failed.Swap(true) {
		return errors.New("the device is busy")
	}
	return f.Token.ImportMaster(ctx, m, keep)
}

// TestAFailedUnsealKeepsTheEarlierShares: their custodians were told that their part is done.
func TestAFailedUnsealKeepsTheEarlierShares(t *testing.T) {
	n, give := unsealing(t, func(cfg *vault.Config) { cfg.Token = &failsOnce{Token: cfg.Token} })
	if err := give(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if give(t.Context(), 1) == nil {
		t.Fatal("the token's failure was not told")
	}
	if err := errors.Join(give(t.Context(), 1), n.Seal.Ready()); err != nil {
		t.Error(err)
	}
}

// overtaken is a token at which something happens while a share is being opened.
type overtaken struct {
	hsm.Token
	meanwhile atomic.Pointer[func()]
}

func (o *overtaken) Exchange() ecdh.KeyExchanger {
	if f := o.meanwhile.Swap(nil); f != nil {
		(*f)()
	}
	return o.Token.Exchange()
}

// TestAShareTooManyLeavesNoVerdict: the log takes a verdict after an unseal for a restart of the node, and keeps the ceremony open.
func TestAShareTooManyLeavesNoVerdict(t *testing.T) {
	var token overtaken
	n, give := unsealing(t, func(cfg *vault.Config) { token.Token, cfg.Token = cfg.Token, &token })
	others := func() {
		if err := errors.Join(give(t.Context(), 0), give(t.Context(), 1)); err != nil {
			t.Error(err)
		}
	}
	token.meanwhile.Store(&others)
	if err := errors.Join(give(t.Context(), 2), n.Seal.Ready()); err != nil {
		t.Fatal(err)
	}
	if open, _ := n.Replica.State().Ceremonies().Open(fsm.PurposeUnseal); len(open.Verdicts) != 2 {
		t.Errorf("the log has %+v", open.Verdicts)
	}
}
