package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/big"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Create a key, suspend it, and see that it no longer signs.
func ExampleKeys() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx := context.Background()

	opts := &client.KeyOptions{Labels: map[string]string{"team": "shop"}}
	key, err := c.Keys().Create(ctx, "receipts", "ed25519", opts)
	if err != nil {
		log.Fatal(err)
	}
	if key, err = c.Keys().Suspend(ctx, key.Name, "drill"); err != nil {
		log.Fatal(err)
	}
	_, err = c.Crypto().Sign(ctx, key.Name, []byte("hello"))
	fmt.Println(key.State, errors.Is(err, kind.KeyState))
	// Output: suspended true
}

// Encrypt a value so that it only decrypts for the same tenant.
func ExampleCrypto() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx := context.Background()

	tenant := map[string]string{"tenant": "7"}
	sealed, err := c.Crypto().Encrypt(ctx, "archive", []byte("hello"), tenant)
	if err != nil {
		log.Fatal(err)
	}
	plaintext, err := c.Crypto().Decrypt(ctx, "archive", sealed, tenant)
	fmt.Println(string(plaintext), err)
	// Output: hello <nil>
}

// Sign a payment from a wallet. Send signed.Raw to an Ethereum node with eth_sendRawTransaction.
func ExampleWallets() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx := context.Background()

	payment := client.EthereumTransaction{
		ChainID: 1, Nonce: 0, Gas: 21000,
		To:                   "0x1111111111111111111111111111111111111111",
		Value:                big.NewInt(25e16), // 0.25 ETH
		MaxFeePerGas:         big.NewInt(30e9),
		MaxPriorityFeePerGas: big.NewInt(1e9),
	}
	signed, err := c.Wallets().SignEthereum(ctx, "hot", payment)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("transaction type", signed.Raw[0])
	// Output: transaction type 2
}
