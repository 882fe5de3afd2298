package seal

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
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
	// Mode has a signature of its own, because custodians' programs up to 0.3 verify the view without it.
	Mode          Mode   `cbor:"mode,omitempty"`
	ModeSignature []byte `cbor:"mode_signature,omitempty"`
	// Enrolled: the node is in the roster. Of other nodes only the mode counts, for custodians who are about to admit them.
	Enrolled bool `cbor:"-"`
	// HSM is the model of the node's token. It comes from the state of the node that collects the views.
	HSM string `cbor:"-"`
}

// Views asks every member that may hold a share for its signed view. The caller need not trust this node, and checks the signatures.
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
		if n.Witness || n.RemovedAt != 0 {
			return nil
		}
		v, err := control.Ask[SignedView](ctx, k.plane, n.ID, kindView, viewQuery{nonce})
		if err != nil {
			v = SignedView{View: fsm.View{Node: n.ID}, Error: err.Error()}
		}
		v.Enrolled, v.HSM = control.Enrolled(s, roster, n.ID), n.Device.HSM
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
	v := SignedView{View: s.View(k.plane.Node), Mode: k.cfg.Mode}
	if v.Signature, err = k.sign(fsm.ViewMessage(s.ClusterID(), q.Nonce, v.View)); err != nil {
		return SignedView{}, fmt.Errorf("signing the view of the members: %w", err)
	}
	if v.ModeSignature, err = k.sign(ceremony.SealModeMessage(s.ClusterID(), q.Nonce, k.plane.Node, string(v.Mode))); err != nil {
		return SignedView{}, fmt.Errorf("signing the seal mode: %w", err)
	}
	return v, nil
}

func (k *Keeper) sign(message []byte) ([]byte, error) {
	digest := sha256.Sum256(message)
	return k.cfg.Token.Identity().Sign(rand.Reader, digest[:], crypto.SHA256)
}
