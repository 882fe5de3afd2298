// Package tang uses keys for the Tang protocol, by which Clevis unlocks disks. The protocol is in transport/tang.
//
// A client of Tang has no credential. The node checks its address against the key's networks, and then uses the key in its own name.
// The guard applies the key's state, class and budget as for any caller, and the usage log has the client's address.
package tang

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/tang/tangkey"
)

// Keys uses the Tang keys of a cluster.
type Keys struct {
	plane *control.Plane
	guard *guard.Guard
}

// New returns the Keys of a node.
func New(plane *control.Plane, g *guard.Guard) *Keys { return &Keys{plane: plane, guard: g} }

// Answer is the JSON for a client, with the index of the state that allowed it.
type Answer struct {
	Bytes []byte
	Index uint64
}

// finish lets nothing out unless both checks of the guard passed.
func finish(out Answer, s guard.Selected, err error) (Answer, error) {
	if err != nil {
		clear(out.Bytes)
		return Answer{}, err
	}
	out.Index = s.Index
	return out, nil
}

// CheckNetworks validates the networks of a key. t is nil for a key of another kind.
func CheckNetworks(t *fsm.Tang) error {
	if t == nil {
		return nil
	}
	for _, network := range t.Networks {
		if err := policy.CheckNetwork(network); err != nil {
			return fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
	}
	return nil
}

// settled runs find with this node's state. Before a refusal it catches up, because the key or version may be a moment old.
func (ks *Keys) settled(ctx context.Context, find func(*fsm.State) error) error {
	if find(ks.plane.State()) == nil {
		return nil
	}
	s, err := ks.plane.Current(ctx)
	if err != nil {
		return err
	}
	return find(s)
}

// tangKey finds a Tang key that answers an address. Other addresses cannot tell whether there is one.
func tangKey(s *fsm.State, name fsm.KeyName, from netip.Addr) (*fsm.Key, error) {
	k := s.KeyRecord(name)
	if k == nil || k.Tang == nil || !slices.ContainsFunc(k.Tang.Networks, func(network string) bool {
		p, err := netip.ParsePrefix(network)
		return err == nil && p.Contains(from)
	}) {
		return nil, fmt.Errorf("%w: no Tang key of this name answers %s", policy.ErrDenied, from)
	}
	return k, nil
}

// stillAnswers checks the address again. The guard may have waited for a newer state, in which the key has other networks.
func (ks *Keys) stillAnswers(name fsm.KeyName, from netip.Addr) error {
	_, err := tangKey(ks.plane.State(), name, from)
	return err
}

// SetNetworks replaces the networks of a machine's keys, and returns its exchange key when every node has the change.
func (ks *Keys) SetNetworks(ctx context.Context, c policy.Principal, id fsm.RequestID, set fsm.SetTangNetworks) (fsm.Key, uint64, error) {
	if err := CheckNetworks(&fsm.Tang{Networks: set.Networks}); err != nil {
		return fsm.Key{}, 0, err
	}
	r, err := ks.plane.Order(ctx, c, id, set)
	if err == nil {
		err = ks.plane.Settled(ctx, r.Barrier)
	}
	s := ks.plane.State()
	k, _ := s.Key(set.Name) // the command has found it, and a destroyed key leaves a record
	return k, s.Applied(), err
}

// tangVersion finds the version of a key that has a thumbprint.
func tangVersion(ctx context.Context, k *fsm.Key, thumbprint string) (fsm.Version, error) {
	for _, v := range slices.Backward(k.Versions) {
		if public, err := tangkey.ParsePublicKey(v.PublicKey); err == nil && public.HasThumbprint(thumbprint) {
			return v.Version, nil
		}
		if err := policy.PayForTrial(ctx, policy.Trial{}); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("%w: key %s has no version with this thumbprint", guard.ErrNotFound, k.Name)
}

func (ks *Keys) request(op fsm.Action, name fsm.KeyName, n fsm.Version) guard.Request {
	return guard.Request{Caller: ks.plane.Self(ks.plane.State()), Op: op, Name: name, Version: n}
}

// unattended refuses a key whose class demands an approval for each use: nobody could ask for it in a booting machine's name.
func unattended(s *fsm.State, k *fsm.Key) error {
	if class := s.Classes().Record(k.Class); class != nil && class.Approval(fsm.ApprovalUse).Quorum > 0 {
		return fmt.Errorf("%w: class %s demands it for each use, and a client of Tang cannot ask for it", guard.ErrNeedsApproval, k.Class)
	}
	return nil
}

// Recover multiplies a client's point, a JWK, with the version of an exchange key that has the thumbprint. It is one use of the key.
func (ks *Keys) Recover(ctx context.Context, from netip.Addr, name fsm.KeyName, thumbprint string, jwk []byte) (Answer, error) {
	policy.Note(ctx, fsm.OpTangRecover)
	var version fsm.Version
	err := ks.settled(ctx, func(s *fsm.State) error {
		k, err := tangKey(s, name, from)
		if err != nil {
			return err
		}
		if version, err = tangVersion(ctx, k, thumbprint); err != nil {
			return err
		}
		return unattended(s, k)
	})
	if err != nil {
		return Answer{}, err
	}
	point, err := tangkey.ParseJWK(jwk)
	if err != nil {
		return Answer{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	var out Answer
	request := ks.request(fsm.OpTangRecover, name, version)
	sel, err := ks.guard.Use(ctx, request, func(ctx context.Context, k guard.Key, s guard.Selected) error {
		public, err := tangkey.ParsePublicKey(s.Version.PublicKey)
		if err != nil {
			return err
		}
		product, err := tangkey.Multiply(public, point, func(peer []byte) ([]byte, error) { return k.Agree(ctx, peer) })
		if err == nil {
			out.Bytes, err = product.JWK()
		}
		return cmp.Or(ks.stillAnswers(name, from), err) // so that the usage log has no unlock
	})
	err = cmp.Or(err, ks.stillAnswers(name, from))
	if errors.Is(err, tangkey.ErrPoint) {
		err = fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return finish(out, sel, err)
}

// Advertise returns the primary versions of a machine's two keys as a JWS, which the primary signing version has signed.
// If a thumbprint names an earlier signing version, that one is listed and signs too: Clevis accepts a pinned key only so.
func (ks *Keys) Advertise(ctx context.Context, from netip.Addr, name fsm.KeyName, thumbprint string) (Answer, error) {
	policy.Note(ctx, fsm.OpTangAdvertise)
	var signer *fsm.Key
	var asked fsm.Version
	err := ks.settled(ctx, func(s *fsm.State) error {
		exchange, err := tangKey(s, name, from)
		if err != nil {
			return err
		}
		if signer, err = tangKey(s, name+fsm.TangSigner, from); err != nil {
			return err
		}
		if thumbprint != "" {
			if asked, err = tangVersion(ctx, signer, thumbprint); err != nil {
				return err
			}
		}
		return unattended(s, exchange)
	})
	if err != nil {
		return Answer{}, err
	}
	exchange, err := ks.guard.Inspect(ctx, ks.request(fsm.OpTangRecover, name, 0))
	if err != nil {
		return Answer{}, err
	}
	if state := exchange.Version.State; state != fsm.StateActive { // it still unlocks, but nothing new may be bound to it
		return Answer{}, fmt.Errorf("%w: key %s is %s; rotate it before you bind a volume", guard.ErrKeyState, name, state)
	}
	signers := []fsm.KeyVersion{signer.PrimaryVersion()}
	if earlier, found := signer.Version(asked); found && asked != signer.Primary {
		signers = append(signers, earlier)
	}
	return ks.sign(ctx, *exchange.Version, signer.Name, signers)
}

// sign makes the advertisement of an exchange key and of some versions of the signing key, each of which signs it.
func (ks *Keys) sign(ctx context.Context, exchange fsm.KeyVersion, signer fsm.KeyName, signers []fsm.KeyVersion) (Answer, error) {
	var public []tangkey.Point
	for _, v := range append([]fsm.KeyVersion{exchange}, signers...) {
		point, err := tangkey.ParsePublicKey(v.PublicKey)
		if err != nil { // only a destroyed version has none
			return Answer{}, fmt.Errorf("%w: %s version %d is %s", guard.ErrKeyState, signer, v.Version, v.State)
		}
		public = append(public, point)
	}
	advertisement, err := tangkey.Advertise(public[0], public[1:])
	if err != nil {
		return Answer{}, err
	}
	var signed guard.Selected
	for _, v := range signers {
		var der []byte
		request := ks.request(fsm.OpTangAdvertise, signer, v.Version)
		signed, err = ks.guard.Use(ctx, request, func(ctx context.Context, k guard.Key, _ guard.Selected) (err error) {
			der, err = k.Sign(ctx, hsm.SignInput{Message: advertisement.Message()})
			return err
		})
		if err == nil {
			err = advertisement.Add(der)
		}
		if err != nil {
			return Answer{}, err
		}
	}
	body, err := advertisement.JSON()
	return finish(Answer{Bytes: body}, signed, err)
}
