package node

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
)

func (g *graced) v1(p *process, method, path, body string) int {
	tr := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{g.apiTLS}}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return g.net.Host("client").Dial(ctx, p.cfg.API.Bind)
		},
	}
	defer tr.CloseIdleConnections()
	req, _ := http.NewRequest(method, "https://vault/v1/transit/"+path, strings.NewReader(body))
	resp, err := tr.RoundTrip(req)
	g.must(err)
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	g.t.Logf("%s %s: %d %.140s", method, path, resp.StatusCode, b)
	return resp.StatusCode
}

// Vault's clients repeat a 5xx by themselves.
func TestARepeatedSettingOfVaultsIsNotAcknowledgedWhileItIsHeld(t *testing.T) {
	t.Parallel()
	for name, call := range map[string][3]string{"config": {"PUT", "keys/etcd/config", `{"min_decryption_version":2}`}, "delete": {"DELETE", "keys/etcd", ""}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				g := w.graced(3, time.Hour)
				n1, n3 := w.node("n1"), w.node("n3")
				w.must(g.order(n1, fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "api", Actions: []string{"key.destroy", "key.rotate", "key.suspend", "key.update"}, Scope: "etcd"}}}}))
				g.v1(n1, "PUT", "keys/etcd/rotate", "")
				g.v1(n1, "PUT", "keys/etcd/config", `{"deletion_allowed":true}`)
				w.isolate("n3")
				for try := range 3 {
					if code := g.v1(n1, call[0], call[1], call[2]); code < 300 && g.decrypts(n3, g.api, "etcd") {
						t.Fatalf("try %d is acknowledged with %d, and n3 decrypts version 1 (n1: %t)", try+1, code, g.decrypts(n1, g.api, "etcd"))
					}
				}
			})
		})
	}
}

func TestARestrictionThatIsSaidAgainIsNotAcknowledgedWhileItIsHeld(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, time.Hour)
		n1, n3 := w.node("n1"), w.node("n3")
		w.isolate("n3")
		c := fsm.UpdateKey{Name: "etcd", SetLabels: []fsm.Label{{Name: fsm.UsersLabel, Value: "bob"}}}
		g.held(n1, c, "n3")
		c.Description = new("without api")
		if g.order(n1, c) == nil && g.decrypts(n3, g.api, "etcd") {
			t.Error("users=bob is acknowledged, and n3 decrypts for api")
		}
	})
}

// The 504 says "recorded, and in force on every node that can be reached", and the manual that there is no need to repeat it.
func TestAHeldLeastVersionIsWhollyOrdered(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, time.Hour)
		n1 := w.node("n1")
		w.must(g.order(n1, fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "api", Actions: []string{"key.rotate", "key.suspend", "key.update"}, Scope: "etcd"}}}}))
		g.v1(n1, "PUT", "keys/etcd/rotate", "")
		out, err := n1.vault.Crypto.Encrypt(w.ctx(), g.api, "etcd", vault.Plaintext{Bytes: []byte("secret")})
		w.must(err)
		g.sealed["etcd"] = out.Bytes
		g.v1(n1, "PUT", "keys/etcd/rotate", "")
		w.isolate("n3")
		g.v1(n1, "PUT", "keys/etcd/config", `{"min_decryption_version":3}`)
		w.rejoin("n3")
		w.within(time.Minute, "the barrier is done", func() bool { return n1.replica.State().KeyRecord("etcd").Barrier.State == fsm.BarrierDone })
		if k, _ := n1.replica.State().Key("etcd"); g.decrypts(n1, g.bob, "etcd") {
			t.Errorf("the barrier is %s, and n1 decrypts version 2", k.Barrier.State)
		}
	})
}

func TestARetiredMasterNamesARemovedNodeThatDecrypts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, time.Hour)
		n1, old := w.node("n1"), w.node("n3")
		old.host.Unplug()
		defer w.finish(old)
		g.held(n1, fsm.RemoveNode{Node: "n3"}, "n3")
		w.within(5*time.Second, "it is no member", func() bool { return w.standing(n1, "n3") == "gone" })
		w.copied["n3"], w.storage["n3"] = t.TempDir(), nil
		w.join("n3", n1)
		w.admit("n1")
		w.unseal("n3")
		w.must(w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
		w.reaches(fsm.StepBackup, time.Minute)
		err := w.retire()
		w.reaches(fsm.StepDone, time.Minute)
		if d := n1.replica.State().Rotation().Destruction; err == nil && len(d.Except) == 0 && g.decrypts(old, g.api, "etcd") {
			t.Error("the former master is destroyed without exception, and the old n3 decrypts with it")
		}
	})
}
