package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/replicas"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// wantComparison has the replicas compared, as doctor --production does, and checks who was compared and which groups differ.
func (w *world) wantComparison(through *process, compared, groups string) *replicas.Result {
	w.t.Helper()
	w.leader()
	var asked members.Status
	w.within(time.Minute, "a comparison begins", func() bool {
		var err error
		asked, err = through.vault.Members.StatusFor(w.ctx(), w.admin, members.StatusQuery{SkipDigests: true, CompareReplicas: true})
		return err == nil && !asked.Replicas.Running.IsZero()
	})
	var got *replicas.Result
	w.within(time.Minute, "the comparison ends", func() bool {
		got = through.vault.Replicas.Report().Last
		return got != nil && !got.Began.Before(asked.Replicas.Running)
	})
	if strings.Trim(fmt.Sprint(got.Compared), "[]") != compared || alert.DescribeGroups(got.Groups) != groups {
		w.t.Errorf("the result is %+v; want %s compared, and the groups %q", got, compared, groups)
	}
	return got
}

// damageCertificate changes one bit in a record that has no checksum. A second call changes it back.
func (w *world) damageCertificate(ids ...fsm.NodeID) {
	if !w.damagedOnPurpose {
		w.settled()
	}
	synctest.Wait()
	w.damagedOnPurpose = true
	for _, id := range ids {
		w.node(id).replica.State().CertificateRecord(w.admin.Credential.Serial).NotBefore ^= 1
	}
}

func (w *world) allRaise(name string, raised bool) func() bool {
	return func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return p.raises(name)() != raised })
	}
}

func TestTheDailyComparisonFindsADamagedMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		pass, _ := w.epochs()
		w.persistent = true
		first := w.unsealed(3)
		w.within(2*time.Minute, "the replicas are compared unasked", func() bool { return w.node("n3").vault.Replicas.Report().Last != nil })
		w.damageCertificate("n1", "n2")
		w.never(time.Minute, "they are compared again on the same day", first.raises(alert.ReplicasDiffer))

		pass(24 * time.Hour)
		w.within(time.Minute, "every node raises the alert", w.allRaise(alert.ReplicasDiffer, true))
		w.wantComparison(first, "n1 n2 n3", "[n1, n2] and [n3]")

		w.stop("n3") // the only healthy node
		w.wantComparison(first, "n1 n2", "[n1, n2] and [n3]")
		w.start("n3")
		for _, id := range []fsm.NodeID{"n1", "n2"} {
			w.serving(3)
			w.stop(id)
			w.start(id)
		}
		w.serving(3)
		w.wantComparison(w.node("n3"), "n1 n2 n3", "")
		w.within(time.Minute, "the alert clears", w.allRaise(alert.ReplicasDiffer, false))
	})
}

func TestAComparisonCompletesOnABusyCluster(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.damageCertificate("n3")
		w.net.SetLatency(20 * time.Millisecond)
		ctx, stop := context.WithCancel(w.ctx())
		var writers sync.WaitGroup
		for writer := range 8 {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					key := vault.NewKey{Name: fsm.KeyName(fmt.Sprintf("k%d-%d", writer, i)), Algorithm: hsm.AES256GCM}
					if _, _, err := first.vault.Keys.Create(ctx, w.admin, request(), key); err != nil && ctx.Err() == nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Duration(writer) * time.Millisecond) // of the bubble's clock: it spreads the writes
				}
			})
		}
		time.Sleep(time.Second)
		before := first.replica.State().Applied()
		got := w.wantComparison(w.node("n2"), "n1 n2 n3", "[n1, n2] and [n3]")
		stop()
		writers.Wait()
		if got.Index <= before {
			t.Errorf("the cluster was idle at index %d", got.Index)
		}
		w.damageCertificate("n3")
		w.wantComparison(first, "n1 n2 n3", "")
	})
}

// Each of these nodes also has a damaged record, so comparing it would show a difference.
func TestANodeThatCannotBeComparedIsNoDifference(t *testing.T) {
	for why, exclude := range map[string]func(w *world){
		"does not answer": func(w *world) { w.isolate("n3") },
		"another release": func(*world) {},
		"agreed index": func(w *world) {
			w.gates["n3"].close()
			w.create(w.node("n1"), "later", hsm.Ed25519)
		},
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				w.alter = func(p *process, c *vault.Config) {
					if p.id == "n3" && why == "another release" {
						c.Version = "1.1.0"
					}
				}
				first := w.unsealed(3)
				w.damageCertificate("n3")
				exclude(w)
				got := w.wantComparison(first, "n1 n2", "")
				if len(got.Skipped) != 1 || got.Skipped[0].Node != "n3" || !strings.Contains(got.Skipped[0].Why, why) {
					t.Errorf("skipped: %+v", got.Skipped)
				}
				w.heal()
				w.gates["n3"].reopen()
				w.damageCertificate("n3")
			})
		})
	}
}

func TestOnlyAnAdministratorBeginsAComparison(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		user := w.employ(first, fsm.RoleUser, "app")
		s, err := first.vault.Members.StatusFor(w.ctx(), user, members.StatusQuery{CompareReplicas: true})
		if err != nil || !s.Replicas.Running.IsZero() {
			t.Errorf("a user gets %+v and %v", s.Replicas, err)
		}
	})
}
