package console

import (
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxPending bounds the transfers that a wallet's page decodes. The page of approvals has them all.
const maxPending = 50

func walletsPage(v *visit) error {
	page, err := v.ListWallets(v.ctx(), &vaultpb.ListWalletsRequest{PageToken: v.get("after")})
	if err != nil {
		return err
	}
	view := walletsView{page, len(page.GetItems()) == 0 && v.seesAllKeys()}
	return v.render("wallets", frame{Title: "Wallets", Section: "wallets", Live: true}, view)
}

type walletsView struct {
	*vaultpb.ListWalletsReply
	SeesAll bool // known only if there is no wallet
}

type walletView struct {
	*vaultpb.WalletReply
	Limits, Rescue []limitBar
	Pending        []request
	Others         int // pending transfers that are not shown, because the visitor may not read them or there are too many
}

func walletPage(v *visit) error {
	if err := v.learnName(); err != nil {
		return err
	}
	reply, err := v.GetWallet(v.ctx(), &vaultpb.GetWalletRequest{Name: v.get("name")})
	if err != nil {
		return err
	}
	ids := reply.GetWallet().GetPendingRequests()
	view := walletView{WalletReply: reply, Limits: limitBars(reply.GetWallet()), Rescue: rescueBars(reply.GetWallet())}
	for _, id := range ids[:min(len(ids), maxPending)] {
		shown, err := v.GetRequest(v.ctx(), &vaultpb.GetRequestRequest{Id: id})
		if hidden := kind.Of(err) == kind.Denied || kind.Of(err) == kind.NotFound; hidden {
			continue
		} else if err != nil {
			return err
		}
		r, err := v.requestOf(shown.GetRequest())
		if err != nil {
			return err
		}
		r.Decides, r.Brief.Wallet = false, "" // short rows: this page has the wallet and its limits already
		view.Pending = append(view.Pending, r)
	}
	view.Others = len(ids) - len(view.Pending)
	return v.render("wallet", frame{Title: reply.GetWallet().GetName(), Section: "wallets", Live: true}, view)
}
