package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/eth/ethconfig"
	"github.com/ethereum/go-ethereum/ethclient/simulated"
	gethnode "github.com/ethereum/go-ethereum/node"
	"github.com/ethereum/go-ethereum/params"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	customer = common.HexToAddress("0x1111111111111111111111111111111111111111")
	whale    = common.HexToAddress("0x2222222222222222222222222222222222222222") // every payment to it needs approvers
	capped   = common.HexToAddress("0x3333333333333333333333333333333333333333") // may get 3 ether in a day
	rejecter = common.HexToAddress("0x4444444444444444444444444444444444444444") // a contract that always reverts
	fickle   = common.HexToAddress("0x5555555555555555555555555555555555555555") // a contract that reverts after block 3

	rules = fmt.Sprintf(`
period: 24h
chains:
  - chain_id: 1337
    fees: {per_transaction: "0.01", per_period: "10"}
    limits:
      - {asset: ETH, to: any, per_transaction: "5", per_period: "1000"}
      - {asset: ETH, to: ["%s"], approval_after: "0"}
      - {asset: ETH, to: ["%s"], per_period: "3"}
`, whale, capped)

	// The chain mines no tip below minTip. A transaction with lowTip stays in its pool until the fee is raised once.
	minTip, lowTip = big.NewInt(1.1 * params.GWei), big.NewInt(params.GWei)

	errCrash = errors.New("the service has crashed")
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func ether(n int64) *big.Int { return new(big.Int).Mul(big.NewInt(n), big.NewInt(params.Ether)) }

// exchange is a real cluster, geth's simulated chain and the service. The test decides when the service does a round, and when the chain
// makes a block.
type exchange struct {
	t       *testing.T
	cluster *rig.Cluster
	sdk     *client.Client
	chain   *simulated.Backend
	hot     common.Address
	db      database

	tip      *big.Int // that the node suggests
	muted    bool     // broadcasts are lost
	signings int      // how often the cluster was asked to sign
	// at is called before and after every effect of the service. Its error takes the place of the effect, or of the effect's answer.
	at func(point string) error
}

func newExchange(t *testing.T) *exchange {
	e := &exchange{t: t, cluster: rig.Start(t, "--nodes", "1"), tip: minTip, at: func(string) error { return nil }}
	e.cluster.Run(t, "conclave token create --name payouts --ttl 1h --out payouts.token")
	e.cluster.Run(t, "echo '"+rules+"' >rules.yaml; conclave wallet create hot --chain ethereum --rules rules.yaml")
	e.cluster.Run(t, "conclave grant payouts sign hot")
	cfg := client.Config{Addresses: []string{e.cluster.Nodes[0].API}, CACert: must(os.ReadFile(e.cluster.CACert))}
	e.check(cfg.LoadToken(e.path("payouts.token")))
	e.sdk = must(client.New(cfg))
	address, _, err := e.sdk.Wallets().Address(t.Context(), "hot", "")
	e.check(err)
	e.hot = common.HexToAddress(address)
	genesis := types.GenesisAlloc{
		e.hot:    {Balance: ether(2000)},
		rejecter: {Code: common.FromHex("5f5ffd"), Balance: new(big.Int)},
		fickle:   {Code: common.FromHex("6003431160085700" + "5b5f5ffd"), Balance: new(big.Int)},
	}
	e.chain = simulated.NewBackend(genesis,
		simulated.WithMinerMinTip(minTip), func(cfg *gethnode.Config, _ *ethconfig.Config) { cfg.IPCPath = e.path("geth.ipc") })
	e.db = must(openDatabase(e.path("test.db"), e.account()))
	t.Cleanup(func() { e.check(errors.Join(e.db.Close(), e.chain.Close(), e.sdk.Close())) })
	return e
}

func (e *exchange) path(name string) string { return filepath.Join(e.cluster.Dir, name) }

// account is the database's owner, as the program names it.
func (e *exchange) account() string { return e.hot.Hex() + " on chain 1337" }

func (e *exchange) identity(custodian string) string {
	return filepath.Join(filepath.Dir(e.cluster.CACert), custodian+".custodian")
}

func (e *exchange) check(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *exchange) reopen(file string) {
	e.check(e.db.Close())
	e.db = must(openDatabase(e.path(file), e.account()))
}

// round runs one round of a new service. If that panics with errCrash, only the database's file is left of it.
func (e *exchange) round() (err error) {
	defer func() {
		if cause := recover(); cause == errCrash {
			e.reopen(filepath.Base(e.db.Path()))
			err = errCrash
		} else if cause != nil {
			panic(cause)
		}
	}()
	s := service{
		store: watchedStore{e.db, e}, conclave: watchedCluster{e.sdk, e}, chain: watchedNode{e.chain.Client(), e},
		log: slog.New(slog.DiscardHandler), wallet: "hot", from: e.hot, chainID: big.NewInt(1337), bumpAfter: 2, maxFee: big.NewInt(1e16),
	}
	return s.round(e.t.Context())
}

// finalise makes so many blocks that all earlier ones are final.
func (e *exchange) finalise() {
	for range 32 {
		e.chain.Commit()
	}
}

// finish alternates rounds and blocks until the withdrawal is in the state.
func (e *exchange) finish(id string, want state) *withdrawal {
	e.t.Helper()
	rig.Eventually(e.t, "withdrawal "+id, func() error {
		err := e.round()
		if w := e.get(id); !w.finished() {
			e.finalise()
			return fmt.Errorf("it is %+v, and the round returned %v", w, err)
		}
		return nil
	})
	return e.expect(id, want, "")
}

func (e *exchange) order(id string, to common.Address, wei *big.Int) {
	e.t.Helper()
	answer := call(orders(e.db), "PUT", id, fmt.Sprintf(`{"to": "%s", "wei": "%s"}`, to, wei))
	if answer.Code != http.StatusOK || !json.Valid(answer.Body.Bytes()) {
		e.t.Fatalf("ordering %s: %d %s", id, answer.Code, answer.Body)
	}
}

func call(api http.Handler, method, id, body string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	api.ServeHTTP(answer, httptest.NewRequest(method, "/withdrawals/"+id, strings.NewReader(body)))
	return answer
}

func (e *exchange) get(id string) *withdrawal { return must(e.db.find(id)) }

func (e *exchange) expect(id string, want state, note string) *withdrawal {
	e.t.Helper()
	w := e.get(id)
	if w.State != want || !strings.Contains(w.Note, note) {
		e.t.Fatalf("got %+v, want it %s with the note %q", w, want, note)
	}
	return w
}

// decide has custodians approve or reject a withdrawal's request.
func (e *exchange) decide(id, verdict string, custodians ...string) {
	e.t.Helper()
	for _, name := range custodians {
		e.cluster.Run(e.t, fmt.Sprintf("conclave request %s %s --identity %s", verdict, e.get(id).Request, e.identity(name)))
	}
}

func (e *exchange) approve(id string) { e.decide(id, "approve --yes", "alice", "bob") }

func (e *exchange) balance(of common.Address) *big.Int {
	return must(e.chain.Client().BalanceAt(e.t.Context(), of, nil))
}

// expectChain checks how many transactions the wallet has sent, and how much ether accounts have.
func (e *exchange) expectChain(transactions uint64, balances map[common.Address]int64) {
	e.t.Helper()
	if got := must(e.chain.Client().NonceAt(e.t.Context(), e.hot, nil)); got != transactions {
		e.t.Fatalf("the chain has executed %d transactions of the wallet, want %d", got, transactions)
	}
	for account, want := range balances {
		if got := e.balance(account); got.Cmp(ether(want)) != 0 {
			e.t.Fatalf("%s has %s wei, want %d ether", account, got, want)
		}
	}
}

func (e *exchange) effect(name string, do func() error) error {
	if err := e.at("before " + name); err != nil {
		return err
	}
	err := do()
	if lost := e.at("after " + name); lost != nil {
		return lost
	}
	return err
}

type watchedStore struct {
	store
	e *exchange
}

func (s watchedStore) save(w *withdrawal) error {
	return s.e.effect("saving it as "+string(w.State), func() error { return s.store.save(w) })
}

type watchedCluster struct {
	cluster
	e *exchange
}

func (c watchedCluster) SignTransaction(ctx context.Context, r *vaultpb.SignTransactionRequest, _ ...grpc.CallOption) (
	reply *vaultpb.SignTransactionReply, err error,
) {
	err = c.e.effect("signing", func() error {
		c.e.signings++
		reply, err = c.cluster.SignTransaction(ctx, r)
		return err
	})
	return reply, err
}

type watchedNode struct {
	node
	e *exchange
}

func (n watchedNode) SuggestGasTipCap(context.Context) (*big.Int, error) { return n.e.tip, nil }

func (n watchedNode) SendTransaction(ctx context.Context, tx *types.Transaction) error {
	same := func(stored *types.Transaction) bool { return stored.Hash() == tx.Hash() }
	if !slices.ContainsFunc(must(n.e.db.unfinished()), func(w *withdrawal) bool { return slices.ContainsFunc(w.Signed, same) }) {
		n.e.t.Errorf("transaction %s is broadcast before it is stored", tx.Hash())
	}
	if n.e.muted {
		return nil
	}
	return n.e.effect("broadcasting", func() error { return n.node.SendTransaction(ctx, tx) })
}
