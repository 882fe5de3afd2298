package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/interop/rig"
)

// asProgram, in the environment, makes the test binary the service.
const asProgram = "WITHDRAWALS_TEST_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

func (e *exchange) program() *harness.Process {
	cmd := exec.Command(must(os.Executable()), "-wallet", "hot", "-chain", e.path("geth.ipc"), "-interval", "20ms",
		"-db", e.path("withdrawals.db"), "-socket", e.path("withdrawals.sock"))
	cmd.Env = []string{
		asProgram + "=1", "CONCLAVE_ADDR=" + e.cluster.Nodes[0].API, "CONCLAVE_CACERT=" + e.cluster.CACert,
		"CONCLAVE_TOKEN_FILE=" + e.path("payouts.token"),
	}
	p := must(harness.Start(cmd))
	e.t.Cleanup(p.Kill)
	return p
}

func TestTheProgramSurvivesAKill(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	order := fmt.Sprintf(`curl -fsS --unix-socket withdrawals.sock -X PUT http://localhost/withdrawals/w-1041 -d '{"to": "%s", "wei": "%s"}'`,
		customer, ether(4))
	await := func(p *harness.Process, want state, meanwhile func()) (got status) {
		rig.Eventually(t, "the state "+string(want), func() error {
			meanwhile()
			answer, err := e.cluster.Try(order)
			if err != nil || json.Unmarshal([]byte(answer), &got) != nil || got.State != want {
				return fmt.Errorf("the answer is %s, %v; the service says:\n%s", answer, err, harness.Tail(p.Output()))
			}
			return nil
		})
		return got
	}
	first := e.program()
	await(first, sent, func() {})
	if mode := must(os.Stat(e.path("withdrawals.sock"))).Mode(); mode.Perm()&0o077 != 0 {
		t.Errorf("the socket has the mode %s", mode)
	}
	if rival := e.program(); must(rival.Wait(time.Minute)) != 1 || !strings.Contains(rival.Stderr(), "another process is using") {
		t.Errorf("a second instance says: %s", rival.Output())
	}
	first.Kill()

	second := e.program()
	hash := await(second, paid, e.finalise).Transaction
	if tx, _, err := e.chain.Client().TransactionByHash(t.Context(), hash); err != nil || *tx.To() != customer {
		t.Errorf("the service reports the transaction %s: %v", hash, err)
	}
	e.expectChain(1, balances{customer: 4})
	if code := must(second.Stop(time.Minute)); code != 0 {
		t.Errorf("SIGTERM ends it with the code %d: %s", code, second.Output())
	}
}

func TestOrders(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	db := must(openDatabase(path, "hot"))
	const to = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48"
	order := func(to, wei string) string { return fmt.Sprintf(`{"to": %q, "wei": %q}`, to, wei) }
	for _, c := range []struct {
		method, id, body string
		code             int
		says             string
	}{
		{"GET", "w", "", http.StatusNotFound, "no such"},
		{"PUT", "w", order(to, "5"), http.StatusOK, `{"state":"queued"}`},
		{"PUT", "w", order(strings.ToLower(to), "5"), http.StatusOK, `{"state":"queued"}`},
		{"GET", "w", "", http.StatusOK, `{"state":"queued"}`},
		{"PUT", "w", order(to, "6"), http.StatusConflict, "another recipient or amount"},
		{"PUT", "w", order(customer.Hex(), "5"), http.StatusConflict, "another recipient or amount"},
		{"PUT", "a%20b", order(to, "5"), http.StatusBadRequest, "an id has"},
		{"PUT", "x", order(strings.Replace(to, "A", "a", 1), "5"), http.StatusBadRequest, "checksum"},
		{"PUT", "x", order(to[:40], "5"), http.StatusBadRequest, "40 hexadecimal digits"},
		{"PUT", "x", order(to, "0.5"), http.StatusBadRequest, "positive decimal integer"},
		{"PUT", "x", order(to, "-5"), http.StatusBadRequest, "positive decimal integer"},
		{"PUT", "x", order(to, strings.Repeat("9", 80)), http.StatusBadRequest, "256 bits"},
		{"PUT", "x", `{"token": "USDC"}`, http.StatusBadRequest, "unknown field"},
	} {
		if answer := call(orders(db), c.method, c.id, c.body); answer.Code != c.code || !strings.Contains(answer.Body.String(), c.says) {
			t.Errorf("%s %s %s: got %d %s", c.method, c.id, c.body, answer.Code, answer.Body)
		}
	}
	if all := must(db.unfinished()); len(all) != 1 || all[0].Wei.Int64() != 5 {
		t.Errorf("the database has %+v", all)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := openDatabase(path, "cold"); err == nil || !strings.Contains(err.Error(), "belongs to hot") {
		t.Errorf("opening it for another account: %v", err)
	}
}
