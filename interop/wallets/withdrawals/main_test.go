package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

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

func (e *exchange) program(flags ...string) *harness.Process {
	cmd := exec.Command(must(os.Executable()), "-wallet", "hot", "-chain", e.path("geth.ipc"), "-interval", "20ms",
		"-db", e.path("withdrawals.db"), "-socket", e.path("withdrawals.sock"))
	cmd.Args = append(cmd.Args, flags...)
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

func TestARestoreWithoutALogPaysOnce(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.order("saved-request", whale, ether(6))
	e.check(e.round())
	e.cluster.Run(t, "conclave backup save before.backup")
	e.order("lost-request", whale, ether(7))
	e.order("mined", customer, ether(1))
	e.check(e.round())
	e.chain.Commit()
	e.muted = true
	e.tip = lowTip
	e.order("underpriced", customer, ether(2))
	e.check(e.round())
	e.tip = minTip
	e.order("behind", customer, ether(4))
	e.check(e.round())
	e.order("unstored", capped, ether(3))
	e.loseSignature()

	if said := e.restore("before.backup"); !strings.Contains(said, "could be paid again") {
		t.Errorf("the restore says: %s", said)
	}
	if step := e.program("-after-restore"); must(step.Wait(time.Minute)) != 0 || !strings.Contains(step.Output(), "needs no step") {
		t.Fatalf("the former step says: %s", step.Output())
	}
	e.markAsRelease07("underpriced")

	e.muted = false
	e.finalise() // a fee bump is due, and the held wallet refuses it
	e.check(e.round())
	if w := e.expect("underpriced", sent, "is held"); w.Terms.Nonce != 1 || len(w.Signed) != 1 {
		t.Fatalf("after the refusal, it is %+v", w)
	}
	if shown := e.release(); !strings.Contains(shown, "could be paid again") {
		t.Errorf("the approvers see: %s", shown)
	}

	for _, id := range []string{"mined", "underpriced", "behind", "unstored"} {
		e.finish(id, paid)
	}
	e.expectChain(4, balances{customer: 7, capped: 3})
	for _, id := range []string{"saved-request", "lost-request"} {
		e.expect(id, queued, "needs 2 of")
		e.approve(id)
		e.finish(id, paid)
	}
	e.expectChain(6, balances{customer: 7, capped: 3, whale: 13})
}

// markAsRelease07 stores what -after-restore stored in release 0.7.
func (e *exchange) markAsRelease07(id string) {
	e.t.Helper()
	e.check(e.db.Update(func(tx *bbolt.Tx) error {
		all := tx.Bucket(allBucket)
		return all.Put([]byte(id), append([]byte(`{"broadcast_only":true,`), all.Get([]byte(id))[1:]...))
	}))
}

// restore replaces the cluster with one node that has only the backup. It returns what the restore says, with single blanks.
func (e *exchange) restore(backup string) string {
	t, c := e.t, e.cluster
	t.Helper()
	c.Stop()
	c.Run(t, "mkdir new; sed '/^peers:/,$d' "+c.Nodes[0].Settings()+" >new/node.yaml")
	restore := "conclave restore " + backup + " --config new/node.yaml --complete"
	groups := regexp.MustCompile(`\b[0-9a-f]{4}(-[0-9a-f]{4}){7}`).FindAllString(c.Run(t, restore+" --reason test --out request 2>&1"), 2)
	for _, name := range []string{"alice", "bob"} {
		c.Run(t, fmt.Sprintf("conclave custodian answer request --identity %s --fingerprint %s --give-up n1 --complete --out %s.answer",
			e.identity(name), strings.Join(groups, "-"), name))
	}
	said := c.Run(t, restore+" --answer alice.answer --answer bob.answer 2>&1")
	c.Background(t, "exec conclave server --config new/node.yaml")
	for _, name := range []string{"alice", "bob"} {
		rig.Eventually(t, "the unsealing", func() error {
			_, err := c.Try("conclave unseal --identity " + e.identity(name))
			return err
		})
	}
	c.Leader(t)
	return strings.Join(strings.Fields(said), " ")
}

// release has the custodians release the wallet. It returns the request as they see it, with single blanks.
func (e *exchange) release() string {
	t, c := e.t, e.cluster
	t.Helper()
	var asked struct{ Request string }
	e.check(json.Unmarshal([]byte(c.Run(t, "conclave wallet release hot -o json 2>/dev/null || test $? = 5")), &asked))
	shown := c.Run(t, "conclave request show "+asked.Request)
	for _, name := range []string{"alice", "bob"} {
		c.Run(t, fmt.Sprintf("conclave request approve --yes %s --identity %s", asked.Request, e.identity(name)))
	}
	c.Run(t, "conclave wallet release hot")
	return strings.Join(strings.Fields(shown), " ")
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
