package alert_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestEachRequestIsAnnouncedOnceWithItsPage(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	n1 := c.Node("n1")
	order := func(cmd fsm.Command) (request string) {
		done, err := n1.Control.OrderOnce(t.Context(), c.Admin, cmd)
		if err != nil && done.Request == "" {
			t.Fatal(err)
		}
		return done.Request
	}
	ask := func(n int) string {
		return order(fsm.SetPasskeyAddress{Address: fmt.Sprintf("https://%d.example.com", n)})
	}
	file := filepath.Join(t.TempDir(), "announced")
	expect := func(want ...string) { // each call is a new process
		t.Helper()
		var got []string
		s := n1.Replica.State()
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			record := func(_ context.Context, m alert.Message, raised bool) bool {
				got = append(got, fmt.Sprint(raised, " ", m.Next()))
				return true
			}
			cfg := alert.AnnouncerConfig{State: func() *fsm.State { return s }, Record: record, File: file, Logger: slog.New(slog.DiscardHandler)}
			if err := alert.NewAnnouncer(cfg).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		if !slices.Equal(got, want) {
			t.Errorf("announced %q, want %q", got, want)
		}
	}
	const console = "https://0.example.com/console/"
	ask(0)
	order(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}})
	id := ask(1)
	expect("true " + console + "request?id=" + id)
	expect()
	order(fsm.DecideRequest{ID: id})
	expect("false " + console + "request?id=" + id)
	for n := range 6 {
		ask(n + 2)
	}
	expect("true " + console + "requests")
}
