package node

import (
	"crypto/tls"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
)

// handshake connects to a cluster port as a joining node would, with the given groups or with the default ones.
func (w *world) handshake(id fsm.NodeID, groups ...tls.CurveID) error {
	raw, err := w.net.Host("client").Dial(w.ctx(), w.config(id).Cluster.Bind)
	w.must(err)
	defer func() { _ = raw.Close() }()
	return tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"conclave-join/1"},
		CurvePreferences: groups}).Handshake()
}

func TestLevel3RequiresAHybridKeyExchangeAlsoAfterARestart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.level = fsm.HybridLevel - 1
		p := w.form(3)
		w.must(w.handshake("n1", tls.X25519))
		_, _, err := p.vault.Members.RaiseFeatureLevel(w.ctx(), w.admin, request(), fsm.HybridLevel)
		w.must(err)
		for _, id := range w.ids() {
			w.within(time.Minute, "the level is recorded", func() bool { return datadir.RecordedLevel(w.config(id).DataDir) == fsm.HybridLevel })
			if w.handshake(id, tls.X25519) == nil {
				t.Errorf("%s accepts X25519", id)
			}
		}

		// Without a leader, a node does not replay its log.
		w.stop("n2")
		w.isolate("n2")
		w.tune = func(c *cluster.Config) {
			if !c.HybridOnly() {
				t.Error("a hybrid is not required when the port opens")
			}
		}
		if level := w.start("n2").replica.State().FeatureLevel(); level >= fsm.HybridLevel {
			t.Fatalf("the state is already at level %d, so the test shows nothing", level)
		}
		if w.handshake("n2", tls.X25519) == nil {
			t.Error("n2 accepts X25519 after a restart")
		}
		w.must(w.handshake("n2"))
		w.heal()
	})
}

func TestGODEBUGDoesNotTurnOffTheHybridKeyExchange(t *testing.T) {
	for setting, want := range map[string]string{"tlsmlkem=0": "", "http2debug=0,tlsmlkem=0,tlssecpmlkem=0": "http2debug=0,tlssecpmlkem=0"} {
		t.Setenv("GODEBUG", setting)
		var log strings.Builder
		if Run(t.Context(), config.Config{DataDir: t.TempDir()}, "test", nil, slog.New(slog.NewTextHandler(&log, nil))) == nil {
			t.Fatal("a node without a cluster has run")
		}
		if got := os.Getenv("GODEBUG"); got != want || !strings.Contains(log.String(), "tlsmlkem=0 is ignored") {
			t.Errorf("%s became %q, and the log says: %s", setting, got, &log)
		}
		inWorld(t, func(w *world) { w.form(2) }) // the second node joins, and both replicate
	}
}
