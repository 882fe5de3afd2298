package transport_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// treasury is a cluster with the wallet "hot", whose rescue address is the shop's, and one approver.
type treasury struct {
	watched
	approver *client.Client
	address  string
}

func treasuryRules(approvalAfter string) *vaultpb.WalletRules {
	r := walletRules(&vaultpb.WalletLimit{Asset: "ETH", To: []string{"any"}, ApprovalAfter: approvalAfter})
	r.Rescue, r.Approvers = shopAddress, &vaultpb.WalletApprovers{Group: "treasury", Count: 1}
	return r
}

func newTreasury(t *testing.T) treasury {
	w := treasury{watched: newWatched(t)}
	w.approver = clientAs(w.c, fsm.RoleUser, "tara")
	w.ok(w.admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "treasury", Add: []string{"tara"}}))
	w.address = createWallet(t, w.admin, false, treasuryRules("1")).GetAddress()
	return w
}

// approves approves the request that a call has opened, and returns its id.
func (w treasury) approves(err error) string {
	w.Helper()
	if kind.Of(err) != kind.NeedsApproval {
		w.Fatalf("%v, want a request", err)
	}
	r, err := w.approver.GetRequest(w.Context(), &vaultpb.GetRequestRequest{Id: kind.Metadata(err)[kind.MetaRequest]})
	must(w, err)
	w.ok(w.approver.Decide(w.Context(), r.GetRequest(), true, ""))
	return r.GetRequest().GetId()
}

func (w treasury) sign(r *vaultpb.SignTransactionRequest) error {
	_, err := w.admin.SignTransaction(w.Context(), r)
	return err
}

func TestAFullNonceAndASpentUsageLimitStopNoRescue(t *testing.T) {
	w := newTreasury(t)
	const fills = 64
	limit := &vaultpb.UseLimit{Operations: fills, Exact: true}
	w.ok(w.admin.SetBudget(w.Context(), &vaultpb.SetBudgetRequest{Name: "hot", Limit: limit}))
	for i := range fills {
		free := sending(0, w.address, 0, "")
		free.Confirmation = &vaultpb.Confirmation{WithdrawalId: fmt.Sprint("w", i)}
		must(w, w.sign(free))
	}
	walletRefuses(w.T, w.admin, sending(1, shopAddress, 1, ""), kind.Budget, "")

	w.change("hot", 0, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	for _, r := range []*vaultpb.SignTransactionRequest{sending(0, w.address, 0, ""), sending(0, shopAddress, 10, "")} {
		w.approves(w.sign(r))
		must(w, w.sign(r))
		must(w, w.sign(r))
	}
	status, err := w.admin.Status(w.Context(), &vaultpb.StatusRequest{})
	if err != nil || status.GetWallets() != 1 {
		w.Errorf("the status has %d wallets: %v", status.GetWallets(), err)
	}
}

func TestAnApprovalIsClosedWhenItsTransferPassesWithoutIt(t *testing.T) {
	w := newTreasury(t)
	id := w.approves(w.sign(sending(0, shopAddress, 2, "")))
	loosen := func() error {
		_, err := w.admin.SetWalletRules(w.Context(), &vaultpb.SetWalletRulesRequest{Name: "hot", Rules: treasuryRules("3")})
		return err
	}
	w.approves(loosen())
	must(w, loosen())
	must(w, w.sign(sending(0, shopAddress, 2, "")))
	if err := w.sign(sending(1, shopAddress, 2, "")); kind.Of(err) != kind.NeedsApproval || kind.Metadata(err)[kind.MetaRequest] == id {
		w.Errorf("a second payment: %v", err)
	}
}
