// Withdrawals is an example of a service that pays ether from a Conclave wallet. Copy it, and adapt it to your exchange.
//
// It finds the cluster and its credential in the environment, as the command line does, and needs the right to sign with the wallet:
//
//	go run . -wallet treasury/hot -chain geth.ipc
//
// Your ledger orders a withdrawal under an id of its own, and may repeat the order at any time. The answer has the current state:
//
//	curl --unix-socket withdrawals.sock -X PUT http://localhost/withdrawals/w-1041 \
//		-d '{"to": "0x1111111111111111111111111111111111111111", "wei": "4000000000000000000"}'
//	curl --unix-socket withdrawals.sock http://localhost/withdrawals/w-1041
//
// # Why it never pays twice
//
// The chain executes at most one transaction for each nonce, so it is enough that a withdrawal is only ever broadcast with one nonce.
//
//  1. The nonce is stored before the cluster is asked to sign. If the answer is lost, the same request is repeated, and counts once.
//  2. A signed transaction is stored before it is broadcast. From then on, no refusal frees the withdrawal: it keeps its nonce, and is
//     replaced only at that nonce.
//  3. A withdrawal that must wait for approvers or for a limit has no signature, and gives its nonce to the next one.
//  4. The cluster is told the withdrawal's id, and refuses it with a second nonce. That protects you if the database is lost, but only
//     for as long as the cluster remembers the id, which is one period of the wallet's rules.
//
// Start reading at service.go.
//
// # After a restore of the cluster
//
// A restored cluster may have forgotten the ids that it signed last, and its latest requests for approval. The service needs no step
// for that: rule 2 does not depend on the cluster's memory, and a lost request is made again. Keep the current database, because an older
// copy has forgotten the same ids.
//
// # What it leaves to you
//
// It pays only the chain's own coin, from one address that nothing else may send from. It does not pass a second service's
// confirmation (confirmed_by). It does not reserve funds: if the signed withdrawals exceed the balance, they and all later ones wait
// until you top the wallet up. It trusts its Ethereum node, and anyone who can open its socket.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/ethclient"
	"github.com/ethereum/go-ethereum/params"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/transport/client"
)

var (
	walletName = flag.String("wallet", "", "the `name` of the Conclave wallet")
	chainURL   = flag.String("chain", "", "the `URL` or IPC path of your Ethereum node")
	dbPath     = flag.String("db", "withdrawals.db", "the database `file`")
	socketPath = flag.String("socket", "withdrawals.sock", "the `path` of the Unix socket that takes orders")
	interval   = flag.Duration("interval", 4*time.Second, "the pause between two rounds")
	bumpAfter  = flag.Uint64("bump-after", 5, "raise the fee of a transaction that is not mined after this many `blocks`")
	maxFee     = flag.Uint64("max-fee", params.Ether/100, "the highest fee of a transaction in `wei`; at most the rules' fees.per_transaction")

	afterRestore = flag.Bool("after-restore", false, "do nothing, and exit; the service needs no step after a restore")
)

func main() {
	if flag.Parse(); *afterRestore {
		fmt.Println("The service needs no step after a restore. Keep its current database, and start it as usual.")
		return
	}
	if *walletName == "" || *chainURL == "" || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "withdrawals:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	conclave, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = conclave.Close() }()
	address, warnings, err := conclave.Wallets().Address(ctx, *walletName, "")
	if err != nil {
		return fmt.Errorf("reading the wallet's address: %w", err)
	}
	for _, warning := range warnings {
		slog.Warn("the wallet needs attention", "warning", warning)
	}

	chain, err := ethclient.DialContext(ctx, *chainURL)
	if err != nil {
		return fmt.Errorf("connecting to the Ethereum node: %w", err)
	}
	defer chain.Close()
	chainID, err := chain.ChainID(ctx)
	if err != nil {
		return fmt.Errorf("reading the chain's id: %w", err)
	}

	db, err := openDatabase(*dbPath, fmt.Sprintf("%s on chain %s", address, chainID))
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // every change is on disk already

	s := &service{
		store: db, conclave: conclave, chain: chain, log: slog.Default(),
		wallet: *walletName, from: common.HexToAddress(address), chainID: chainID,
		bumpAfter: *bumpAfter, maxFee: new(big.Int).SetUint64(*maxFee),
	}

	if left, err := os.Lstat(*socketPath); err == nil && left.Mode().Type() == os.ModeSocket {
		_ = os.Remove(*socketPath) // a crash has left it behind; if it stays, Listen reports that
	}
	syscall.Umask(0o077) // only this user may order withdrawals
	listener, err := net.Listen("unix", *socketPath)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: orders(db), ReadTimeout: 10 * time.Second}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return server.Serve(listener) })
	group.Go(func() error {
		s.run(ctx, *interval)
		return server.Close()
	})
	if err := group.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
