package console_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/address/v2/base58"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// supplier has the checksum of EIP-55, and is an example of that document.
const supplier, stranger, usdc = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", "0x6666666666666666666666666666666666666666",
	"0x2222222222222222222222222222222222222222"

const disperse = "0x7777777777777777777777777777777777777777"

// treasury has a wallet whose approver is tara. She has no grant.
type treasury struct {
	*transporttest.Cluster
	t     *testing.T
	admin *client.Client
	tara  tls.Certificate
	nonce int
}

func newTreasury(t *testing.T, c *transporttest.Cluster, batches ...string) *treasury {
	w := &treasury{Cluster: c, t: t, admin: c.Client(nil), tara: c.Issue(fsm.RoleUser, "tara", time.Hour, 0)}
	c.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	must(w.admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "money", Add: []string{"tara"}}))
	must(w.admin.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: "hot", Chain: "ethereum", Rules: &vaultpb.WalletRules{
		Period: durationpb.New(24 * time.Hour), Approvers: &vaultpb.WalletApprovers{Group: "money", Count: 1}, Rescue: supplier,
		Chains: []*vaultpb.ChainRules{{
			ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "0.02", PerPeriod: "1"},
			Tokens: []*vaultpb.WalletToken{{Symbol: "USDC", Contract: usdc, Decimals: 6}}, Batches: batches,
			Limits: []*vaultpb.WalletLimit{{Asset: "USDC", To: []string{"any"}, PerPeriod: "2000000", ApprovalAfter: "600000"}},
		}},
	}}))
	return w
}

func (w *treasury) pay(dollars int, to, reason string) error {
	const tx = `{"chainId":1,"nonce":%d,"gas":60000,"gasPrice":1,"to":%q,"data":"0xa9059cbb%024d%s%064x"}`
	w.nonce++
	_, err := w.admin.SignTransaction(w.t.Context(), &vaultpb.SignTransactionRequest{
		Name: "hot", Reason: reason, Transaction: fmt.Sprintf(tx, w.nonce, usdc, 0, strings.ToLower(to[2:]), dollars*1e6),
	})
	return err
}

// waits returns the id of the request that a call has opened.
func (w *treasury) waits(err error) string {
	w.t.Helper()
	if kind.Of(err) != kind.NeedsApproval {
		w.t.Fatalf("it does not wait for approval: %v", err)
	}
	return kind.Metadata(err)[kind.MetaRequest]
}

func (w *treasury) approve(id string) {
	tara := as(w.Cluster, w.tara)
	must(tara.Decide(w.t.Context(), must(tara.GetRequest(w.t.Context(), &vaultpb.GetRequestRequest{Id: id})).GetRequest(), true, ""))
}

func second[T any](_ T, err error) error { return err } // any: the reply of any call

func TestABatchFoldsItsSmallerPayments(t *testing.T) {
	const n = 40
	w := newTreasury(t, transporttest.Start(t, "n1"), disperse)
	recipients, amounts := fmt.Sprintf("%064x", n), fmt.Sprintf("%064x", n)
	for i := 1; i <= n; i++ {
		recipients += fmt.Sprintf("%024d%s", 0, strings.Repeat(fmt.Sprintf("a%03d", i), 10))
		amounts += fmt.Sprintf("%064x", int64(i)*1e9)
	}
	disperseToken := fmt.Sprintf("0xc73a2d60%024d%s%064x%064x%s%s", 0, usdc[2:], 3*32, (4+n)*32, recipients, amounts)
	id := w.waits(second(w.admin.SignTransaction(t.Context(), &vaultpb.SignTransactionRequest{
		Name: "hot", Transaction: fmt.Sprintf(`{"chainId":1,"nonce":1,"gas":900000,"gasPrice":1,"to":%q,"data":%q}`, disperse, disperseToken),
	})))
	v := loggedIn(t, w.Cluster, w.tara).get("request?id="+id).says("Pay 820,000 USDC", "40 of 40 addresses", "(37, none larger)")
	shown, folded, _ := strings.Cut(v.body, "<summary>Other payments")
	if !strings.Contains(shown, "40,000 USDC") || strings.Count(shown, "<dt>Pays") != 3 || strings.Count(folded, "<dt>Pays") != n-3 {
		t.Errorf("the page does not show the three largest payments and fold the others:\n%s", v.body)
	}
}

func TestATransferLeadsWithItsAct(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	for _, dollars := range []int{100_000, 400_000} {
		if err := w.pay(dollars, supplier, "needs nobody"); err != nil {
			t.Fatal(err)
		}
	}
	fresh, known := w.waits(w.pay(1_000_000, stranger, "<b>invoice 24h0m0s")), w.waits(w.pay(200_000, supplier, ""))
	if again := w.waits(w.pay(1_000_000, stranger, "another story")); again != fresh {
		t.Error("another reason has opened another request")
	}
	v := loggedIn(t, w.Cluster, w.tara).says("Pay 1,000,000 USDC on Ethereum to 0x6666…6666")
	for _, page := range []string{"requests", "request?id=" + fresh} {
		v.get(page).says("Pay 1,000,000 USDC on Ethereum to 0x6666…6666", "The node reports", "above 600,000 USDC in 24 hours",
			"no (searched the wallet's whole history of 2 transactions)", "1,500,000 of 2,000,000 USDC per 24 hours remains, and 500,000 after",
			"The requester says", "“<b>invoice 24h0m0s”", "!another story")
	}
	v.get("request?id="+known).says("From the signed bytes Pays 200,000 USDC to "+supplier,
		"yes, the wallet signed 400,000 USDC", "none given")

	w.approve(fresh)
	if err := w.pay(1_000_000, stranger, ""); err != nil {
		t.Errorf("the repeat needs the reason: %v", err)
	}
	if err := w.pay(1, supplier, "two\nlines"); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("a reason with a line break: %v", err)
	}
}

func TestAnApprovedTransferIsRebuiltIfItsBlockExpires(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	ada := w.Issue(fsm.RoleAdministrator, "ada", time.Hour, 0)
	w.admin = as(w.Cluster, ada)
	created := must(w.admin.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: "sol", Chain: "solana", Rules: &vaultpb.WalletRules{
		Period: durationpb.New(time.Hour), Approvers: &vaultpb.WalletApprovers{Group: "money", Count: 1},
		Chains: []*vaultpb.ChainRules{{
			Fees:   &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"},
			Limits: []*vaultpb.WalletLimit{{Asset: "SOL", To: []string{"any"}, PerPeriod: "9", ApprovalAbove: "1"}},
		}},
	}}))
	// The sender, the recipient, the System program, a reference, the blockhash, and a transfer of 2^32 lamports.
	const message = "01000204%x%064x%064x%x%064x" + "0102030001030c020000000000000001000000"
	const reference = "AByCTxLPRZPoyK22KdMxa3xkCbcNbeNWzVeEvh6UcJs9"
	transfer := fmt.Sprintf(message, base58.Decode(created.GetWallet().GetAddress()), 7, 0, base58.Decode(reference), 9)
	expiring := w.waits(second(w.admin.SignTransaction(t.Context(), &vaultpb.SignTransactionRequest{Name: "sol", Transaction: transfer})))
	lasting := w.waits(w.pay(1_000_000, supplier, ""))
	w.approve(expiring)
	w.approve(lasting)
	v := loggedIn(t, w.Cluster, ada)
	v.get("request?id="+expiring).says("with a fresh block", "!same command", "reference "+reference)
	v.get("request?id="+lasting).says("same command", "!fresh block")
}

func TestAWalletsHistoryIsPagedBackwards(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	var want []string
	for dollars := 1; dollars <= 3*fsm.MaxCoinsEvents; dollars++ { // more than one window of the node's search
		if err := w.pay(dollars, supplier, ""); err != nil {
			t.Fatal(err)
		}
		want = slices.Insert(want, 0, fmt.Sprint(dollars))
	}
	next := func(q *vaultpb.WalletHistoryRequest, token string) { q.PageToken = token }
	for _, size := range []int32{1, 5, 1000} {
		var got []string
		newest := &vaultpb.WalletHistoryRequest{Name: "hot", NewestFirst: true, PageSize: size}
		for page, err := range client.Pages(t.Context(), w.admin.WalletHistory, newest, next) {
			for _, signed := range must(page, err).GetItems() {
				got = append(got, signed.GetPayments()[0].GetAmount())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %v", size, got)
		}
	}
}

// busy opens a request of many kinds, and a rescue. It returns the requests by what their pages must say.
func (w *treasury) busy() map[string]string {
	ctx, admin, week := w.t.Context(), w.admin, durationpb.New(7*24*time.Hour)
	create(w.t, admin, "k", "ed25519", &vaultpb.Label{Name: "team", Value: "web"})
	w.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	create(w.t, admin, "old", "ed25519")
	must(admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: "old"}))
	must(admin.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: "old", Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old"}))
	must(admin.UpdateKey(ctx, &vaultpb.UpdateKeyRequest{Name: "k", RotateEvery: durationpb.New(36 * time.Hour)}))
	must(admin.Sign(ctx, &vaultpb.SignRequest{Name: "k", Data: []byte("m")}))
	allow(w.t, w.Cluster, &vaultpb.Grant{Who: "bob", Actions: []string{"sign", "verify-mac"}, Path: "k"})
	class := &vaultpb.Class{Name: "c", MinDestroyWait: week, Lease: "leased", UsageLog: "buffered"}
	class = must(admin.CreateClass(ctx, &vaultpb.CreateClassRequest{Class: class})).GetClass()
	for _, operation := range []string{"destroy", "update", "grant"} {
		rule := &vaultpb.Approval{Operation: operation, Quorum: 1, Groups: []string{"money"}}
		must(admin.RequireApproval(ctx, &vaultpb.RequireApprovalRequest{Rule: rule}))
	}
	if err := w.pay(3_000_000, stranger, ""); kind.Of(err) != kind.Budget {
		w.t.Fatal(err)
	}
	rules := must(admin.GetWallet(ctx, &vaultpb.GetWalletRequest{Name: "hot"})).GetWallet().GetRules()
	rules.Chains[0].Limits[0].PerPeriod, rules.Period, class.MinDestroyWait = "3000000", week, durationpb.New(30*24*time.Hour)
	update := &vaultpb.UpdateKeyRequest{Name: "k", RotateEvery: week, SetLabels: []*vaultpb.Label{{Name: "team", Value: "pay"}}}
	grant := &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{{Who: "eve", Actions: []string{"sign"}, Path: "k"}}}
	lower := &vaultpb.RequireApprovalRequest{Rule: &vaultpb.Approval{Operation: "grant"}}
	all := map[string]string{}
	for says, err := range map[string]error{
		"Destroys versions 1 and 2 Date 20": second(admin.ChangeKey(ctx,
			&vaultpb.ChangeKeyRequest{Name: "old", Action: vaultpb.KeyAction_KEY_ACTION_DESTROY})),
		`Label team "web" → "pay" Rotation period 36 hours → 7 days`: second(admin.UpdateKey(ctx, update)),
		"Min destroy wait 7 days → 30 days":                          second(admin.UpdateClass(ctx, &vaultpb.UpdateClassRequest{Class: class})),
		"Allow eve “sign” on k":                                      second(admin.ChangeGrants(ctx, grant)),
		"grant: 1 of @money →":                                       second(admin.RequireApproval(ctx, lower)),
		`USDC to any, per period changes from 2,000,000 to 3,000,000`: second(admin.SetWalletRules(ctx,
			&vaultpb.SetWalletRulesRequest{Name: "hot", Rules: rules})),
		"Pay 700,000 USDC": w.pay(700_000, stranger, "rent"),
	} {
		all[says] = w.waits(err)
	}
	return all
}

func (w *treasury) openRescue() {
	ctx := w.t.Context()
	must(w.admin.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: "hot", Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "leak"}))
	rescue := &vaultpb.SetWalletRescueRequest{Name: "hot", Rescue: &vaultpb.WalletRescue{
		By: "bob", Duration: durationpb.New(48 * time.Hour), Budgets: []*vaultpb.RescueBudget{{Amount: "0.5"}},
	}}
	w.approve(w.waits(second(w.admin.SetWalletRescue(ctx, rescue))))
	must(w.admin.SetWalletRescue(ctx, rescue))
}

func TestChangesShowBothValuesWithoutARightToReadThem(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	v := loggedIn(t, w.Cluster, w.tara)
	for says, id := range w.busy() {
		v.get("request?id=" + id).says(says)
	}
}

func TestAWalletsLimitsAreBars(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	if err := w.pay(500_000, supplier, ""); err != nil {
		t.Fatal(err)
	}
	v := loggedIn(t, w.Cluster, w.tara).get("wallet?name=hot").
		says("500,000 USDC spent. 1,500,000 of 2,000,000 remains. Approval is needed after another 100,000", "!rescue is open")
	if !strings.Contains(v.body, `<rect width="25.0%"`) || !strings.Contains(v.body, `x1="30.0%"`) {
		t.Errorf("no bar of a quarter with its mark:\n%s", v.body)
	}
	w.openRescue()
	v.get("wallet?name=hot").says("A rescue is open bob can move funds to the rescue address", "To "+supplier, "0 of 0.5 spent",
		"rescue cannot move")
}

var (
	link = regexp.MustCompile(`href="(/console/[^"#]*)`)
	// exact are records for auditors, which a click opens, commands to copy, and the reasons in the usage log.
	exact   = regexp.MustCompile(`(?s)<details[^>]* data-exact>.*?</details>|<code>conclave [^<]*</code>|<small class="why">.*?</small>`)
	jargon  = regexp.MustCompile(`\b(\d+h)?\d+m[\d.]+s\b|\b(cluster|lease|hsm|unavailable): [a-z]|context deadline|no connection`)
	encoded = regexp.MustCompile(`\S*[\w+/]{40,}\S*`) // keys and checkpoints in base64
	dotted  = regexp.MustCompile(`\b[a-z]+\.[a-z-]+\b`)
	// typed looks like text for programs, but could be a user's. Pages must not alter it.
	typed = "/lost in transport: key.sign for 24h0m0s, context deadline exceeded"
)

// crawl follows every link, and fails at text that is for programs. It returns the paths that it has seen.
func (v *visitor) crawl(seen map[string]bool) {
	v.Helper()
	for queue, visited := []string{"/console/"}, map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		address := must(url.Parse(queue[0]))
		isFile := strings.Contains(queue[0], "/assets/") || strings.HasSuffix(address.Path, ".csv")
		if visited[queue[0]] || isFile || address.Query().Has("actor") {
			continue
		}
		visited[queue[0]], seen[address.Path] = true, true
		if v.get(queue[0]); !strings.Contains(v.body, "</html>") || v.last.StatusCode == 500 {
			v.Errorf("%s: %d %s", queue[0], v.last.StatusCode, v.body)
		}
		text := html.UnescapeString(tags.ReplaceAllString(exact.ReplaceAllString(v.body, " "), " "))
		text = strings.ReplaceAll(encoded.ReplaceAllString(text, ""), typed, "")
		if strings.Contains(text, "/lost in") {
			v.Errorf("%s alters a user's text:\n%s", queue[0], text)
		}
		found := slices.DeleteFunc(dotted.FindAllString(text, -1), func(word string) bool { return fsm.Action(word).Deed().Does == "" })
		if found = append(found, jargon.FindAllString(text, -1)...); len(found) > 0 {
			v.Errorf("%s shows %q", queue[0], found)
		}
		for _, m := range link.FindAllStringSubmatch(v.body, -1) {
			queue = append(queue, html.UnescapeString(m[1]))
		}
	}
}

func TestNoPageShowsTextForPrograms(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	w.busy()
	w.openRescue()
	seen := map[string]bool{}
	loggedIn(t, w.Cluster, w.tara).crawl(seen)
	v, node, _ := locally(t, w.Cluster, w.AdminCertificate)
	silent := []*vaultpb.UnansweredNode{{Node: "n2", Error: typed}}
	node.lie = func(reply any) {
		switch r := reply.(type) {
		case *vaultpb.StatusReply:
			r.LeaseLength, r.RevocationWait = durationpb.New(10*time.Second), durationpb.New(90*time.Second)
			r.Nodes[0].Backup = &vaultpb.BackupStatus{At: timestamppb.New(time.Now().Add(-3 * time.Hour)), Error: typed}
			r.Nodes = append(r.Nodes, &vaultpb.NodeStatus{Id: "n2", Role: "unreachable", Standing: "unreachable", Error: typed})
			r.Alerts = append(r.Alerts, &vaultpb.Alert{Name: "new", Severity: "warning", What: typed})
		case *vaultpb.ListUsesReply:
			r.Unanswered = silent
			r.Items = append(r.Items, &vaultpb.Use{Time: timestamppb.Now(), Action: "key.sign-transfer", Outcome: "refused", Reason: typed})
		case *vaultpb.ReplayUsesReply:
			r.Unanswered = silent
		case *vaultpb.AnalyseIncidentReply:
			r.UsesMissing, r.Unknown = silent, []string{"the grants: " + typed}
		}
	}
	v.crawl(seen)
	v.get("/console/").says(typed).get("usage").says(typed)
	const pages = "keys key create setting change incident wallets wallet people grants ceremonies requests request log proof usage you"
	for page := range strings.FieldsSeq(pages) {
		if !seen["/console/"+page] {
			t.Errorf("no link leads to %s", page)
		}
	}
	w.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, kind.New(kind.Conflict, "no connection", map[string]string{kind.MetaPeer: "n2"})
	})
	v.crawl(seen)
	v.get("/console/keys").says("Node n2 does not answer")
}

func TestTheFirstPageSaysEachFactOnce(t *testing.T) {
	w := newTreasury(t, transporttest.Start(t, "n1"))
	w.waits(w.pay(700_000, stranger, ""))
	create(t, w.admin, "k", "ed25519")
	w.Propose(fsm.ChangeKey{Name: "k", Action: fsm.ActionCompromise, Reason: "leaked"})
	w.Propose(fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy})
	create(t, w.admin, "lost", "ed25519")
	w.Propose(fsm.ChangeKey{Name: "lost", Action: fsm.ActionCompromise, Reason: "leaked"})
	v, node, _ := locally(t, w.Cluster, w.AdminCertificate)
	node.lie = func(reply any) {
		if s, is := reply.(*vaultpb.StatusReply); is {
			s.Alerts, s.Notices = nil, nil
			for _, id := range []string{"n2", "n3"} {
				s.Nodes = append(s.Nodes, &vaultpb.NodeStatus{Id: id, Standing: "sealed", Sealed: true, InRoster: true, RestartTrouble: "no key"})
				s.Alerts = append(s.Alerts, &vaultpb.Alert{Name: "node-sealed", Severity: "critical", Node: id, What: "the node is sealed"},
					&vaultpb.Alert{Name: "clock-wrong", Severity: "warning", Node: id, What: "its clock is late"})
			}
			for _, name := range []string{"approvals-waiting", "key-compromised", "destruction-coming"} {
				s.Notices = append(s.Notices, &vaultpb.Alert{Name: name, Severity: "notice", What: "said twice"})
			}
			s.Notices = append(s.Notices, &vaultpb.Alert{Name: "backup-never", Severity: "notice", What: "no node has a record of a backup"})
		}
	}
	v.get("/console/").says("critical Sealed nodes wait", "Sealed: n2, n3;", "!the node is sealed",
		"Nodes n2, n3: its clock is late", "!Said twice",
		"Pay 700,000 USDC", "compromised lost", "destruction k", "No node has a record of a backup", "!No backup that",
		"A drill is due for alice", "Node n2 has not unsealed itself: no key The same holds for n3")
}

func TestAConditionOfOneNodeHidesNoAlertOfAnother(t *testing.T) {
	c := transporttest.Start(t, "n1")
	v, node, _ := locally(t, c, c.AdminCertificate)
	node.lie = func(reply any) {
		if s, is := reply.(*vaultpb.StatusReply); is {
			s.Nodes[0].DiskTrouble = "its disk is full"
			s.Alerts = []*vaultpb.Alert{
				{Name: "disk-full", Severity: "critical", Node: "n1", What: "said twice"},
				{Name: "disk-full", Severity: "critical", Node: "n2", What: "its disk was full"},
			}
		}
	}
	v.get("/console/").says("n1: its disk is full", "n2: its disk was full", "!said twice")
}

func TestKeysAreFilteredByOwner(t *testing.T) {
	c := transporttest.Start(t, "n1")
	fill(c, 120)
	for _, i := range []int{3, 99} {
		c.Propose(fsm.UpdateKey{Name: filled(i), Owner: new(fsm.ActorOf(c.ID, fsm.RoleUser, "aaron"))})
	}
	if got := must(c.Client(nil).ListKeys(t.Context(), &vaultpb.ListKeysRequest{Owner: "user/aaron"})).GetItems(); len(got) != 2 {
		t.Errorf("the node lists %d keys", len(got))
	}
	v := loggedIn(t, c, c.AdminCertificate).get("keys?owner=aaron").says("2 keys.").get("keys?owner=aaron&sort=-name").says("2 keys.")
	v.get("keys?owner=aar").says("No key")

}
