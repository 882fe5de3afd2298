package custody_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"io"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// cluster is a real one that has no master at first. The lines to it can be made to lie, as a node might that somebody else controls.
type cluster struct {
	*transporttest.Cluster
	api vaultpb.CeremoniesClient // as the administrator

	refuse func(method string) error         // asked before each call
	outage atomic.Int32                      // calls that are answered "unavailable" first
	given  []string                          // nodes for which shares were handed over
	give   func(*vaultpb.SubmitShareRequest) // applied to what is handed over
	lie    func(*vaultpb.Ceremony)           // applied to every ceremony that is shown
	master func(*vaultpb.Master)             // applied to the master that is shown
	chain  func(*vaultpb.GetRostersReply)    // applied to the rosters that are shown

	views func(nonce []byte, r *vaultpb.GetViewsReply) // applied to what the nodes say of the members
}

func newCluster(t *testing.T, names ...fsm.NodeID) *cluster {
	t.Helper()
	c := &cluster{Cluster: transporttest.Serve(t, vaulttest.Found(t, names...))}
	c.api = vaultpb.NewCeremoniesClient(c.dial(nil))
	return c
}

func (c *cluster) dial(change func(*client.Config)) grpc.ClientConnInterface {
	return line{c.Client(change), c}
}

// as calls with a custodian's own key: an appointment is no administrator's business.
func (c *cluster) as(t *testing.T, h *custodian.Holder) vaultpb.CeremoniesClient {
	t.Helper()
	return vaultpb.NewCeremoniesClient(c.dial(func(cfg *client.Config) {
		var err error
		if cfg.Certificate, err = pki.Custodian(c.ID, string(h.Name()), holderKey{h}); err != nil {
			t.Fatal(err)
		}
	}))
}

// holderKey is a custodian's key as crypto wants it.
type holderKey struct{ h *custodian.Holder }

func (k holderKey) Public() crypto.PublicKey { return ed25519.PublicKey(k.h.Public().SigningKey) }

func (k holderKey) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	return k.h.Sign(message), nil
}

func (c *cluster) state() *fsm.State { return c.Node("n1").Replica.State() }

// end has a custodian end the ceremony of a purpose that is open.
func (c *cluster) end(t *testing.T, h *custodian.Holder, p fsm.Purpose, reason string) error {
	t.Helper()
	open, ok := c.state().Ceremonies().Open(p)
	if !ok {
		t.Errorf("no %s is open", p)
	}
	_, err := c.as(t, h).AbortCeremony(within(t), &vaultpb.AbortCeremonyRequest{RequestId: string(vaulttest.Request()), Ceremony: string(open.ID), Reason: reason})
	return err
}

func (c *cluster) remove(t *testing.T, id fsm.NodeID) {
	t.Helper()
	if _, err := c.Node("n1").Members.ChangeNode(t.Context(), c.Admin, vaulttest.Request(), members.NodeChange{Node: id, Action: members.NodeRemove, Reason: "test"}); err != nil {
		t.Fatal(err)
	}
}

// line is a client's connection.
type line struct {
	grpc.ClientConnInterface
	c *cluster
}

// Invoke implements grpc.ClientConnInterface.
func (l line) Invoke(ctx context.Context, method string, in, out any, opts ...grpc.CallOption) error {
	if l.c.outage.Add(-1) >= 0 {
		return status.Error(codes.Unavailable, "no leader")
	}
	if l.c.refuse != nil {
		if err := l.c.refuse(method); err != nil {
			return err
		}
	}
	if r, ok := in.(*vaultpb.SubmitShareRequest); ok {
		for _, s := range r.GetShares() {
			l.c.given = append(l.c.given, s.GetNode())
		}
		if l.c.give != nil {
			l.c.give(r)
		}
	}
	err := l.ClientConnInterface.Invoke(ctx, method, in, out, opts...)
	if r, ok := out.(interface{ GetCeremony() *vaultpb.Ceremony }); ok && l.c.lie != nil && err == nil {
		l.c.lie(r.GetCeremony())
	}
	if r, ok := out.(*vaultpb.ListCeremoniesReply); ok && l.c.lie != nil && err == nil {
		for _, m := range r.GetCeremonies() {
			l.c.lie(m)
		}
	}
	if r, ok := out.(*vaultpb.GetRostersReply); ok && l.c.master != nil && err == nil {
		l.c.master(r.GetMaster())
	}
	if r, ok := out.(*vaultpb.GetRostersReply); ok && l.c.chain != nil && err == nil {
		l.c.chain(r)
	}
	if r, ok := out.(*vaultpb.GetViewsReply); ok && l.c.views != nil && err == nil {
		l.c.views(in.(*vaultpb.GetViewsRequest).GetNonce(), r)
	}
	return err
}
