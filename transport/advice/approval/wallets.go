package approval

import (
	"context"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// historyPages of historyPage transactions are searched for earlier payments. A node reads each one from its disk.
	historyPages, historyPage = 2, 1000
	// namedNew is how many new destinations of a batch are named.
	namedNew = 5

	paidBefore, limitLeft, highFee = "paid before", "limit", "fee"

	// nodeWarning names each of a request's warnings.
	nodeWarning = "warning"
)

// Lookalike names the warning of a destination that a headline shows like another address that was paid.
const Lookalike = "lookalike"

// SignedBefore names the warning of a transfer that the wallet's history has already.
const SignedBefore = "signed before"

// Client is the part of the API that Wallets calls.
type Client interface {
	Explain(context.Context, *vaultpb.ExplainRequest, ...grpc.CallOption) (*vaultpb.ExplainReply, error)
	GetWallet(context.Context, *vaultpb.GetWalletRequest, ...grpc.CallOption) (*vaultpb.WalletReply, error)
	GetWalletAddress(context.Context, *vaultpb.GetWalletAddressRequest, ...grpc.CallOption) (*vaultpb.WalletAddressReply, error)
	WalletHistory(context.Context, *vaultpb.WalletHistoryRequest, ...grpc.CallOption) (*vaultpb.WalletHistoryReply, error)
}

// Wallets adds to briefs what a node reports about their wallets. It asks once for each wallet, so it serves one page or command.
type Wallets struct {
	client Client
	known  map[string]*walletReport
}

// NewWallets makes no call yet.
func NewWallets(c Client) *Wallets { return &Wallets{c, map[string]*walletReport{}} }

type walletReport struct {
	wallet              *vaultpb.Wallet
	history             []*vaultpb.SignedTransaction
	partial             bool   // the wallet may have signed more than these
	noWallet, noHistory string // why that part is not known
}

// Report adds whether the destinations of an open transfer were paid before, what remains of its limits, and whether its fee
// exceeds the rules. For the rules of a multisig wallet, it adds which key is the cluster's. If the node does not tell, the brief says so.
func (ws *Wallets) Report(ctx context.Context, b *Brief) {
	if s := signersOf(b.Command); b.open && len(s.keys) > 0 {
		b.Reported = slices.Insert(b.Reported, 1, ws.ownKey(ctx, fsm.KeyOf(b.Command), s))
	}
	c, pays := transferOf(b.Command)
	if !pays || !b.open {
		return
	}
	var facts []Fact
	if fee, coin := unboundFee(b.Command); fee != nil {
		facts = ws.reportOf(ctx, b.Wallet).feeWarning(c.Transfer.ChainID, fee, coin)
	}
	if len(c.Transfer.Inner) > 0 {
		facts = append(facts, Fact{Name: paidBefore, Value: "not known for the Safe, whose payments are not in the wallet's history"})
	}
	if len(c.Transfer.Payments) > 0 {
		w := ws.reportOf(ctx, b.Wallet)
		facts = slices.Concat(facts, w.signedBefore(c), w.paid(c.Transfer))
		if _, rescues := b.Command.(fsm.SignRescue); !rescues { // no limit applies to a rescue
			facts = append(facts, w.limits(c)...)
		}
	}
	b.Reported = slices.Insert(b.Reported, 1, facts...)
}

func (ws *Wallets) reportOf(ctx context.Context, name string) *walletReport {
	if ws.known[name] == nil {
		ws.known[name] = ws.ask(ctx, name)
	}
	return ws.known[name]
}

// feeWarning warns unless the wallet's rules are known to allow a fee.
func (w *walletReport) feeWarning(chain uint64, fee *big.Rat, coin fsm.Asset) []Fact {
	asked := "up to " + decimal(fee, coin) + " " + coin.Symbol
	if w.noWallet != "" {
		return []Fact{warning(highFee, asked+", and whether the rules allow that is "+w.noWallet)}
	}
	for _, rules := range w.wallet.GetRules().GetChains() {
		most, readable := new(big.Rat).SetString(rules.GetFees().GetPerTransaction())
		switch {
		case rules.GetChainId() != chain || !readable:
		case fee.Cmp(most) <= 0:
			return nil
		default:
			return []Fact{warning(highFee, asked+", which is more than the "+decimal(most, coin)+" "+coin.Symbol+
				" that the rules allow for a transaction")}
		}
	}
	return []Fact{warning(highFee, asked+", and the rules allow no fee on this chain")}
}

func notKnown(err error) string { return "not known: " + kind.Received(err).Error() }

// mayRead asks first, because trying without the right would leave a refusal in the logs.
func (ws *Wallets) mayRead(ctx context.Context, name string) error {
	may, err := ws.client.Explain(ctx, &vaultpb.ExplainRequest{Action: string(fsm.ReadKey), Path: name})
	if err == nil && !may.GetAllowed() {
		return kind.New(kind.Denied, "you may not read this wallet", nil)
	}
	return err
}

func (ws *Wallets) ask(ctx context.Context, name string) *walletReport {
	err := ws.mayRead(ctx, name)
	var reply *vaultpb.WalletReply
	if err == nil {
		reply, err = ws.client.GetWallet(ctx, &vaultpb.GetWalletRequest{Name: name})
	}
	if err != nil {
		return &walletReport{noWallet: notKnown(err), noHistory: notKnown(err)}
	}
	w, q := &walletReport{wallet: reply.GetWallet()}, &vaultpb.WalletHistoryRequest{Name: name, NewestFirst: true, PageSize: historyPage}
	for range historyPages {
		page, err := ws.client.WalletHistory(ctx, q)
		if err != nil {
			w.noHistory = notKnown(err)
			return w
		}
		w.history, w.partial = append(w.history, page.GetItems()...), w.partial || page.GetArchived() != nil
		if q.PageToken = page.GetNextPageToken(); q.PageToken == "" {
			return w
		}
	}
	w.partial = true
	return w
}

// searched says how far the search went.
func (w *walletReport) searched() string {
	switch {
	case !w.partial && len(w.history) == 0:
		return "the wallet has signed nothing yet"
	case !w.partial:
		return "searched the wallet's whole history of " + plain.Count(len(w.history), "transaction")
	case len(w.history) == 0:
		return "the nodes keep none of the wallet's history, and the archives were not searched"
	}
	newest, oldest := w.history[0].GetTime().AsTime(), w.history[len(w.history)-1].GetTime().AsTime()
	return fmt.Sprintf("searched only %s, from %s to %s", plain.Count(len(w.history), "transaction"), plain.Date(oldest), plain.Date(newest))
}

// signedBefore warns if the wallet has signed the same payments with the same memo, under any withdrawal id. It names the latest time.
// It ignores Solana references: a retry may have a new one, and the history has none from below fsm.FinishedLevel.
func (w *walletReport) signedBefore(c fsm.SignTransfer) []Fact {
	t := c.Transfer
	same := func(p fsm.Payment, signed *vaultpb.WalletPayment) bool {
		a, listed := assetOf(c.Terms, p.Token)
		if !listed {
			a.Symbol = p.Token
		}
		return p.To == signed.GetTo() && p.Allowance == fsm.NoAllowance && !signed.GetAllowance() && a.Symbol == signed.GetAsset() &&
			decimal(inUnits(p.Amount.Int(), a), a) == plain.Amount(signed.GetAmount())
	}
	var last *vaultpb.SignedTransaction
	for _, s := range w.history {
		later := last == nil || s.GetTime().AsTime().After(last.GetTime().AsTime())
		if later && s.GetChainId() == t.ChainID && s.GetMemo() == t.Memo && slices.EqualFunc(t.Payments, s.GetPayments(), same) {
			last = s
		}
	}
	if last == nil {
		return nil
	}
	what, risk := "transaction "+last.GetId(), "Unless this request replaces that transaction, it is a second payment"
	if id := last.GetWithdrawalId(); id != "" {
		what = "withdrawal " + id + ", " + what
	}
	if family := c.Terms.Family; family != "" && !family.Replaces() { // the families that Terms do not name have replacements
		risk = "The chain can execute both: if this is a retry, check that the first has expired without being executed. " + validity(last)
	}
	return []Fact{{Name: SignedBefore, Warns: true,
		Value: fmt.Sprintf("the wallet signed this same transfer on %s (%s). %s", plain.Date(last.GetTime().AsTime()), what, risk)}}
}

// validity says how to tell that a transaction without a nonce has expired.
func validity(t *vaultpb.SignedTransaction) string {
	switch {
	case t.GetExpiresAt() != nil:
		return "Its expiration is " + plain.Time(t.GetExpiresAt().AsTime())
	case t.GetBlockhash() != "":
		return "It expires with its blockhash, " + t.GetBlockhash()
	}
	return "The history does not have its expiration or blockhash"
}

// earlier is the latest payment to an address.
type earlier struct {
	*vaultpb.WalletPayment
	at       time.Time
	approved bool // this payment, or any other to the address
}

// paidOn has the addresses that were paid on a chain. An allowance is no payment, and neither is an amount of zero.
func (w *walletReport) paidOn(chain uint64) map[string]earlier {
	all := map[string]earlier{}
	for _, t := range w.history {
		for _, p := range t.GetPayments() {
			if t.GetChainId() != chain || p.GetAllowance() || p.GetAmount() == "0" {
				continue
			}
			last := all[p.GetTo()]
			if at := t.GetTime().AsTime(); at.After(last.at) {
				last.WalletPayment, last.at = p, at
			}
			last.approved = last.approved || t.GetApproved()
			all[p.GetTo()] = last
		}
	}
	return all
}

func (w *walletReport) paid(t fsm.Transfer) []Fact {
	to := destinations(slices.DeleteFunc(slices.SortedStableFunc(slices.Values(t.Payments), larger), func(p fsm.Payment) bool {
		return p.Own
	}))
	if len(to) == 0 {
		return nil
	} else if w.noHistory != "" {
		return []Fact{{Name: paidBefore, Value: w.noHistory}}
	}
	paid, no := w.paidOn(t.ChainID), "no"
	if w.partial {
		no = "not found"
	}
	fresh := slices.DeleteFunc(slices.Clone(to), func(address string) bool { return paid[address].WalletPayment != nil })
	answer := Fact{Name: paidBefore, Warns: len(fresh) > 0}
	var text fsm.Phrase
	switch last := paid[to[0]]; {
	case len(to) == 1 && len(fresh) == 0:
		text = fsm.Phrase{"yes, the wallet signed ", plain.Amount(last.GetAmount()), " ", last.GetAsset(), " to it on ", plain.Date(last.at)}
	case len(fresh) == 0:
		text = fsm.Phrase{"yes, all ", len(to), " addresses"}
	case len(to) == 1:
		text = fsm.Phrase{no, " (", w.searched(), ")"}
	default:
		text = fsm.Phrase{no, " for ", len(fresh), " of ", len(to), " addresses (", w.searched(), "): ", several(fsm.Addresses(fresh), namedNew)}
	}
	// A compromised client can pay its own address a trifle first, which needs no approver.
	unapproved := slices.DeleteFunc(slices.Clone(to), func(address string) bool {
		return paid[address].WalletPayment == nil || paid[address].approved
	})
	switch {
	case len(unapproved) == len(to):
		text = append(text, ", only without approvers")
	case len(unapproved) > 0:
		text = append(text, "; paid only without approvers: ", several(fsm.Addresses(unapproved), namedNew))
	}
	if len(unapproved) > 0 && len(fresh) == 0 && w.partial {
		text = append(text, " (", w.searched(), ")")
	}
	answer.write(text...)
	return append([]Fact{answer}, lookalikes(to, paid)...)
}

// lookalikes warns of destinations that a headline shows like another address that was paid. Attackers make such addresses on purpose.
// A destination that was paid before is compared too, or a trifle sent to it would silence the warning.
func lookalikes(to []string, paid map[string]earlier) (all []Fact) {
	alike := map[string][]string{}
	for _, address := range slices.Sorted(maps.Keys(paid)) {
		short := strings.ToLower(Short(address))
		alike[short] = append(alike[short], address)
	}
	for _, address := range to {
		for _, other := range alike[strings.ToLower(Short(address))] {
			if other != address {
				all = append(all, warning(Lookalike,
					fsm.Address(address), " begins and ends like another address that was paid before, ", fsm.Address(other)))
			}
		}
	}
	return all
}

// limitOf finds the limit that a payment counts against, as the wallet's rules do; nil if there is none.
func (w *walletReport) limitOf(chain uint64, symbol string, p fsm.Payment) (found *vaultpb.LimitUse) {
	to := p.To
	if p.Own {
		to = fsm.ToOwn
	}
	for _, l := range w.wallet.GetLimits() {
		switch {
		case l.GetChainId() != chain || l.GetAsset() != symbol:
		case slices.Contains(l.GetTo(), to):
			return l
		case slices.Contains(l.GetTo(), fsm.ToAny) && !p.Own:
			found = l
		}
	}
	return found
}

func (w *walletReport) limits(c fsm.SignTransfer) (all []Fact) {
	if w.noWallet != "" {
		return []Fact{{Name: limitLeft, Value: w.noWallet}}
	}
	var touched []*vaultpb.LimitUse
	sums, assets := map[*vaultpb.LimitUse]*big.Int{}, map[*vaultpb.LimitUse]fsm.Asset{}
	for _, p := range c.Transfer.Payments {
		a, _ := assetOf(c.Terms, p.Token)
		l := w.limitOf(c.Transfer.ChainID, a.Symbol, p)
		if p.Amount == "" {
			continue
		} else if sums[l] == nil {
			touched, sums[l], assets[l] = append(touched, l), new(big.Int), a
		}
		sums[l].Add(sums[l], p.Amount.Int())
	}
	for _, l := range touched {
		all = append(all, w.remains(l, inUnits(sums[l], assets[l]), assets[l]))
	}
	return all
}

func (w *walletReport) remains(l *vaultpb.LimitUse, amount *big.Rat, a fsm.Asset) Fact {
	if l == nil {
		return Fact{Name: limitLeft, Value: "the wallet's present rules have no limit that allows this", Warns: true}
	}
	period := plain.Duration(w.wallet.GetRules().GetPeriod().AsDuration())
	left, limited := new(big.Rat).SetString(l.GetRemaining())
	if !limited {
		return Fact{Name: limitLeft, Value: fmt.Sprintf("none on the total; %s %s spent in the last %s",
			plain.Amount(l.GetSpent()), a.Symbol, period)}
	}
	text := fmt.Sprintf("%s of %s %s per %s remains", plain.Amount(l.GetRemaining()), plain.Amount(l.GetPerPeriod()), a.Symbol, period)
	if left.Sub(left, amount).Sign() < 0 {
		return Fact{Name: limitLeft, Value: text + ", which is less than this request", Warns: true}
	}
	return Fact{Name: limitLeft, Value: text + ", and " + decimal(left, a) + " after this request"}
}
