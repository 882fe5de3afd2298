package wallet

import (
	"cmp"
	"context"
	"strconv"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const sheetColumns = "time id kind entry amount asset address path outpoint withdrawal_id chain_id from nonce replaces contract method " +
	"by approved rescue memo"

// sheetRow is one amount of a transaction in the history's CSV.
type sheetRow struct {
	Time       string `json:"time"`
	ID         string `json:"id"`
	Kind       string `json:"kind"`
	Entry      string `json:"entry"`
	Amount     string `json:"amount"`
	Asset      string `json:"asset"` // empty for the chain's own coin in an input, change or a fee
	Address    string `json:"address"`
	Path       string `json:"path"`
	Outpoint   string `json:"outpoint"`
	Withdrawal string `json:"withdrawal_id"`
	ChainID    string `json:"chain_id"`
	From       string `json:"from"`
	Nonce      string `json:"nonce"`
	Replaces   string `json:"replaces"`
	Contract   string `json:"contract"`
	Method     string `json:"method"`
	By         string `json:"by"`
	Approved   bool   `json:"approved"`
	Rescue     bool   `json:"rescue"`
	Memo       string `json:"memo"`
}

func writeSheet(ctx context.Context, c *client.Client, name string, sheet *cli.Listing) error {
	var notes []string
	next := func(q *vaultpb.WalletHistoryRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.WalletHistory, &vaultpb.WalletHistoryRequest{Name: name, PageSize: cli.MaxPage}, next) {
		if err != nil {
			return err
		}
		if page.GetArchived() != nil {
			notes = []string{inArchives}
		}
		for _, t := range page.GetItems() {
			if err := cli.AddRows(sheet, sheetRows(t)); err != nil {
				return err
			}
		}
	}
	return sheet.End(struct{}{}, notes)
}

// sheetRows has at least one row, also for a message that pays nothing.
func sheetRows(t *vaultpb.SignedTransaction) (all []sheetRow) {
	base := sheetRow{
		Time: plain.Stamp(t.GetTime().AsTime()), ID: t.GetId(), Kind: t.GetKind(), Withdrawal: t.GetWithdrawalId(), From: t.GetFrom(),
		Nonce: t.GetNonce(), Replaces: t.GetReplaces(), Contract: t.GetContract(), Method: t.GetMethod(), By: t.GetBy(),
		Approved: t.GetApproved(), Rescue: t.GetRescue(), Memo: t.GetMemo(),
	}
	if t.GetChainId() != 0 {
		base.ChainID = strconv.FormatUint(t.GetChainId(), 10)
	}
	coins := func(entry string, coins []*vaultpb.WalletCoin) {
		for _, c := range coins {
			row := base
			row.Entry, row.Amount, row.Address, row.Path, row.Outpoint = entry, c.GetAmount(), c.GetAddress(), c.GetPath(), c.GetOutpoint()
			all = append(all, row)
		}
	}
	coins("input", t.GetInputs())
	for _, p := range t.GetPayments() {
		row := base
		row.Entry, row.Amount, row.Asset, row.Address = "payment", p.GetAmount(), p.GetAsset(), p.GetTo()
		row.Withdrawal, row.From = cmp.Or(p.GetWithdrawalId(), base.Withdrawal), cmp.Or(t.GetOwner(), base.From)
		if p.GetAllowance() {
			row.Entry = "allowance"
		} else if p.GetOwn() {
			row.Entry = "own"
		}
		all = append(all, row)
	}
	if d := t.GetDelegation(); d != nil {
		row := base
		row.Entry, row.Amount, row.Asset, row.Address = "staked", d.GetAmount(), d.GetAsset(), d.GetTo()
		all = append(all, row)
	}
	for _, address := range t.GetReferences() { // rows, because programs rely on the columns
		row := base
		row.Entry = "reference"
		row.Address = address
		all = append(all, row)
	}
	coins("change", t.GetChange())
	if t.GetMaxFee() != "" {
		base.Entry, base.Amount = "max_fee", t.GetMaxFee()
	} else if len(all) > 0 {
		return all
	}
	return append(all, base)
}
