package api

import (
	"bytes"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// as runs a call with the caller's identity; every method goes through it.
func as[R any](ctx context.Context, do func(policy.Principal) (R, error)) (R, error) {
	c, err := pipeline.Caller(ctx)
	if err != nil {
		var none R
		return none, err
	}
	return do(c)
}

// order has a command, which has nothing but what the client said, carried out for a call that shows nothing of what it is about.
func (a answering) order(ctx context.Context, r interface{ GetRequestId() string }, cmd fsm.Command) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		done, err := a.vault.Control.Order(ctx, c, fsm.RequestID(r.GetRequestId()), cmd)
		return &vaultpb.OrderReply{Index: done.Index}, err
	})
}

func (s keysServer) keyReply(k fsm.Key, index uint64, err error) (*vaultpb.KeyReply, error) {
	if err != nil {
		return nil, err
	}
	return &vaultpb.KeyReply{Key: s.keyWithUses(k), Index: index}, nil
}

// warnOfFunds adds a warning if the key's schedule changes or ends an address that may hold funds.
func warnOfFunds(reply *vaultpb.KeyReply, err error) (*vaultpb.KeyReply, error) {
	if risk := advice.AddressRisk(reply.GetKey()); risk != "" {
		reply.Warnings = append(reply.Warnings, risk)
	}
	return reply, err
}

// warnOfClass is for a key that has just entered its class.
func warnOfClass(reply *vaultpb.KeyReply, err error) (*vaultpb.KeyReply, error) {
	if warning := advice.DestroyedByClass(reply.GetKey()); warning != "" {
		reply.Warnings = append(reply.Warnings, warning)
	}
	return warnOfFunds(reply, err)
}

// CreateKey implements vaultpb.KeysServer.
func (s keysServer) CreateKey(ctx context.Context, r *vaultpb.CreateKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		return warnOfClass(s.keyReply(s.vault.Keys.Create(ctx, c, fsm.RequestID(r.GetRequestId()), newKeyFromPB(r))))
	})
}

// GetKey implements vaultpb.KeysServer.
func (s keysServer) GetKey(ctx context.Context, r *vaultpb.GetKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		policy.Note(ctx, fsm.ReadKey)
		if err := s.checkMount(ctx, c, r.GetChecks()); err != nil {
			return nil, err
		}
		k, index, err := s.vault.Control.Key(ctx, c, fsm.KeyName(r.GetName()))
		if err == nil {
			err = checkKey(&k, r.GetChecks())
		}
		checked := confirmChecks(r)
		if err == nil && r.GetBrief() && !k.Destroyed() { // a tombstone has no kind, which callers then infer from other fields
			return &vaultpb.KeyReply{Key: briefKeyToPB(&k), Index: index, Checked: checked}, nil
		}
		if err == nil && k.Barrier.State == fsm.BarrierPending && s.vault.Control.CatchUpBriefly(ctx) {
			k, index, err = s.vault.Control.Key(ctx, c, k.Name) // another node may have told the caller that the change is in force
		}
		if err == nil && r.GetStored() {
			pb, err := s.storedKeyWithPublicKeys(k)
			return &vaultpb.KeyReply{Key: pb, Index: index, Checked: checked}, err
		}
		reply, err := s.keyReply(k, index, err)
		if err != nil {
			return nil, err
		}
		reply.Checked, reply.Key.Decoy = checked, s.vault.Misuse.ShowsDecoy(c, k.Name)
		addKeepers(reply.GetKey(), s.vault.Control.State(), c, &k)
		for _, v := range k.Versions {
			if v.StolenTwin(s.vault.Control.State()) {
				reply.StolenTwins = append(reply.StolenTwins, uint32(v.Version))
			}
		}
		if r.GetTwins() {
			reply.SamePrivateKey = s.vault.Keys.Twins(c, k)
		}
		return reply, nil
	})
}

func (s keysServer) storedKeyWithPublicKeys(k fsm.Key) (*vaultpb.Key, error) {
	pb := storedKeyToPB(s.vault.Control.State(), k)
	if !hsm.Algorithm(k.Algorithm).Asymmetric() {
		return pb, nil
	}
	for i, v := range pb.GetVersions() {
		v.PublicKey = bytes.Clone(k.Versions[i].PublicKey)
	}
	return pb, s.vault.Control.CheckKey(k.Name) // nobody could use what a damaged public key has encrypted
}

// ListKeyNames implements vaultpb.KeysServer.
func (s keysServer) ListKeyNames(ctx context.Context, r *vaultpb.ListKeyNamesRequest) (*vaultpb.ListKeyNamesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListKeyNamesReply, error) {
		p, err := s.vault.Keys.Names(ctx, c, string(folderFromPB(r.GetFolder())), r.GetAfter(), r.GetLimit())
		return &vaultpb.ListKeyNamesReply{Names: p.Names, Stopped: p.Stopped, NextAfter: p.Next, Index: p.Index}, err
	})
}

// ListKeys implements vaultpb.KeysServer.
func (s keysServer) ListKeys(ctx context.Context, r *vaultpb.ListKeysRequest) (*vaultpb.ListKeysReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListKeysReply, error) {
		p, err := s.vault.Keys.List(ctx, c, filterFromPB(r), r.GetPageToken(), int(r.GetPageSize()))
		reply := &vaultpb.ListKeysReply{NextPageToken: p.Next, Index: p.Index, Total: p.Total}
		size := 0
		for i, k := range p.Keys {
			var pb *vaultpb.Key
			switch {
			case r.GetBrief():
				pb = briefKeyToPB(&k)
				pb.CreatedAt = stamp(k.CreatedAt)
			case r.GetStored():
				pb = storedKeyToPB(s.vault.Control.State(), k)
			default:
				pb = s.keyWithUses(k)
			}
			pb.Decoy = s.vault.Misuse.ShowsDecoy(c, k.Name)
			if size += proto.Size(pb); size > pipeline.MaxReply/2 && i > 0 { // keys with many labels and versions: the rest is on the next page
				reply.NextPageToken = p.After(i - 1)
				break
			}
			reply.Items = append(reply.Items, pb)
		}
		return reply, err
	})
}

// KeyHistory implements vaultpb.KeysServer.
func (s keysServer) KeyHistory(ctx context.Context, r *vaultpb.KeyHistoryRequest) (*vaultpb.EventList, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.EventList, error) {
		p, err := s.vault.Record.History(ctx, c, fsm.KeyName(r.GetName()), r.GetPageToken(), int(r.GetPageSize()))
		return eventsToPB(p), err
	})
}

// RotateKey implements vaultpb.KeysServer.
func (s keysServer) RotateKey(ctx context.Context, r *vaultpb.RotateKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		id, name, at := fsm.RequestID(r.GetRequestId()), fsm.KeyName(r.GetName()), moment(r.GetActivateAt())
		if public := r.GetPublicKey(); len(public) != 0 {
			return s.keyReply(s.vault.Keys.RotatePublic(ctx, c, id, name, public, at, r.GetSuspended()))
		}
		return s.keyReply(s.vault.Keys.Rotate(ctx, c, id, name, at, r.GetSuspended()))
	})
}

// UpdateKey implements vaultpb.KeysServer.
func (s keysServer) UpdateKey(ctx context.Context, r *vaultpb.UpdateKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		if r.Decoy != nil {
			return s.setDecoy(ctx, c, r)
		}
		if len(r.GetTangNetworks()) > 0 {
			return s.setTangNetworks(ctx, c, r)
		}
		k, still, index, err := s.vault.Keys.Update(ctx, c, fsm.RequestID(r.GetRequestId()), updateFromPB(r))
		reply, err := s.keyReply(k, index, err)
		if err == nil {
			reply.Key.Decoy = s.vault.Misuse.ShowsDecoy(c, k.Name)
			reply.StillAdmitted = each(still, func(a vault.Admitted) *vaultpb.StillAdmitted {
				return &vaultpb.StillAdmitted{User: a.User, Through: a.Through, Some: a.Some}
			})
		}
		return warnOfFunds(reply, err)
	})
}

// SetKeyClass implements vaultpb.KeysServer.
func (s keysServer) SetKeyClass(ctx context.Context, r *vaultpb.SetKeyClassRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		return warnOfClass(s.keyReply(s.vault.Keys.Order(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.KeyName(r.GetName()), fsm.SetKeyClass{
			Name: fsm.KeyName(r.GetName()), Class: r.GetClass(), Reason: r.GetReason(),
		})))
	})
}

// CheckKeyChange implements vaultpb.KeysServer.
func (s keysServer) CheckKeyChange(ctx context.Context, r *vaultpb.ChangeKeyRequest) (*vaultpb.CheckKeyChangeReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CheckKeyChangeReply, error) {
		tried, err := s.vault.Keys.Check(ctx, c, changeFromPB(r))
		if tried.Refused != nil || err != nil {
			return &vaultpb.CheckKeyChangeReply{
				Refused: fmt.Sprint(tried.Refused), NeedsOverride: tried.NeedsOverride, NeedsUnneeded: tried.NeedsUnneeded, Index: tried.Index,
			}, err
		}
		return &vaultpb.CheckKeyChangeReply{Needs: each(tried.Needs.Rules, approvalToPB), Key: keyToPB(tried.Key), Index: tried.Index}, nil
	})
}

// ChangeKey implements vaultpb.KeysServer.
func (s keysServer) ChangeKey(ctx context.Context, r *vaultpb.ChangeKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		k, index, err := s.vault.Keys.Change(ctx, c, fsm.RequestID(r.GetRequestId()), changeFromPB(r))
		reply, err := s.keyReply(k, index, err)
		if err == nil {
			reply.SamePrivateKey = s.vault.Keys.Twins(c, k)
			reply.Warnings = issuer.StillTrusted(&k, s.vault.Control.State().Time())
		}
		return reply, err
	})
}

// GetPublicKey implements vaultpb.KeysServer.
func (s keysServer) GetPublicKey(ctx context.Context, r *vaultpb.GetPublicKeyRequest) (*vaultpb.PublicKeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.PublicKeyReply, error) {
		k, v, index, err := s.vault.Crypto.PublicKey(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()))
		return &vaultpb.PublicKeyReply{
			Key: string(k.Name), Version: uint32(v.Version), Algorithm: k.Algorithm, Pem: hsm.PublicKeyPEM(v.PublicKey), State: v.State.String(), Index: index,
		}, err
	})
}
