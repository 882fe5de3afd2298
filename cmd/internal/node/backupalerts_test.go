package node

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// raises returns a condition that holds while a node has raised any of the named alerts.
func (p *process) raises(names ...string) func() bool {
	return func() bool {
		return slices.ContainsFunc(p.alerts.Raised(), func(a alert.Alert) bool { return slices.Contains(names, a.Name) })
	}
}

func dailyBackups(dir string) config.Backup {
	return config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1}
}

func TestTheFirstBackupRaisesAnAlertOnlyIfItFails(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	// Each case starts n2, and returns the step that allows it to save backups.
	for name, start := range map[string]func(*world) func(){
		"first ceremony": func(w *world) func() {
			first := w.form(2)
			return func() { w.genesis(first) }
		},
		"admission": func(w *world) func() {
			w.join("n2", w.unsealed(1))
			return func() { w.admit("n1") }
		},
	} {
		prepare := func(w *world, dir string) *process {
			w.backups = map[fsm.NodeID]config.Backup{"n2": dailyBackups(dir)}
			allow := start(w)
			n2 := w.node("n2")
			w.never(90*time.Second, "an alert while n2 waits", n2.raises("keys-not-backed-up", "backup-failed"))
			allow()
			return n2
		}
		t.Run(name+", working destination", func(t *testing.T) {
			inWorld(t, func(w *world) {
				n2 := prepare(w, t.TempDir())
				w.never(90*time.Second, "a false alarm", n2.raises("keys-not-backed-up", "backup-failed"))
				if n2.backups.Status().At.IsZero() {
					t.Error("n2 has saved no backup")
				}
			})
		})
		t.Run(name+", missing destination", func(t *testing.T) {
			inWorld(t, func(w *world) {
				n2 := prepare(w, filepath.Join(t.TempDir(), "missing"))
				w.never(35*time.Second, "the wait counts as a delay", n2.raises("keys-not-backed-up"))
				w.within(time.Second, "the failure is reported", n2.raises("backup-failed"))
				w.within(35*time.Second, "it becomes critical", n2.raises("keys-not-backed-up"))
			})
		})
	}
}

func TestANodeThatIsNeverAdmittedReportsItsMissingBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var facts alert.Facts
	inWorld(t, func(w *world) {
		w.backups = map[fsm.NodeID]config.Backup{"n2": dailyBackups(t.TempDir())}
		n2 := w.join("n2", w.unsealed(1))
		w.settled()
		facts = n2.facts()
	})
	raised := raisedAfterADay(t, facts)
	if !slices.ContainsFunc(raised, func(a alert.Alert) bool { return a.Name == "backup-old" }) {
		t.Errorf("the node raises %v", raised)
	}
}

func TestANodeThatLeavesTheRosterReportsItsMissingBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.backups = map[fsm.NodeID]config.Backup{"n3": dailyBackups(t.TempDir())}
		first := w.unsealed(3)
		w.sign("n1", "n1", "n2")
		w.create(first, "unsaved", hsm.Ed25519)
		w.within(90*time.Second, "the alert", w.node("n3").raises("keys-not-backed-up"))
	})
}
