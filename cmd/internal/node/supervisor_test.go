package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// startAndWait starts a node, and returns when systemctl would, with what is still missing.
func (w *world) startAndWait(id fsm.NodeID) (missing string, took time.Duration) {
	began := time.Now()
	missing = w.restart(id).awaitReadiness(w.t.Context(), func(string) {})
	return missing, time.Since(began)
}

func TestTheNextNodeCanStopAsSoonAsOneIsReady(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		for _, end := range []func(fsm.NodeID){w.stop, w.kill} {
			for _, id := range w.ids() {
				end(id)
				if missing, _ := w.startAndWait(id); missing != "" {
					t.Fatalf("%s: %s", id, missing)
				}
				kept := slices.ContainsFunc(w.live(), func(p *process) bool { return slices.Contains(p.vault.Seal.Keeps(), id) })
				if own := w.node(id).vault.Seal; own.Ready() != nil || !kept || len(own.Keeps()) != 2 {
					t.Fatalf("%s is ready; serving: %v, its key is kept: %v, it keeps %v", id, own.Ready(), kept, own.Keeps())
				}
			}
		}
	})
}

func TestAStartThatCannotBecomeReadyEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		w.stopAll()
		if missing, took := w.startAndWait("n1"); !strings.Contains(missing, "no leader") || took < readyWait || took > 2*readyWait {
			t.Errorf("without a quorum: %q after %s", missing, took)
		}
		w.restart("n2")
		if missing, took := w.startAndWait("n3"); !strings.Contains(missing, "custodians") || took >= readyWait {
			t.Errorf("without a restart key: %q after %s", missing, took)
		}
	})
}

func TestAWitnessIsReadyOnceItHasCaughtUp(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.witness = "w"
		w.withPeers(2)
		w.join("w", w.leader())
		for _, id := range w.ids() {
			w.stop(id)
			if missing, _ := w.startAndWait(id); missing != "" {
				t.Fatalf("%s: %s", id, missing)
			}
		}
	})
}

func TestASlowStartIsExtendedUpToALimit(t *testing.T) {
	t.Parallel()
	for _, takes := range []time.Duration{loadWait / 2, 2 * loadWait} {
		synctest.Test(t, func(t *testing.T) {
			began, last := time.Now(), time.Now()
			notify := supervisor(func(message string) bool {
				if message != "EXTEND_TIMEOUT_USEC=60000000" || time.Since(last) > extendEvery {
					t.Errorf("%q after %s", message, time.Since(last))
				}
				last = time.Now()
				return true
			})
			err := notify.during(t.Context(), loadWait, func(ctx context.Context) error { idle(ctx, takes); return nil })
			if extended := last.Sub(began); err != nil || (extended-min(takes, loadWait)).Abs() > extendEvery {
				t.Errorf("a step of %s was extended for %s: %v", takes, extended, err)
			}
		})
	}
}

func TestOnlyReplacedCodeNeedsARestart(t *testing.T) {
	t.Parallel()
	proc := t.TempDir()
	for name, content := range map[string]string{"exe": "", "new": "", "maps": `1-2 r-xp 0 fe:00 7   /lib/lib c.so (deleted)
2-3 r-xp 0 fe:00 8   /lib/libm.so
3-4 r--s 0 fe:00 9   /data/summary (deleted)
4-5 r-xp 0 00:01 1   /memfd:jit (deleted)
5-6 r-xp 0 00:00 0   [vdso]
`} {
		if err := os.WriteFile(filepath.Join(proc, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := replacedCode(proc, proc+"/exe"); !slices.Equal(got, []string{"/lib/lib c.so"}) {
		t.Errorf("with the same program: %q", got)
	}
	if got := replacedCode(proc, proc+"/new"); !slices.Contains(got, proc+"/new") {
		t.Errorf("with another program: %q", got)
	}
}
