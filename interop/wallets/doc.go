// Package wallets has the wallets judged by go-ethereum, btcd and Electrum. It holds tests only.
// The directory withdrawals has an example service, which is here because it uses go-ethereum.
//
// It is a module of its own, because go-ethereum is LGPL and has many dependencies. No test contacts a real chain: geth's simulated
// one runs inside the test and opens no port, and Electrum runs with --offline.
//
//	./scripts/test.sh wallets
//	go test -C interop/wallets -fuzz FuzzTypedDataAgreesWithGeth
package wallets
