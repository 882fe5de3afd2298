package api

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

type walletsServer struct {
	vaultpb.UnimplementedWalletsServer
	answering
}

// CreateWallet implements vaultpb.WalletsServer.
func (s walletsServer) CreateWallet(ctx context.Context, r *vaultpb.CreateWalletRequest) (*vaultpb.WalletReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletReply, error) {
		rules, err := rulesFromPB(r.GetRules())
		if err != nil {
			return nil, err
		}
		key := vault.NewKey{
			Name: fsm.KeyName(r.GetName()), Class: r.GetClass(), Labels: each(r.GetLabels(), labelFromPB),
			Metadata: fsm.Metadata{Description: r.GetDescription()},
		}
		spec := wallet.Spec{
			Chain: fsm.Family(r.GetChain()), Network: r.GetNetwork(), Script: r.GetScript(), HD: r.GetHd(), XPub: r.GetXpub(), Rules: rules,
		}
		var untried []string
		w := vault.Wrapped{ImportKey: r.GetImportKey(), Bytes: r.GetWrapped(), Warnings: &untried}
		if _, err := s.vault.Keys.CreateWallet(ctx, c, fsm.RequestID(r.GetRequestId()), key, spec, w); err != nil {
			return nil, err
		}
		reply, err := walletReply(s.vault.Wallets.Written(ctx, key.Name))
		if err == nil {
			reply.Warnings = append(reply.Warnings, untried...)
		}
		return reply, err
	})
}

// GetWallet implements vaultpb.WalletsServer.
func (s walletsServer) GetWallet(ctx context.Context, r *vaultpb.GetWalletRequest) (*vaultpb.WalletReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletReply, error) {
		return walletReply(s.vault.Wallets.Get(ctx, c, fsm.KeyName(r.GetName())))
	})
}

// ListWallets implements vaultpb.WalletsServer.
func (s walletsServer) ListWallets(ctx context.Context, r *vaultpb.ListWalletsRequest) (*vaultpb.ListWalletsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListWalletsReply, error) {
		page, err := s.vault.Wallets.List(ctx, c, r.GetSignable(), r.GetPageToken(), int(r.GetPageSize()))
		return &vaultpb.ListWalletsReply{Items: each(page.Wallets, listedWalletToPB), NextPageToken: page.Next, Index: page.Index}, err
	})
}

// GetWalletAddress implements vaultpb.WalletsServer.
func (s walletsServer) GetWalletAddress(ctx context.Context, r *vaultpb.GetWalletAddressRequest) (*vaultpb.WalletAddressReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletAddressReply, error) {
		a, w, err := s.vault.Wallets.Address(ctx, c, fsm.KeyName(r.GetName()), r.GetPath())
		if err == nil && !r.GetForRescue() {
			err = w.CheckReceives()
		}
		if err != nil {
			return nil, err
		}
		return &vaultpb.WalletAddressReply{
			Address: a.Address, Path: a.Path, Xpub: a.XPub, Descriptors: a.Descriptors, ElectrumKey: a.ElectrumKey,
			Warnings: w.Warnings(), Index: w.State.Applied(),
		}, nil
	})
}

// SetWalletRules implements vaultpb.WalletsServer.
func (s walletsServer) SetWalletRules(ctx context.Context, r *vaultpb.SetWalletRulesRequest) (*vaultpb.WalletReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletReply, error) {
		rules, err := rulesFromPB(r.GetRules())
		if err != nil {
			return nil, err
		}
		set := fsm.SetWalletRules{Name: fsm.KeyName(r.GetName()), Rules: rules, Reason: r.GetReason()}
		return walletReply(s.vault.Wallets.SetRules(ctx, c, fsm.RequestID(r.GetRequestId()), set))
	})
}

// ConfirmWalletBackup implements vaultpb.WalletsServer.
func (s walletsServer) ConfirmWalletBackup(ctx context.Context, r *vaultpb.ConfirmWalletBackupRequest) (
	*vaultpb.ConfirmWalletBackupReply, error,
) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ConfirmWalletBackupReply, error) {
		index, err := s.vault.Wallets.ConfirmBackup(ctx, c, r.GetBackupIndex())
		return &vaultpb.ConfirmWalletBackupReply{Index: index}, err
	})
}

// ReleaseWallet implements vaultpb.WalletsServer.
func (s walletsServer) ReleaseWallet(ctx context.Context, r *vaultpb.ReleaseWalletRequest) (*vaultpb.WalletReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletReply, error) {
		release := fsm.ReleaseWallet{Name: fsm.KeyName(r.GetName()), Reason: r.GetReason()}
		return walletReply(s.vault.Wallets.Order(ctx, c, fsm.RequestID(r.GetRequestId()), release))
	})
}

// SetWalletRescue implements vaultpb.WalletsServer.
func (s walletsServer) SetWalletRescue(ctx context.Context, r *vaultpb.SetWalletRescueRequest) (*vaultpb.WalletReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletReply, error) {
		set := fsm.SetRescue{Name: fsm.KeyName(r.GetName()), Plan: rescueFromPB(r.GetRescue()), Reason: r.GetReason()}
		return walletReply(s.vault.Wallets.SetRescue(ctx, c, fsm.RequestID(r.GetRequestId()), set))
	})
}

// SignTransaction implements vaultpb.WalletsServer.
func (s walletsServer) SignTransaction(ctx context.Context, r *vaultpb.SignTransactionRequest) (*vaultpb.SignTransactionReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.SignTransactionReply, error) {
		var signed wallet.Signed
		err := s.vault.Access.WithReason(ctx, c, r.GetReason(), func() (err error) {
			signed, err = s.vault.Wallets.Sign(ctx, c, signingFromPB(r))
			return err
		})
		if err != nil {
			return nil, err
		}
		return &vaultpb.SignTransactionReply{
			Transaction: signed.Transaction, Id: signed.ID, Signature: signed.Signature, Psbt: signed.PSBT, Text: signed.Text, Index: signed.Index,
			ExpiresAt: expiration(signed.Expiration), Warnings: signed.Warnings,
		}, nil
	})
}

// CheckTransaction implements vaultpb.WalletsServer.
func (s walletsServer) CheckTransaction(ctx context.Context, r *vaultpb.SignTransactionRequest) (*vaultpb.CheckTransactionReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CheckTransactionReply, error) {
		e, err := s.vault.Wallets.Check(ctx, c, signingFromPB(r))
		if err != nil {
			return nil, err
		}
		reply := &vaultpb.CheckTransactionReply{
			Decision: "allowed", Transfer: e.Words, Limits: each(e.Limits, limitUseToPB), ConfirmationText: e.ConfirmationText, Index: e.Index,
			MaxFee: e.Fee, ExpiresAt: expiration(e.Expiration), Warnings: e.Warnings,
			Refusal: string(e.Next.Class), SignedWithdrawal: e.Next.SignedWithdrawal, SignedTransaction: e.Next.SignedTransaction,
		}
		switch {
		case e.Refusal != "":
			reply.Decision, reply.Reason = "refused", e.Refusal
		case e.Approval != "":
			reply.Decision, reply.Reason = "needs-approval", e.Approval
		}
		return reply, nil
	})
}

// WalletHistory implements vaultpb.WalletsServer.
func (s walletsServer) WalletHistory(ctx context.Context, r *vaultpb.WalletHistoryRequest) (*vaultpb.WalletHistoryReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WalletHistoryReply, error) {
		name := fsm.KeyName(r.GetName())
		page, state, err := s.vault.Record.WalletHistory(ctx, c, name, r.GetNewestFirst(), r.GetPageToken(), int(r.GetPageSize()))
		if err != nil {
			return nil, err
		}
		reply := &vaultpb.WalletHistoryReply{
			Items: each(page.Events, signedToPB), NextPageToken: page.Next, Archived: archivedToPB(page.Archived), Index: page.Index,
		}
		if w := state.Wallets().Of(name); w != nil && r.GetPageToken() == "" {
			reply.Allowances = each(state.Wallets().Allowances(name), func(a *fsm.Allowance) *vaultpb.Allowance {
				return allowanceToPB(a, w, max(state.Time(), fsm.TimeOf(time.Now())))
			})
		}
		return reply, nil
	})
}
