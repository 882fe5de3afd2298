package api

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func walletReply(w wallet.Wallet, err error) (*vaultpb.WalletReply, error) {
	if err != nil {
		return nil, err
	}
	shown := listedWalletToPB(w)
	shown.Rules, shown.PendingRequests = rulesToPB(w.Rules), w.Pending()
	shown.Rescue = rescueToPB(w)
	shown.Limits = each(w.State.Wallets().Uses(w.Wallet), limitUseToPB)
	return &vaultpb.WalletReply{Wallet: shown, Warnings: w.Cautions(), Index: w.State.Applied()}, nil
}

func listedWalletToPB(w wallet.Wallet) *vaultpb.Wallet {
	a, cluster := w.Account, w.State.Cluster()
	return &vaultpb.Wallet{
		Name: string(w.Key.Name), Chain: string(a.Chain), State: w.Key.PrimaryVersion().State.String(), Address: a.Address, Hd: a.HD(),
		Network: a.Network, Script: a.Script, Held: w.State.Wallets().Held(w.Wallet), BackedUp: w.BackedUp,
		LockedDown: cluster.Lockdown(w.Key) != nil, Stopped: w.Stopped, Refusals: uint32(w.Refusals(w.State.Time())),
	}
}

func rescueToPB(w wallet.Wallet) *vaultpb.WalletRescue {
	r := w.RescueAt(w.State.Time())
	if r == nil {
		return nil
	}
	p := r.Plan
	shown := &vaultpb.WalletRescue{By: string(p.By), Duration: period(p.For), Addresses: p.Addresses, To: p.To, Until: stamp(r.Until)}
	for i, b := range p.Budgets {
		budget := &vaultpb.RescueBudget{ChainId: b.ChainID, Amount: string(b.Amount), Spent: string(w.RescueSpent(i))}
		shown.Budgets = append(shown.Budgets, budget)
	}
	shown.Calls = each(p.Calls, func(c fsm.RescueCall) *vaultpb.RescueCall {
		return &vaultpb.RescueCall{ChainId: c.ChainID, Contract: c.Contract, Data: c.Data}
	})
	return shown
}

func rescueFromPB(r *vaultpb.WalletRescue) *fsm.RescuePlan {
	if r == nil {
		return nil
	}
	return &fsm.RescuePlan{
		By: fsm.Who(r.GetBy()), To: r.GetTo(), For: duration(r.GetDuration()), Addresses: r.GetAddresses(),
		Budgets: each(r.GetBudgets(), func(b *vaultpb.RescueBudget) fsm.RescueBudget {
			return fsm.RescueBudget{ChainID: b.GetChainId(), Amount: fsm.Decimal(b.GetAmount())}
		}),
		Calls: each(r.GetCalls(), func(c *vaultpb.RescueCall) fsm.RescueCall {
			return fsm.RescueCall{ChainID: c.GetChainId(), Contract: c.GetContract(), Data: c.GetData()}
		}),
	}
}

func limitUseToPB(u fsm.LimitUse) *vaultpb.LimitUse {
	if u.To == nil {
		u.To = []string{"fees"}
	}
	return &vaultpb.LimitUse{
		ChainId: u.ChainID, Asset: u.Asset, To: u.To, Spent: string(u.Spent), PerPeriod: string(u.PerPeriod), Remaining: string(u.Remaining),
		WithoutApproval: string(u.WithoutApproval),
	}
}

func rulesToPB(r fsm.WalletRules) *vaultpb.WalletRules {
	rules := &vaultpb.WalletRules{
		Period: durationpb.New(r.Period), Rescue: r.Rescue, Addresses: r.Addresses, Chains: each(r.Chains, chainRulesToPB), Messages: r.Messages,
		DenyLists: r.DenyLists, StopAfterRefusals: r.StopAfterRefusals, ChangeAddresses: r.ChangeAddresses,
		MultisigDescriptor: r.Descriptor,
	}
	if r.Approvers != (fsm.Approvers{}) {
		rules.Approvers = &vaultpb.WalletApprovers{Group: r.Approvers.Group, Count: r.Approvers.Count, Passkeys: r.Approvers.Passkeys}
	}
	return rules
}

func chainRulesToPB(c fsm.ChainRules) *vaultpb.ChainRules {
	return &vaultpb.ChainRules{
		ChainId: c.ChainID, Native: c.Native, Safes: c.Safes, MaxCalldata: c.MaxCalldata, Batches: c.Batches, CountedSafes: c.CountedSafes,
		Fees: &vaultpb.FeeRules{
			PerTransaction: string(c.Fees.PerTransaction), PerPeriod: string(c.Fees.PerPeriod), DataPerByte: string(c.Fees.DataPerByte),
		},
		Tokens: each(c.Tokens, func(a fsm.Asset) *vaultpb.WalletToken {
			return &vaultpb.WalletToken{Symbol: a.Symbol, Contract: a.Contract, Decimals: a.Decimals}
		}),
		Limits: each(c.Limits, func(l fsm.Limit) *vaultpb.WalletLimit {
			return &vaultpb.WalletLimit{
				Asset: l.Asset, To: l.To, PerTransaction: string(l.PerTransaction), PerPeriod: string(l.PerPeriod),
				ApprovalAfter: string(l.ApprovalAfter), ConfirmedBy: base64.StdEncoding.EncodeToString(l.ConfirmedBy),
				ApprovalAbove: string(l.ApprovalAbove), WithoutApproval: string(l.WithoutApproval), PerClient: string(l.PerClient),
				PerDestination: string(l.PerDestination), AllowLists: l.AllowLists,
			}
		}),
		Calls: each(c.Calls, func(r fsm.CallRule) *vaultpb.CallRule {
			return &vaultpb.CallRule{Contract: r.Contract, Method: r.Method, Approval: r.Approval}
		}),
		TypedData: each(c.TypedData, func(r fsm.CallRule) *vaultpb.TypedDataRule {
			return &vaultpb.TypedDataRule{Contract: r.Contract, Type: r.Method, Approval: r.Approval}
		}),
	}
}

func rulesFromPB(r *vaultpb.WalletRules) (fsm.WalletRules, error) {
	rules := fsm.WalletRules{
		Period: duration(r.GetPeriod()), Approvers: approversFromPB(r.GetApprovers()),
		Rescue: r.GetRescue(), Addresses: r.GetAddresses(), Chains: each(r.GetChains(), chainRulesFromPB), Messages: r.GetMessages(),
		DenyLists: r.GetDenyLists(), StopAfterRefusals: r.GetStopAfterRefusals(), ChangeAddresses: r.GetChangeAddresses(),
		Descriptor: r.GetMultisigDescriptor(),
	}
	for i, c := range r.GetChains() {
		for j, l := range c.GetLimits() {
			key, ok := confirmerFromPB(l.GetConfirmedBy())
			if !ok {
				return rules, fmt.Errorf("%w: the rules: chains[%d]: limits[%d]: confirmed_by is not a public key in PEM or base64",
					control.ErrInvalid, i, j)
			}
			rules.Chains[i].Limits[j].ConfirmedBy = key
		}
	}
	return rules, nil
}

func confirmerFromPB(text string) (der []byte, ok bool) {
	if block, _ := pem.Decode([]byte(strings.TrimSpace(text))); block != nil {
		return block.Bytes, block.Type == "PUBLIC KEY" && len(block.Bytes) > 0
	}
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	return der, err == nil && (len(der) > 0 || text == "")
}

// chainRulesFromPB leaves confirmed_by to rulesFromPB.
func chainRulesFromPB(c *vaultpb.ChainRules) fsm.ChainRules {
	fees := c.GetFees()
	return fsm.ChainRules{
		ChainID: c.GetChainId(), Native: c.GetNative(), Safes: c.GetSafes(), MaxCalldata: c.GetMaxCalldata(), Batches: c.GetBatches(),
		CountedSafes: c.GetCountedSafes(),
		Fees: fsm.FeeRules{
			PerTransaction: fsm.Decimal(fees.GetPerTransaction()), PerPeriod: fsm.Decimal(fees.GetPerPeriod()),
			DataPerByte: fsm.Decimal(fees.GetDataPerByte()),
		},
		Tokens: each(c.GetTokens(), func(t *vaultpb.WalletToken) fsm.Asset {
			return fsm.Asset{Symbol: t.GetSymbol(), Contract: t.GetContract(), Decimals: t.GetDecimals()}
		}),
		Limits: each(c.GetLimits(), func(l *vaultpb.WalletLimit) fsm.Limit {
			return fsm.Limit{
				Asset: l.GetAsset(), To: l.GetTo(), PerTransaction: fsm.Decimal(l.GetPerTransaction()), PerPeriod: fsm.Decimal(l.GetPerPeriod()),
				ApprovalAfter: fsm.Decimal(l.GetApprovalAfter()), ApprovalAbove: fsm.Decimal(l.GetApprovalAbove()),
				WithoutApproval: fsm.Decimal(l.GetWithoutApproval()), PerClient: fsm.Decimal(l.GetPerClient()),
				PerDestination: fsm.Decimal(l.GetPerDestination()), AllowLists: l.GetAllowLists(),
			}
		}),
		Calls: each(c.GetCalls(), func(r *vaultpb.CallRule) fsm.CallRule {
			return fsm.CallRule{Contract: r.GetContract(), Method: r.GetMethod(), Approval: r.GetApproval()}
		}),
		TypedData: each(c.GetTypedData(), func(r *vaultpb.TypedDataRule) fsm.CallRule {
			return fsm.CallRule{Contract: r.GetContract(), Method: r.GetType(), Approval: r.GetApproval()}
		}),
	}
}

func signingFromPB(r *vaultpb.SignTransactionRequest) wallet.Request {
	c := r.GetConfirmation()
	return wallet.Request{
		Name: fsm.KeyName(r.GetName()), Transaction: []byte(r.GetTransaction()), TypedData: []byte(r.GetTypedData()), Message: r.GetMessage(),
		PSBT: r.GetPsbt(), From: r.GetFrom(), Path: r.GetPath(), ToPath: r.GetToPath(), Withdrawal: c.GetWithdrawalId(),
		Confirmation: confirmationFromPB(c), Recipients: r.GetRecipients(),
		Withdrawals: each(r.GetWithdrawals(), func(w *vaultpb.Confirmation) wallet.Withdrawal {
			return wallet.Withdrawal{ID: w.GetWithdrawalId(), To: w.GetTo(), Amount: w.GetAmount(), Confirmation: confirmationFromPB(w)}
		}),
	}
}

func confirmationFromPB(c *vaultpb.Confirmation) fsm.Confirmation {
	return fsm.Confirmation{IssuedAt: c.GetIssuedAt(), Signature: wallet.PlainSignature(c.GetSignature())}
}

func signedToPB(e fsm.Event) *vaultpb.SignedTransaction {
	t := fsm.ParseSignedTransaction(e)
	var delegation *vaultpb.WalletPayment
	if t.Delegation != nil {
		delegation = paymentToPB(*t.Delegation)
	}
	return &vaultpb.SignedTransaction{
		Time: stamp(e.SignedAt()), By: string(e.Actor), Kind: string(t.Kind), ChainId: t.ChainID, Id: t.ID, From: t.From, Nonce: t.Nonce,
		MaxFee: t.MaxFee, Contract: t.Contract, Method: t.Method, WithdrawalId: t.Withdrawal, Replaces: t.Replaces, Approved: t.Approved,
		Rescue: e.Action == fsm.OpSignRescue, Owner: t.Owner, Memo: t.Memo, Delegation: delegation,
		ExpiresAt: expiration(t.Validity.Expiration), Blockhash: t.Validity.Blockhash, References: t.References,
		Inputs: each(t.Inputs, func(c fsm.SignedCoin) *vaultpb.WalletCoin {
			return &vaultpb.WalletCoin{Outpoint: c.Name, Path: c.Path, Amount: c.Amount}
		}),
		Change: each(t.Change, func(c fsm.SignedCoin) *vaultpb.WalletCoin {
			return &vaultpb.WalletCoin{Address: c.Name, Path: c.Path, Amount: c.Amount}
		}),
		Payments: each(t.Payments, paymentToPB),
	}
}

func paymentToPB(p fsm.SignedPayment) *vaultpb.WalletPayment {
	return &vaultpb.WalletPayment{Asset: p.Asset, Amount: p.Amount, To: p.To, Allowance: p.Allowance, Own: p.Own, WithdrawalId: p.Withdrawal}
}

func allowanceToPB(a *fsm.Allowance, w *fsm.Wallet, now fsm.Time) *vaultpb.Allowance {
	amount, symbol := a.DisplayAmount(w)
	return &vaultpb.Allowance{
		ChainId: a.ChainID, Owner: a.Owner, Asset: symbol, Contract: a.Token, Spender: a.Spender, Amount: string(amount), Id: a.ID,
		Time: stamp(a.At), Expired: a.Expired(now), Swept: a.Swept,
	}
}

// expiration leaves out a time that JSON cannot express, which a refused transaction may have.
func expiration(t fsm.Time) *timestamppb.Timestamp {
	if shown := stamp(t); shown.IsValid() {
		return shown
	}
	return nil
}
