package api

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/policy"
)

type objectsServer struct {
	vaultpb.UnimplementedObjectsServer
	answering
}

func (s objectsServer) reply(k fsm.Key, index uint64, err error) (*vaultpb.ObjectReply, error) {
	if err != nil {
		return nil, err
	}
	return &vaultpb.ObjectReply{Key: keysServer{answering: s.answering}.keyWithUses(k), Index: index}, nil
}

// CreateObject implements vaultpb.ObjectsServer.
func (s objectsServer) CreateObject(ctx context.Context, r *vaultpb.CreateObjectRequest) (*vaultpb.ObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectReply, error) {
		defer clear(r.GetSecret())
		return s.reply(s.vault.Objects.Create(ctx, c, fsm.RequestID(r.GetRequestId()), objects.NewObject{
			Folder: r.GetFolder(), Content: contentFromPB(r.GetContent()), Secret: r.GetSecret(),
			Attributes: each(r.GetAttributes(), attributeFromPB),
			ActivateAt: fsm.TimeOf(moment(r.GetActivateAt())), DeactivateAt: fsm.TimeOf(moment(r.GetDeactivateAt())),
			Replaces: r.GetReplaces(), Revision: r.GetReplacesRevision(),
		}))
	})
}

// GetObject implements vaultpb.ObjectsServer.
func (s objectsServer) GetObject(ctx context.Context, r *vaultpb.ObjectRequest) (*vaultpb.ObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectReply, error) {
		return s.reply(s.vault.Objects.Get(ctx, c, r.GetKey()))
	})
}

// FetchObject implements vaultpb.ObjectsServer.
func (s objectsServer) FetchObject(ctx context.Context, r *vaultpb.ObjectRequest) (*vaultpb.FetchObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.FetchObjectReply, error) {
		f, err := s.vault.Objects.Fetch(ctx, c, r.GetKey())
		return &vaultpb.FetchObjectReply{Id: string(f.ID), Content: contentToPB(f.Content), Secret: f.Secret, Index: f.Index}, err
	})
}

// LocateObjects implements vaultpb.ObjectsServer.
func (s objectsServer) LocateObjects(ctx context.Context, r *vaultpb.LocateObjectsRequest) (*vaultpb.LocateObjectsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.LocateObjectsReply, error) {
		f := fsm.ObjectFilter{
			ID: fsm.KeyID(r.GetId()), Type: fsm.ObjectType(r.GetType()), Algorithm: r.GetAlgorithm(), Bits: r.GetBits(), UsageMask: r.GetUsageMask(),
			State: fsm.StateNamed(r.GetState()), From: fsm.TimeOf(moment(r.GetCreatedFrom())), Until: fsm.TimeOf(moment(r.GetCreatedUntil())),
			Attributes: each(r.GetAttributes(), attributeFromPB),
		}
		if r.GetState() != "" && f.State == fsm.StateUnknown {
			return nil, fmt.Errorf("%w: %.40q is not a state", control.ErrInvalid, r.GetState())
		}
		found, err := s.vault.Objects.Locate(ctx, c, f, int(r.GetOffset()), int(r.GetLimit()))
		ids := each(found.IDs, func(id fsm.KeyID) string { return string(id) })
		return &vaultpb.LocateObjectsReply{Ids: ids, Total: uint32(found.Total), Index: found.Index}, err
	})
}

// costOfLocate tells a search by name, which reads a few records, from one that reads a whole folder.
func costOfLocate(request proto.Message) pipeline.Cost {
	r, _ := request.(*vaultpb.LocateObjectsRequest)
	if slices.ContainsFunc(r.GetAttributes(), func(a *vaultpb.ObjectAttribute) bool { return a.GetName() == fsm.AttributeName }) {
		return pipeline.Lookup
	}
	return pipeline.Heavy
}

// objectChange is a request that changes one object.
type objectChange interface {
	GetRequestId() string
	GetKey() string
}

func (s objectsServer) change(ctx context.Context, r objectChange, command func(fsm.KeyName) fsm.Command) (*vaultpb.ObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectReply, error) {
		return s.reply(s.vault.Objects.Change(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetKey(), command))
	})
}

// UpdateObject implements vaultpb.ObjectsServer.
func (s objectsServer) UpdateObject(ctx context.Context, r *vaultpb.UpdateObjectRequest) (*vaultpb.ObjectReply, error) {
	return s.change(ctx, r, func(name fsm.KeyName) fsm.Command {
		return fsm.UpdateObject{
			Name: name, Revision: r.GetRevision(), Attributes: each(r.GetAttributes(), attributeFromPB), Activate: r.GetActivate(),
			ActivateAt: fsm.TimeOf(moment(r.GetActivateAt())), DeactivateAt: fsm.TimeOf(moment(r.GetDeactivateAt())),
		}
	})
}

// DestroyObject implements vaultpb.ObjectsServer.
func (s objectsServer) DestroyObject(ctx context.Context, r *vaultpb.ChangeObjectRequest) (*vaultpb.ObjectReply, error) {
	return s.change(ctx, r, func(name fsm.KeyName) fsm.Command {
		if r.GetHide() {
			return fsm.DestroyObject{Name: name, Hide: true, Reason: r.GetReason()}
		}
		return fsm.DestroyObject{Name: name}
	})
}

// RestoreObject implements vaultpb.ObjectsServer.
func (s objectsServer) RestoreObject(ctx context.Context, r *vaultpb.ChangeObjectRequest) (*vaultpb.ObjectReply, error) {
	return s.change(ctx, r, func(name fsm.KeyName) fsm.Command { return fsm.RestoreObject{Name: name, Reason: r.GetReason()} })
}

// addObject marks a key that is a KMIP object. now decides the state that its clients see.
func addObject(pb *vaultpb.Key, k *fsm.Key, now fsm.Time) {
	o := k.Object
	if o == nil {
		return
	}
	pb.Object = &vaultpb.Object{
		Content: contentToPB(o.Content), State: k.ObjectState(now).String(), Attributes: each(o.Attributes, attributeToPB),
		Registered: o.Registered, Digest: o.Digest, ActivateAt: stamp(o.ActivateAt), DeactivateAt: stamp(o.DeactivateAt),
		DestroyedAt: stamp(o.DestroyedAt), ChangedAt: stamp(o.ChangedAt), Revision: o.Revision,
		Replaces: string(o.Replaces), ReplacedBy: string(o.ReplacedBy),
		Hidden: o.Hidden, Identifier: o.Identifier, InitialAt: stamp(o.InitialAt),
	}
}

// addObjectStanding adds what the rest of the state says of an object.
func addObjectStanding(pb *vaultpb.Object, s *fsm.State, k *fsm.Key, now fsm.Time) {
	if pb == nil {
		return
	}
	shown := s.ShownState(k, now)
	pb.State, pb.Suspended, pb.DuplicateName = shown.String(), shown != k.ObjectState(now), s.SharesName(k)
}

func contentToPB(c fsm.Content) *vaultpb.ObjectContent {
	return &vaultpb.ObjectContent{
		Type: uint32(c.Type), Format: c.Format, Algorithm: c.Algorithm, Bits: c.Bits, UsageMask: c.UsageMask, SecretType: c.SecretType,
	}
}

func contentFromPB(c *vaultpb.ObjectContent) fsm.Content {
	return fsm.Content{
		Type: fsm.ObjectType(c.GetType()), Format: c.GetFormat(), Algorithm: c.GetAlgorithm(), Bits: c.GetBits(),
		UsageMask: c.GetUsageMask(), SecretType: c.GetSecretType(),
	}
}

func attributeToPB(a fsm.Attribute) *vaultpb.ObjectAttribute {
	return &vaultpb.ObjectAttribute{Name: a.Name, Index: a.Index, Type: a.Type, Value: slices.Clone(a.Value), Uri: a.URI}
}

func attributeFromPB(a *vaultpb.ObjectAttribute) fsm.Attribute {
	return fsm.Attribute{Name: a.GetName(), Index: a.GetIndex(), Type: a.GetType(), Value: a.GetValue(), URI: a.GetUri()}
}
