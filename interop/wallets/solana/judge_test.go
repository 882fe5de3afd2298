package solana

import (
	"bytes"
	"math/big"
	"slices"
	"unicode/utf8"

	sol "github.com/gagliardetto/solana-go"
	ata "github.com/gagliardetto/solana-go/programs/associated-token-account"
	budget "github.com/gagliardetto/solana-go/programs/compute-budget"
	"github.com/gagliardetto/solana-go/programs/system"
	"github.com/gagliardetto/solana-go/programs/token"

	"github.com/conclave-vault/conclave/fsm"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func tokenAccount(owner, mint sol.PublicKey) sol.PublicKey {
	account, _, err := sol.FindAssociatedTokenAddress(owner, mint)
	return must(account, err)
}

func payTokens(from, to, mint sol.PublicKey, amount uint64, decimals uint8) sol.Instruction {
	return token.NewTransferCheckedInstruction(amount, decimals, tokenAccount(from, mint), mint, tokenAccount(to, mint), from, nil).Build()
}

func number(n uint64) *big.Int { return new(big.Int).SetUint64(n) }

// reading is what a message does according to solana-go.
type reading struct {
	payer    sol.PublicKey
	owners   []sol.PublicKey
	transfer fsm.Transfer
	created  []fsm.Payment // only Token and To
	limits   []uint32
	prices   []uint64

	heaps, dataLimits int
}

// judge returns the transfer and the fee of a transaction, or false if a wallet must not sign it.
func judge(tx *sol.Transaction, payer sol.PublicKey, recipients []sol.PublicKey) (fsm.Transfer, *big.Int, bool) {
	m, limit := &tx.Message, 1232
	if m.GetVersion() == sol.MessageVersionV1 {
		limit = sol.MaxTransactionSizeV1
	}
	r := reading{payer: payer, owners: append(slices.Clone(recipients), payer)}
	r.transfer = fsm.Transfer{Kind: fsm.KindTransfer, From: payer.String()}
	if m.Sanitize() != nil || m.HasDuplicates() || len(m.AddressTableLookups) > 0 || m.Header.NumRequiredSignatures != 1 ||
		m.AccountKeys[0] != payer || len(must(tx.MarshalBinary())) > limit {
		return r.transfer, nil, false
	}
	for _, in := range m.Instructions {
		if m.AccountKeys[in.ProgramIDIndex] == sol.SPLAssociatedTokenAccountProgramID && len(in.Accounts) > 2 {
			r.owners = append(r.owners, m.AccountKeys[in.Accounts[2]])
		}
	}
	for _, in := range m.Instructions {
		if !r.add(m.AccountKeys[in.ProgramIDIndex], must(in.ResolveInstructionAccounts(m)), in.Data) {
			return r.transfer, nil, false
		}
	}
	unpaid := func(c fsm.Payment) bool {
		return !slices.ContainsFunc(r.transfer.Payments, func(p fsm.Payment) bool { return p.Token == c.Token && p.To == c.To })
	}
	budgets := max(len(r.limits), len(r.prices), r.heaps, r.dataLimits)
	fee := number(5000 + 2_039_280*uint64(len(r.created)))
	if priority := m.TransactionConfig.PriorityFee; priority != nil {
		fee.Add(fee, number(*priority))
	}
	for _, price := range r.prices {
		units := slices.Min(append(r.limits, 1_400_000))
		whole, rest := new(big.Int).DivMod(new(big.Int).Mul(number(price), number(uint64(units))), number(1e6), new(big.Int))
		fee.Add(fee, whole).Add(fee, big.NewInt(int64(rest.Sign())))
	}
	return r.transfer, fee, len(r.transfer.Payments) > 0 && !slices.ContainsFunc(r.created, unpaid) &&
		(budgets == 0 || budgets == 1 && m.GetVersion() != sol.MessageVersionV1)
}

// add decodes an instruction, and accepts it if solana-go builds exactly the same one from the decoded values.
func (r *reading) add(program sol.PublicKey, accounts []*sol.AccountMeta, data []byte) bool {
	if program == sol.MemoProgramID {
		first := r.transfer.Memo == ""
		r.transfer.Memo = string(data)
		return first && len(data) > 0 && len(data) <= fsm.MaxMemo && utf8.Valid(data) &&
			!slices.ContainsFunc(accounts, func(a *sol.AccountMeta) bool { return a.PublicKey != r.payer })
	}
	if program == sol.SPLAssociatedTokenAccountProgramID { // solana-go builds only the newest spelling
		if len(accounts) == 7 && accounts[6].PublicKey == sol.SysVarRentPubkey {
			accounts = accounts[:6]
		}
		if len(data) == 0 {
			data = []byte{ata.Instruction_Create}
		}
	}
	var again sol.Instruction
	switch in := decodeInstruction(program, accounts, data).(type) {
	case *system.Transfer:
		to := in.GetRecipientAccount().PublicKey
		again = system.NewTransferInstruction(*in.Lamports, r.payer, to).Build()
		r.pays("", to, *in.Lamports)
		accounts = r.withoutReferences(accounts, 2)
	case *token.TransferChecked:
		mint := in.GetMintAccount().PublicKey
		i := slices.IndexFunc(r.owners, func(o sol.PublicKey) bool { return tokenAccount(o, mint) == in.GetDestinationAccount().PublicKey })
		if i < 0 {
			return false
		}
		again = payTokens(r.payer, r.owners[i], mint, *in.Amount, *in.Decimals)
		r.pays(mint.String(), r.owners[i], *in.Amount)
		accounts = r.withoutReferences(accounts, 4)
	case *ata.CreateIdempotent:
		again = ata.NewCreateIdempotentInstruction(r.payer, in.Wallet, in.Mint).Build()
		r.created = append(r.created, fsm.Payment{Token: in.Mint.String(), To: in.Wallet.String()})
	case *ata.Create:
		again = ata.NewCreateInstruction(r.payer, in.Wallet, in.Mint).Build()
		r.created = append(r.created, fsm.Payment{Token: in.Mint.String(), To: in.Wallet.String()})
	case *budget.RequestHeapFrame:
		if in.HeapSize%1024 != 0 || in.HeapSize < 32<<10 || in.HeapSize > 256<<10 {
			return false
		}
		again, r.heaps = budget.NewRequestHeapFrameInstruction(in.HeapSize).Build(), r.heaps+1
	case *budget.SetLoadedAccountsDataSizeLimit:
		again, r.dataLimits = budget.NewSetLoadedAccountsDataSizeLimitInstruction(in.Bytes).Build(), r.dataLimits+1
	case *budget.SetComputeUnitLimit:
		again, r.limits = budget.NewSetComputeUnitLimitInstruction(in.Units).Build(), append(r.limits, in.Units)
	case *budget.SetComputeUnitPrice:
		again, r.prices = budget.NewSetComputeUnitPriceInstruction(in.MicroLamports).Build(), append(r.prices, in.MicroLamports)
	default:
		return false
	}
	same := func(a, b *sol.AccountMeta) bool { return a.PublicKey == b.PublicKey }
	return again.ProgramID() == program && bytes.Equal(must(again.Data()), data) && slices.EqualFunc(again.Accounts(), accounts, same)
}

// withoutReferences notes the read-only accounts after the first n. It leaves a writable one in, so that the comparison fails.
func (r *reading) withoutReferences(accounts []*sol.AccountMeta, n int) []*sol.AccountMeta {
	for _, a := range accounts[n:] {
		switch detail := "reference " + a.PublicKey.String(); {
		case a.PublicKey == r.payer:
		case a.IsWritable:
			return accounts
		case !slices.Contains(r.transfer.Details, detail):
			r.transfer.Details = append(r.transfer.Details, detail)
		}
	}
	return accounts[:n]
}

func (r *reading) pays(mint string, to sol.PublicKey, amount uint64) {
	p := fsm.Payment{Token: mint, To: to.String(), Amount: fsm.UnitsOf(number(amount)), Own: to == r.payer}
	r.transfer.Payments = append(r.transfer.Payments, p)
}

// decodeInstruction returns one of solana-go's many types, or nil. Those of the wanted instructions have all their accounts.
func decodeInstruction(program sol.PublicKey, accounts []*sol.AccountMeta, data []byte) any {
	switch {
	case program == sol.SystemProgramID && len(accounts) >= 2 && len(data) <= 12: // a longer one can announce a string of any size
		if in, err := system.DecodeInstruction(accounts, data); err == nil {
			return in.Impl
		}
	case program == sol.TokenProgramID && len(accounts) >= 4:
		if in, err := token.DecodeInstruction(accounts, data); err == nil {
			return in.Impl
		}
	case program == sol.SPLAssociatedTokenAccountProgramID:
		if in, err := ata.DecodeInstruction(accounts, data); err == nil {
			return in.Impl
		}
	case program == sol.ComputeBudget:
		if in, err := budget.DecodeInstruction(accounts, data); err == nil {
			return in.Impl
		}
	}
	return nil
}
