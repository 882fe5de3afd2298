package api

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

func signInput(data []byte, prehashed bool, scheme string) hsm.SignInput {
	in := hsm.SignInput{Scheme: hsm.Scheme(scheme), Prehashed: prehashed}
	if prehashed {
		in.Digest = data
	} else {
		in.Message = data
	}
	return in
}

// Sign implements vaultpb.CryptoServer.
func (s cryptoServer) Sign(ctx context.Context, r *vaultpb.SignRequest) (*vaultpb.SignReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.SignReply, error) {
		o, err := s.vault.Crypto.Sign(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()), signInput(r.GetData(), r.GetPrehashed(), r.GetScheme()))
		return &vaultpb.SignReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), Scheme: string(o.Scheme), Signature: o.Bytes,
			Node: s.node, Index: o.Index,
		}, err
	})
}

func (s cryptoServer) verifyReply(o vault.Output, valid, strict bool, err error) (*vaultpb.VerifyReply, error) {
	if err == nil && valid && strict && o.Warning != "" {
		return nil, fmt.Errorf("%w: it verifies under version %d of key %s, but %s", guard.ErrKeyState, o.Version, o.Key, o.Warning)
	}
	return &vaultpb.VerifyReply{
		Valid: valid, Key: string(o.Key), Version: uint32(o.Version), Warning: o.Warning, Node: s.node, Index: o.Index,
	}, err
}

// Verify implements vaultpb.CryptoServer.
func (s cryptoServer) Verify(ctx context.Context, r *vaultpb.VerifyRequest) (*vaultpb.VerifyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.VerifyReply, error) {
		in := signInput(r.GetData(), r.GetPrehashed(), r.GetScheme())
		name, version := fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion())
		o, valid, err := s.vault.Crypto.VerifyWithReason(ctx, c, name, version, in, r.GetSignature(), r.GetReason())
		return s.verifyReply(o, valid, r.GetStrict(), err)
	})
}

// Mac implements vaultpb.CryptoServer.
func (s cryptoServer) Mac(ctx context.Context, r *vaultpb.MacRequest) (*vaultpb.MacReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.MacReply, error) {
		if err := s.checkForVault(ctx, c, fsm.OpMAC, r); err != nil {
			return nil, err
		}
		o, err := s.vault.Crypto.MAC(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()), r.GetData())
		return &vaultpb.MacReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), Mac: o.Bytes, Node: s.node, Index: o.Index,
			Checked: confirmChecks(r),
		}, err
	})
}

// VerifyMac implements vaultpb.CryptoServer.
func (s cryptoServer) VerifyMac(ctx context.Context, r *vaultpb.VerifyMacRequest) (*vaultpb.VerifyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.VerifyReply, error) {
		name, version := fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion())
		o, valid, err := s.vault.Crypto.VerifyMAC(ctx, c, name, version, r.GetData(), r.GetMac(), r.GetReason())
		return s.verifyReply(o, valid, r.GetStrict(), err)
	})
}

func bareFromPB(b *vaultpb.Bare) *vault.Bare {
	if b == nil {
		return nil
	}
	if len(b.GetAssociatedData()) == 0 {
		return unbound
	}
	return &vault.Bare{AssociatedData: b.GetAssociatedData()}
}

// unbound is shared by the bare ciphertexts without associated data, which saves each item of a batch an allocation.
var unbound = &vault.Bare{}

// Encrypt implements vaultpb.CryptoServer.
func (s cryptoServer) Encrypt(ctx context.Context, r *vaultpb.EncryptRequest) (*vaultpb.EncryptReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.EncryptReply, error) {
		if err := s.checkForVault(ctx, c, fsm.OpEncrypt, r); err != nil {
			return nil, err
		}
		o, err := s.vault.Crypto.Encrypt(ctx, c, fsm.KeyName(r.GetName()), vault.Plaintext{
			Bytes: r.GetPlaintext(), Context: r.GetContext(), Bare: bareFromPB(r.GetBare()), Version: fsm.Version(r.GetVersion()),
		})
		return &vaultpb.EncryptReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), Ciphertext: o.Bytes, Node: s.node, Index: o.Index,
			Checked: confirmChecks(r),
		}, err
	})
}

// Decrypt implements vaultpb.CryptoServer.
func (s cryptoServer) Decrypt(ctx context.Context, r *vaultpb.DecryptRequest) (*vaultpb.DecryptReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.DecryptReply, error) {
		if err := s.checkForVault(ctx, c, fsm.OpDecrypt, r); err != nil {
			return nil, err
		}
		o, err := s.vault.Crypto.Decrypt(ctx, c, fsm.KeyName(r.GetName()), vault.Ciphertext{
			Bytes: r.GetCiphertext(), Context: r.GetContext(), Bare: bareFromPB(r.GetBare()), Version: fsm.Version(r.GetVersion()), Reason: r.GetReason(),
		})
		return &vaultpb.DecryptReply{
			Key: string(o.Key), Version: uint32(o.Version), Plaintext: o.Bytes, Node: s.node, Index: o.Index, Checked: confirmChecks(r),
		}, err
	})
}

// Rewrap implements vaultpb.CryptoServer.
func (s cryptoServer) Rewrap(ctx context.Context, r *vaultpb.RewrapRequest) (*vaultpb.RewrapReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RewrapReply, error) {
		if err := s.checkForVault(ctx, c, fsm.OpRewrap, r); err != nil {
			return nil, err
		}
		o, from, err := s.vault.Crypto.Rewrap(ctx, c, fsm.KeyName(r.GetName()), vault.Ciphertext{
			Bytes: r.GetCiphertext(), Context: r.GetContext(), Bare: bareFromPB(r.GetBare()), Version: fsm.Version(r.GetVersion()), Reason: r.GetReason(),
		}, fsm.Version(r.GetToVersion()))
		return &vaultpb.RewrapReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), Ciphertext: o.Bytes, Node: s.node, Index: o.Index,
			FromVersion: uint32(from),
			Checked:     confirmChecks(r),
		}, err
	})
}

// GenerateDataKey implements vaultpb.CryptoServer.
func (s cryptoServer) GenerateDataKey(ctx context.Context, r *vaultpb.GenerateDataKeyRequest) (*vaultpb.GenerateDataKeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GenerateDataKeyReply, error) {
		if err := s.checkForVault(ctx, c, fsm.OpDataKey, r); err != nil {
			return nil, err
		}
		d, err := s.vault.Crypto.GenerateDataKey(ctx, c, fsm.KeyName(r.GetName()), r.GetBits(), vault.Plaintext{
			Context: r.GetContext(), Bare: bareFromPB(r.GetBare()), Version: fsm.Version(r.GetVersion()),
		})
		return &vaultpb.GenerateDataKeyReply{
			Key: string(d.Key), Version: uint32(d.Version), Plaintext: d.Plaintext, Ciphertext: d.Bytes, Node: s.node, Index: d.Index,
			Checked: confirmChecks(r),
		}, err
	})
}
