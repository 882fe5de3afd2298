package bitflip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// BenchmarkCalls reports the CPU time of the calls that have checks, in a node without a network and without Raft. It uses nothing
// that release 0.7 lacks, so that the two can be compared.
func BenchmarkCalls(b *testing.B) {
	c := vaulttest.Start(b)
	n, ctx := c.Node("n1"), b.Context()
	create := func(name fsm.KeyName, alg hsm.Algorithm) error {
		_, _, err := n.Keys.Create(ctx, c.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: alg})
		return err
	}
	noError(b, create("aes", hsm.AES256GCM))
	for _, size := range []int{32, 64 << 10} {
		plain := vault.Plaintext{Bytes: make([]byte, size)}
		sealed, err := n.Crypto.Encrypt(ctx, c.Admin, "aes", plain)
		noError(b, err)
		measure(b, fmt.Sprint("encrypt-", size), func(int) error {
			_, err := n.Crypto.Encrypt(ctx, c.Admin, "aes", plain)
			return err
		})
		measure(b, fmt.Sprint("decrypt-", size), func(int) error {
			_, err := n.Crypto.Decrypt(ctx, c.Admin, "aes", vault.Ciphertext{Bytes: sealed.Bytes})
			return err
		})
	}
	for _, alg := range []hsm.Algorithm{hsm.Ed25519, hsm.ECDSAP256, hsm.MLDSA65} {
		noError(b, create(fsm.KeyName(alg), alg))
		measure(b, fmt.Sprint("sign-", alg), func(int) error {
			_, err := n.Crypto.Sign(ctx, c.Admin, fsm.KeyName(alg), 0, hsm.SignInput{Message: message[:32]})
			return err
		})
	}
	for _, alg := range []hsm.Algorithm{hsm.AES256GCM, hsm.ECDSAP256} {
		measure(b, fmt.Sprint("create-", alg), func(i int) error { return create(fsm.KeyName(fmt.Sprint(alg, "-", i)), alg) })
	}
	_, err := n.Keys.CreateWallet(ctx, c.Admin, vaulttest.Request(), vault.NewKey{Name: "hot"}, ethereum.spec, vault.Wrapped{})
	noError(b, err)
	measure(b, "wallet-ethereum", func(i int) error {
		r := payEthereum(nil, "", i)
		r.Name, r.Withdrawal = "hot", fmt.Sprint("w", i)
		_, err := n.Wallets.Sign(ctx, c.Admin, r)
		return err
	})
}

// measure gives each call a number of its own.
func measure(b *testing.B, name string, call func(number int) error) {
	b.Helper()
	number := 0
	b.Run(name, func(b *testing.B) {
		began := cpuTime(b)
		for b.Loop() {
			number++
			if err := call(number); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
	})
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	used, err := system.OwnCPUTime()
	noError(b, err)
	return used
}
