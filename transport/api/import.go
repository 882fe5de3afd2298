package api

import (
	"context"
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// CreateImportKey implements vaultpb.KeysServer.
func (s keysServer) CreateImportKey(ctx context.Context, r *vaultpb.CreateImportKeyRequest) (*vaultpb.ImportKeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ImportKeyReply, error) {
		form, err := optionalForm(r.GetForm())
		if err != nil {
			return nil, err
		}
		var k vault.ImportKey
		switch name, alg := fsm.KeyName(r.GetName()), hsm.Algorithm(r.GetAlgorithm()); {
		case r.GetShortLived():
			k, err = s.vault.Keys.CreateShortLivedImportKey(ctx, c, name, alg, form, r.GetAnyForm())
		case r.GetAnyForm():
			k, err = s.vault.Keys.CreateAnyImportKey(ctx, c, name, alg, form)
		default:
			k, err = s.vault.Keys.CreateImportKey(ctx, c, name, alg, form)
		}
		if err != nil {
			return nil, err
		}
		return &vaultpb.ImportKeyReply{
			Id: k.ID, Node: string(k.Node), Name: string(k.Name), Algorithm: string(k.Algorithm), Form: string(k.Form),
			PublicKey: hsm.PublicKeyPEM(k.PublicKey), ExpiresAt: timestamppb.New(k.ExpiresAt), Index: k.Index,
			Fingerprint: fsm.Fingerprint(sha256.Sum256(k.PublicKey)).String(), InDevice: k.InDevice, Warning: k.Warning,
		}, nil
	})
}

// ImportKey implements vaultpb.KeysServer.
func (s keysServer) ImportKey(ctx context.Context, r *vaultpb.ImportKeyRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		if public := r.GetPublicKey(); len(public) != 0 {
			if r.GetImportKey() != "" || len(r.GetWrapped()) != 0 || r.GetNextVersion() || r.GetSource() != "" {
				return nil, fmt.Errorf("%w: import either a public key or wrapped material, not both", control.ErrInvalid)
			}
			return s.keyReply(s.vault.Keys.ImportPublic(ctx, c, fsm.RequestID(r.GetRequestId()), newKeyFromPB(r.GetKey()), public))
		}
		form, err := optionalForm(r.GetForm())
		if err != nil {
			return nil, err
		}
		var reply *vaultpb.KeyReply
		var untried []string
		w := vault.Wrapped{ImportKey: r.GetImportKey(), Bytes: r.GetWrapped(), Form: form, Warnings: &untried}
		w.Source, w.Version = r.GetSource(), fsm.Version(r.GetSourceVersion())
		if k := r.GetKey(); r.GetNextVersion() {
			reply, err = s.keyReply(s.vault.Keys.ImportVersion(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.KeyName(k.GetName()),
				hsm.Algorithm(k.GetAlgorithm()), w))
		} else {
			reply, err = s.keyReply(s.vault.Keys.Import(ctx, c, fsm.RequestID(r.GetRequestId()), newKeyFromPB(k), w))
		}
		if err == nil {
			reply.Warnings = untried
		}
		if r.GetNextVersion() {
			return warnOfFunds(reply, err)
		}
		return warnOfClass(reply, err)
	})
}

func optionalForm(name string) (hsm.Form, error) {
	if name == "" {
		return "", nil
	}
	return hsm.ParseForm(name)
}
