package node

import (
	"context"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// awaitStatus asks n1 as the commands status and alerts do, until the answer meets a condition.
func (w *world) awaitStatus(what string, meets func(s *vaultpb.StatusReply, notices []*vaultpb.Alert) bool) {
	w.t.Helper()
	conn := w.dial(w.node("n1"))
	defer func() { w.must(conn.Close()) }()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) { // of the bubble's clock
		s, err := vaultpb.NewClusterClient(conn).Status(w.ctx(), &vaultpb.StatusRequest{SkipDigests: true})
		if err == nil && meets(s, s.GetNotices()) {
			return
		}
		if time.Now().After(end) {
			w.t.Fatalf("%s: not so in %v, error %v", what, s, err)
		}
	}
}

// awaitAlert waits until a node's status has an alert.
func (w *world) awaitAlert(p *process, name string) {
	w.t.Helper()
	w.within(2*time.Minute, "the alert "+name, func() bool {
		time.Sleep(time.Second) // of the bubble's clock
		return slices.ContainsFunc(w.status(p).Alerts, func(a alert.Alert) bool { return a.Name == name })
	})
}

func alertNamed(all []*vaultpb.Alert, name string) []*vaultpb.Alert {
	return slices.DeleteFunc(slices.Clone(all), func(a *vaultpb.Alert) bool { return a.GetName() != name })
}

// exposeMaster lets a second process get the restart key of n3 while n3 is cut off.
func (w *world) exposeMaster() {
	paths := map[fsm.NodeID]string{}
	w.alter = func(p *process, c *vault.Config) { paths[p.id] = c.RestartFile }
	w.withPeers(3)
	text, err := os.ReadFile(paths["n3"])
	w.must(err)
	file, err := ceremony.DecodeRestartFile(text)
	w.must(err)
	w.cut("n3", "n1")
	w.cut("n3", "n2")
	time.Sleep(10 * time.Second)                                                           // of the bubble's clock
	payload, err := control.Encode(map[string]any{"made": file.Made, "boot": [32]byte{1}}) // any: the message's type is private
	w.must(err)
	_, err = w.node("n1").vault.Control.HandlePeer(w.ctx(), "n3", "restart-return", payload)
	w.must(err)
	w.heal()
}

func (w *world) changeNewKey(changes ...fsm.ChangeKey) {
	first := w.unsealed(1)
	w.create(first, "k", hsm.Ed25519)
	for _, c := range changes {
		c.Name, c.Reason = "k", "test"
		_, _, err := first.vault.Keys.Order(w.ctx(), w.admin, request(), "k", c)
		w.must(err)
	}
}

// raisedAfterADay returns what a node raises if its facts stay as they are. An idle cluster would need too long for that day.
func raisedAfterADay(t *testing.T, facts alert.Facts) (raised []alert.Alert) {
	synctest.Test(t, func(t *testing.T) {
		watch := alert.New(alert.Config{Facts: func() alert.Facts { return facts }, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Hour)
		defer cancel()
		if err := watch.Run(ctx); err != nil {
			t.Fatal(err)
		}
		raised = watch.Raised()
	})
	return raised
}

// TestStatusAndAlertsAgree causes each condition in a cluster. Only a fault may change the exit code of alerts.
func TestStatusAndAlertsAgree(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct {
		name  string
		fault bool
		late  bool // a node waits for many minutes before it raises it
		cause func(*world)
	}{
		{name: "master-exposed", fault: true, cause: (*world).exposeMaster},
		{name: "restriction-unheard", fault: true, cause: func(w *world) {
			g := w.graced(3, time.Hour)
			w.isolate("n3")
			_ = g.held(w.leader("n1", "n2"), suspendEtcd, "n3")
		}},
		{name: "restart-needs-custodians", fault: true, late: true, cause: func(w *world) {
			w.peers = true
			w.alter = func(_ *process, c *vault.Config) { c.RestartFile = filepath.Join(w.dir, "missing", "restart") }
			w.unsealed(2)
		}},
		{name: "node-restarted", cause: func(w *world) {
			w.withPeers(3)
			w.stop("n3")
			w.start("n3")
			w.comesBack("n3")
		}},
		{name: "node-drained", cause: func(w *world) { w.must(w.reorder(w.ctx(), w.unsealed(2), "n2", members.NodeDrain)) }},
		{name: "datacenter-needed", cause: func(w *world) {
			w.places = map[fsm.NodeID]string{"n2": "dc2"}
			w.unsealed(2)
		}},
		{name: "master-missing", late: true, cause: func(w *world) { w.form(1) }},
		{name: "master-rotation-unfinished", late: true, cause: func(w *world) { w.halfway() }},
		{name: "roster-outdated", late: true, cause: func(w *world) {
			first := w.unsealed(3)
			w.stop("n3")
			w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		}},
		{name: "key-compromised", cause: func(w *world) { w.changeNewKey(fsm.ChangeKey{Action: fsm.ActionCompromise}) }},
		{name: "destruction-coming", cause: func(w *world) {
			w.changeNewKey(fsm.ChangeKey{Action: fsm.ActionDeactivate}, fsm.ChangeKey{Action: fsm.ActionDestroy, After: 20 * 24 * time.Hour})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var facts alert.Facts
			inWorld(t, func(w *world) {
				c.cause(w)
				w.awaitStatus("status shows it", func(s *vaultpb.StatusReply, notices []*vaultpb.Alert) bool {
					warned := slices.ContainsFunc(advice.Conditions(s, time.Now()), func(is advice.Condition) bool { return is.Name == c.name })
					return warned != (len(advice.NoticeLines(alertNamed(notices, c.name))) > 0) // and only once
				})
				if facts = w.node("n1").facts(); !c.late {
					w.awaitStatus("alerts lists it", func(s *vaultpb.StatusReply, notices []*vaultpb.Alert) bool {
						if c.fault {
							return len(alertNamed(s.GetAlerts(), c.name)) == 1
						}
						return len(alertNamed(notices, c.name)) == 1 && len(s.GetAlerts()) == 0
					})
				}
				w.heal()
			})
			if !c.late {
				return
			}
			if c.name == "master-rotation-unfinished" {
				facts.Fault = "" // halfway stalls the rotation by a wrong wrap, which the node rightly reports too
			}
			raised := raisedAfterADay(t, facts)
			if !slices.ContainsFunc(raised, func(a alert.Alert) bool { return a.Name == c.name }) ||
				slices.ContainsFunc(raised, func(a alert.Alert) bool { return a.Rule().SeverityOnNode() != alert.Notice }) != c.fault {
				t.Errorf("the node raises %v", raised)
			}
		})
	}
}

func TestAKeyThatIsInNoBackupRaisesAWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.backups = map[fsm.NodeID]config.Backup{"n2": {}} // only n1 says backup: none
		first := w.unsealed(2)
		wantAlerts := func(when string, want int) {
			t.Helper()
			time.Sleep(2 * time.Minute) // of the bubble's clock, so that every node has looked again
			w.awaitStatus(when, func(s *vaultpb.StatusReply, _ []*vaultpb.Alert) bool {
				return len(alertNamed(s.GetAlerts(), "backup-never")) == want && len(s.GetAlerts()) == want
			})
		}
		restart := func() {
			w.stop("n2")
			w.start("n2")
			w.serving(2)
		}
		wantAlerts("without keys", 0)
		w.create(first, "orders", hsm.AES256GCM)
		wantAlerts("with a key", 1)
		_, err := w.node("n2").vault.Backups.Save(w.ctx(), w.admin, io.Discard)
		w.must(err)
		restart()
		_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "orders", fsm.UpdateKey{Name: "orders", Description: new("old")})
		w.must(err)
		wantAlerts("after a backup through one node, and its restart", 0)
		_, _, err = first.vault.Keys.Rotate(w.ctx(), w.admin, request(), "orders", time.Time{}, false)
		w.must(err)
		wantAlerts("with a newer version", 1)
		w.backups = nil
		restart()
		wantAlerts("when every node says backup: none", 0)
	})
}

func TestAnExposedMasterReachesTheChat(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	messages := make(chan string, 100)
	chat := httptest.NewTLSServer(http.HandlerFunc(func(reply http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		messages <- string(body)
		reply.Header().Set("Connection", "close") // an open socket would stop the bubble's clock
	}))
	defer chat.Close()
	inWorld(t, func(w *world) {
		ca := filepath.Join(w.dir, "chat.crt")
		w.must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chat.Certificate().Raw}), 0o600))
		w.webhooks = map[fsm.NodeID][]config.Webhook{"n1": {{Name: "chat", Format: config.FormatChat, URL: chat.URL, CA: ca}}}
		w.exposeMaster()
		w.within(time.Minute, "the chat is told", func() bool {
			return len(messages) > 0 && strings.Contains(<-messages, "CRITICAL: master-exposed")
		})
	})
}
