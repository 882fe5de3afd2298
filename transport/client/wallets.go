package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"math/big"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Wallets signs transactions under the rules of existing wallets. Get one from [Client.Wallets].
//
// If a wallet does not sign, [WalletRefusalOf] tells you what to do. If a transaction needs approval, the error is kind.NeedsApproval.
// Repeat the call once the request is approved, with any nonce, or on Tron and Solana with a fresh block. After a rejection, that opens
// a new request.
// For typed data, contract creation or a second service's confirmation, use [Client.SignTransaction].
type Wallets struct{ client *Client }

// Wallets returns the everyday operations of wallets.
func (c *Client) Wallets() Wallets { return Wallets{c} }

// Wallet describes a wallet. [Client.GetWallet] also has its rules.
type Wallet struct {
	Name     string
	Chain    string // "ethereum", "bitcoin", "tron" or "solana"
	Address  string // of an HD wallet: at the path 0/0
	State    KeyState
	Held     bool // after a restore or a recovery, it signs nothing until it is released
	Stopped  bool // after too many refusals, likewise
	BackedUp bool // do not fund a wallet before it is in a backup
	// Limits are filled in by [Wallets.Get], but not by [Wallets.List].
	Limits []WalletLimit
}

// WalletLimit is the use of one limit in the current period. Amounts are exact decimals in whole units of the asset, such as "0.25".
type WalletLimit struct {
	ChainID   uint64 // 0 except for Ethereum
	Asset     string
	To        []string // addresses, "own", "any" or "fees"
	Spent     string
	Remaining string // empty: unlimited
}

// EthereumTransaction is an unsigned transaction. Amounts are in wei. The cluster contacts no chain, so you supply nonce, gas and fees.
type EthereumTransaction struct {
	ChainID uint64
	Nonce   uint64
	Gas     uint64
	To      string   // 0x and 40 hex digits; required
	Value   *big.Int // nil: 0
	Data    []byte
	// Set both fees of EIP-1559, or only GasPrice for a legacy transaction.
	MaxFeePerGas, MaxPriorityFeePerGas, GasPrice *big.Int
	// In an HD wallet, Path is the sender's (empty: 0/0), and ToPath is the recipient's if that is an address of the same wallet.
	Path, ToPath string
	// WithdrawalID is optional. While the cluster remembers it, the wallet refuses it with any other nonce, so a retry cannot pay twice.
	WithdrawalID string
}

// SignedTransaction is ready to broadcast.
type SignedTransaction struct {
	ID   string // Ethereum's transaction hash, or Bitcoin's txid
	Raw  []byte // empty while the PSBT of a multisig wallet needs more signers
	PSBT []byte // Bitcoin only: with the signatures added
	// Warnings say, for example, that another transfer has the same nonce. Read them before you broadcast.
	Warnings []string
}

// WalletRefusal says what to do about a transaction that a wallet has not signed.
type WalletRefusal struct {
	// Class is kind.RefusalSignedAlready, kind.RefusalLater or kind.RefusalNever. It is empty if the error is no decision of the wallet.
	// The transaction may then have been signed, so keep its nonce, inputs or bytes.
	Class   string
	Request string // the request for approval to wait for, if any
	// SignedWithdrawal is a withdrawal id in the call that the wallet has signed before, and SignedTransaction is the id of its latest
	// transaction. The chain may execute that transaction, whatever the class is.
	SignedWithdrawal, SignedTransaction string
}

// WalletRefusalOf reads the error of [Client.SignTransaction], or of a signing method of [Wallets].
func WalletRefusalOf(err error) WalletRefusal {
	meta := kind.Metadata(err)
	return WalletRefusal{
		Class: meta[kind.MetaRefusal], Request: meta[kind.MetaRequest],
		SignedWithdrawal: meta[kind.MetaSignedWithdrawal], SignedTransaction: meta[kind.MetaSignedTransaction],
	}
}

// Get describes a wallet, and what is left of its limits.
func (w Wallets) Get(ctx context.Context, name string) (Wallet, error) {
	reply, err := w.client.GetWallet(ctx, &vaultpb.GetWalletRequest{Name: name})
	return walletFromPB(reply.GetWallet()), err
}

// List yields the wallets that the caller may see. It fetches pages as needed, and ends after an error.
func (w Wallets) List(ctx context.Context) iter.Seq2[Wallet, error] {
	next := func(q *vaultpb.ListWalletsRequest, token string) { q.PageToken = token }
	return listed(Pages(ctx, w.client.ListWallets, &vaultpb.ListWalletsRequest{}, next), walletFromPB)
}

// Address returns the address at a path of an HD wallet, such as "0/5". An empty path gives any wallet's first address.
// Read the warnings before you hand the address out: they say, for example, that the wallet is in no backup yet.
// It fails with kind.KeyState for a wallet that is compromised, deactivated or being destroyed.
func (w Wallets) Address(ctx context.Context, name, path string) (address string, warnings []string, err error) {
	reply, err := w.client.GetWalletAddress(ctx, &vaultpb.GetWalletAddressRequest{Name: name, Path: path})
	if err == nil && reply.GetAddress() == "" {
		err = kind.New(kind.KeyState, "a multisig wallet has no addresses until its rules have a descriptor", nil)
	}
	return reply.GetAddress(), reply.GetWarnings(), err
}

// SignEthereum signs a transfer or a contract call, and counts it against the wallet's limits.
func (w Wallets) SignEthereum(ctx context.Context, name string, tx EthereumTransaction) (SignedTransaction, error) {
	object, err := tx.encode()
	if err != nil {
		return SignedTransaction{}, err
	}
	return w.sign(ctx, &vaultpb.SignTransactionRequest{
		Name: name, Transaction: string(object), Path: tx.Path, ToPath: tx.ToPath,
		Confirmation: &vaultpb.Confirmation{WithdrawalId: tx.WithdrawalID},
	})
}

// SignPSBT signs a Bitcoin transaction (BIP-174, in binary, base64 or hex), and counts it against the wallet's limits.
func (w Wallets) SignPSBT(ctx context.Context, name string, psbt []byte) (SignedTransaction, error) {
	return w.sign(ctx, &vaultpb.SignTransactionRequest{Name: name, Psbt: psbt})
}

// SignMessage signs a plain Ethereum message (EIP-191) with the wallet's first address, and returns r, s and v in 65 bytes.
func (w Wallets) SignMessage(ctx context.Context, name, message string) ([]byte, error) {
	reply, err := w.client.SignTransaction(ctx, &vaultpb.SignTransactionRequest{Name: name, Message: []byte(message)})
	return reply.GetSignature(), err
}

func (w Wallets) sign(ctx context.Context, req *vaultpb.SignTransactionRequest) (SignedTransaction, error) {
	reply, err := w.client.SignTransaction(ctx, req)
	return SignedTransaction{ID: reply.GetId(), Raw: reply.GetTransaction(), PSBT: reply.GetPsbt(), Warnings: reply.GetWarnings()}, err
}

// encode returns the JSON object of eth_signTransaction. The node validates it.
func (tx EthereumTransaction) encode() ([]byte, error) {
	if tx.To == "" { // on the chain, a forgotten recipient would put the value into a new contract
		return nil, kind.New(kind.InvalidArgument, "the transaction has no recipient", nil)
	}
	object := map[string]string{
		"chainId": fmt.Sprintf("%#x", tx.ChainID), "nonce": fmt.Sprintf("%#x", tx.Nonce), "gas": fmt.Sprintf("%#x", tx.Gas),
		"to": tx.To, "data": "0x" + hex.EncodeToString(tx.Data),
	}
	for field, amount := range map[string]*big.Int{
		"value": tx.Value, "gasPrice": tx.GasPrice, "maxFeePerGas": tx.MaxFeePerGas, "maxPriorityFeePerGas": tx.MaxPriorityFeePerGas,
	} {
		if amount != nil {
			object[field] = fmt.Sprintf("%#x", amount)
		}
	}
	return json.Marshal(object)
}

func walletFromPB(w *vaultpb.Wallet) Wallet {
	wallet := Wallet{
		Name: w.GetName(), Chain: w.GetChain(), Address: w.GetAddress(), State: KeyState(w.GetState()),
		Held: w.GetHeld(), Stopped: w.GetStopped(), BackedUp: w.GetBackedUp(),
	}
	for _, l := range w.GetLimits() {
		wallet.Limits = append(wallet.Limits, WalletLimit{
			ChainID: l.GetChainId(), Asset: l.GetAsset(), To: l.GetTo(), Spent: l.GetSpent(), Remaining: l.GetRemaining(),
		})
	}
	return wallet
}
