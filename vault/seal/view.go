package seal

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// kindView is a call between nodes.
const kindView = "view"

// viewNonceSize is that of a nonce for which nodes sign: long enough that nobody meets one twice.
const viewNonceSize = 32

type viewQuery struct {
	Nonce []byte `cbor:"nonce"`
}

// SignedView is what a node says of the members, with the signature of its identity key; or Error says why it gave none.
type SignedView struct {
	View      fsm.View `cbor:"view"`
	Signature []byte   `cbor:"signature"`
	Error     string   `cbor:"-"`
}

// Views asks every node of the roster that is a member for its signed view. This node is believed nothing by that: who asks checks the signatures.
func (k *Keeper) Views(ctx context.Context, c policy.Principal, nonce []byte) (views []SignedView, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	if len(nonce) != viewNonceSize {
		return nil, 0, fmt.Errorf("%w: a nonce of %d bytes, %d are needed", control.ErrInvalid, len(nonce), viewNonceSize)
	}
	roster, _ := s.Roster()
	answers := control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) *SignedView {
		if !control.Enrolled(s, roster, n.ID) {
			return nil
		}
		v, err := control.Ask[SignedView](ctx, k.plane, n.ID, kindView, viewQuery{nonce})
		if err != nil {
			v = SignedView{View: fsm.View{Node: n.ID}, Error: err.Error()}
		}
		return &v
	})
	for _, v := range answers {
		if v != nil {
			views = append(views, *v)
		}
	}
	return views, s.Applied(), nil
}

// signView is each node's side: a read index first, so that whoever left before the question is not in the answer.
func (k *Keeper) signView(ctx context.Context, q viewQuery) (SignedView, error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return SignedView{}, err
	}
	if len(q.Nonce) != viewNonceSize {
		return SignedView{}, fmt.Errorf("%w: a nonce of %d bytes, %d are needed", control.ErrInvalid, len(q.Nonce), viewNonceSize)
	}
	v := s.View(k.plane.Node)
	digest := sha256.Sum256(fsm.ViewMessage(s.ClusterID(), q.Nonce, v))
	signature, err := k.cfg.Token.Identity().Sign(rand.Reader, digest[:], crypto.SHA256)
	if err != nil {
		return SignedView{}, fmt.Errorf("signing the view of the members: %w", err)
	}
	return SignedView{View: v, Signature: signature}, nil
}
