package commands_test

import (
	"net"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestCompletingNeverHangs: a node that accepts connections and says nothing costs a person no more than a Tab key may take, and a second node that
// answers is reached all the same.
func TestCompletingNeverHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel() // it waits
	cluster := transporttest.Start(t)
	if _, err := cluster.Client(nil).CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "payments", Algorithm: "ed25519"}); err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	env := environment(t, cluster)
	for _, c := range []struct {
		addr, want string
		may        time.Duration
	}{
		{silent.Addr().String(), ":4\n", 100 * time.Millisecond}, {silent.Addr().String() + "," + env["CONCLAVE_ADDR"], "payments\n:4\n", 10 * time.Second},
	} {
		env["CONCLAVE_ADDR"] = c.addr
		start := time.Now()
		got := runWithin(c.may, env, nil, "__complete", "key", "show", "")
		if got.stdout != c.want || got.code != 0 {
			t.Errorf("%s: %+v, want %q", c.addr, got, c.want)
		}
		if took := time.Since(start); took > client.DefaultTimeout/2 { // it did not give up when it should, but when other commands do
			t.Errorf("%s: after %v", c.addr, took)
		}
	}
}
