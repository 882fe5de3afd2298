package commands_test

import (
	"net"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
)

func TestTheNextCommandDoesNotWaitForASilentNode(t *testing.T) {
	t.Parallel() // it waits
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	env := environment(t, transporttest.Start(t))
	env["CONCLAVE_ADDR"], env["XDG_STATE_HOME"] = silent.Addr().String()+","+env["CONCLAVE_ADDR"], t.TempDir()
	// Both limits end before the client would give up on the connection.
	if got := run(env, nil, "key", "list", "--timeout", "300ms"); got.code == 0 {
		t.Fatalf("the first command: %+v", got)
	}
	if got := run(env, nil, "key", "list", "--timeout", "2500ms"); got.code != 0 {
		t.Errorf("the second command: %+v", got)
	}
}
