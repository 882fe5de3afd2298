package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ImportObject implements vaultpb.ObjectsServer.
func (s objectsServer) ImportObject(ctx context.Context, r *vaultpb.ImportObjectRequest) (*vaultpb.ObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectReply, error) {
		defer clear(r.GetSecret())
		return s.reply(s.vault.Objects.Import(ctx, c, fsm.RequestID(r.GetRequestId()), objects.Imported{
			Key: fsm.KeyName(r.GetKey()), State: fsm.StateNamed(r.GetState()), InitialAt: fsm.TimeOf(moment(r.GetInitialAt())),
			NewObject: objects.NewObject{
				Content: contentFromPB(r.GetContent()), Secret: r.GetSecret(), Attributes: each(r.GetAttributes(), attributeFromPB),
				ActivateAt: fsm.TimeOf(moment(r.GetActivateAt())), DeactivateAt: fsm.TimeOf(moment(r.GetDeactivateAt())),
			},
		}))
	})
}

// RenameObject implements vaultpb.ObjectsServer.
func (s objectsServer) RenameObject(ctx context.Context, r *vaultpb.RenameObjectRequest) (*vaultpb.ObjectReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectReply, error) {
		return s.reply(s.vault.Objects.Rename(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetKey(), r.GetNewName(), r.GetReason()))
	})
}

// GetObjectFolder implements vaultpb.ObjectsServer.
func (s objectsServer) GetObjectFolder(ctx context.Context, r *vaultpb.GetObjectFolderRequest) (*vaultpb.ObjectFolderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectFolderReply, error) {
		by, index, err := s.vault.Objects.UniqueNamesIn(ctx, c, r.GetFolder())
		return &vaultpb.ObjectFolderReply{Folder: r.GetFolder(), UniqueNames: by != "", DemandedBy: by, Index: index}, err
	})
}

// SetObjectFolder implements vaultpb.ObjectsServer.
func (s objectsServer) SetObjectFolder(ctx context.Context, r *vaultpb.SetObjectFolderRequest) (*vaultpb.ObjectFolderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectFolderReply, error) {
		command := fsm.SetObjectFolder{Folder: r.GetFolder(), UniqueNames: r.GetUniqueNames()}
		done, err := s.vault.Control.Order(ctx, c, fsm.RequestID(r.GetRequestId()), command)
		by := s.vault.Control.State().FolderRequiringUniqueNames(r.GetFolder())
		return &vaultpb.ObjectFolderReply{Folder: r.GetFolder(), UniqueNames: by != "", DemandedBy: by, Index: done.Index}, err
	})
}
