// Package solana has Solana wallets judged by solana-go, which builds, parses and verifies transactions. It holds tests only, and is a
// package of its own so that they run without compiling go-ethereum. No validator takes part.
//
//	./scripts/test.sh solana
//	go test -C interop/wallets/solana -fuzz FuzzBytesAgreeWithSolanaGo
package solana
