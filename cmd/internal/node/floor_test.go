package node

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/record"
)

const keepEvents = 30 * time.Second

// shortening gives nodes an archive, from their next start on.
func (w *world) shortening(keep time.Duration, ids ...fsm.NodeID) {
	root := filepath.Join(w.dir, "archive")
	w.must(os.MkdirAll(root, 0o700))
	if w.archive == nil {
		w.archive = map[fsm.NodeID]config.Archive{}
	}
	for _, id := range ids {
		w.archive[id] = config.Archive{Directory: root, Every: 5 * time.Second, KeepEvents: keep}
	}
}

// dropped waits until nodes have no event from before a leaf.
func (w *world) dropped(leaf uint64, ids ...fsm.NodeID) {
	w.t.Helper()
	w.within(3*time.Minute, "the events have left", func() bool {
		return !slices.ContainsFunc(ids, func(id fsm.NodeID) bool { return w.node(id).journal.Floor().Leaf < leaf })
	})
}

func (w *world) archiveOf(id fsm.NodeID) (dir string) {
	w.t.Helper()
	w.within(time.Minute, "the archive has a checkpoint", func() bool {
		found, _ := filepath.Glob(filepath.Join(w.dir, "archive", string(id)+"-*"))
		if len(found) == 1 {
			dir = found[0]
			found, _ = filepath.Glob(filepath.Join(archive.EventsIn(dir), "*.checkpoint"))
		}
		return len(found) > 0
	})
	return dir
}

func (w *world) believed(p *process) (trust proof.Trust) {
	w.t.Helper()
	key, err := proof.NewKey(proof.KeyName(w.clusterID(), string(p.id)), p.token.Identity().Public())
	w.must(err)
	return proof.Trust{Keys: proof.Keys{key}}
}

// proven verifies a node's proof of a key, whose file says that it begins at a leaf.
func (w *world) proven(p *process, key fsm.KeyName, first func(floor uint64) uint64) (proof.Report, error) {
	w.t.Helper()
	page, err := p.vault.Record.Prove(w.ctx(), w.admin, string(key), 0, "", 100)
	w.must(err)
	var file bytes.Buffer
	x, err := proof.NewProver(&file, string(key), page.Checkpoint.Note, page.Count, nil, first(page.Checkpoint.Floor.Leaf))
	w.must(err)
	for _, e := range page.Events {
		w.must(x.Add(e.Leaf, e.Data, e.Path))
	}
	return proof.Verify(&file, "", w.believed(p))
}

func size(p *process) uint64 { return p.replica.State().Tree().Size }

// TestOldEventsLeaveTheNodes, while one node is away. It comes back by a snapshot, another one joins, and both prove what is left. The archive proves the rest.
func TestOldEventsLeaveTheNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.tune, w.persistent = compacting, true
		w.shortening(keepEvents, "n1", "n2", "n3", "n4")
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		early, err := first.vault.Record.SignCheckpoint(w.ctx(), w.admin, 0)
		w.must(err)
		w.archiveOf("n3")
		w.outrun("n3")
		old, made := size(first), time.Now()
		if w.dropped(old, "n1"); time.Since(made) < keepEvents-5*time.Second {
			t.Errorf("they left after %s", time.Since(made))
		}
		w.dropped(old, "n2")
		_, err = w.change(w.ctx(), first, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		later, err := first.vault.Record.SignCheckpoint(w.ctx(), w.admin, 0)
		w.must(err)

		w.restart("n3")
		w.join("n4", first)
		w.stop("n2")
		w.start("n2")
		w.leader()
		for _, p := range w.live() {
			w.within(20*time.Second, "its log is whole", func() bool { return size(p) >= later.Size && hasWholeLog(p) })
			if r, err := w.proven(p, "pay", func(floor uint64) uint64 { return floor }); err != nil || r.First < old || r.Events != 2 { // and that it is in force
				t.Errorf("%s: %+v, %v", p.id, r, err)
			}
			_, err = p.vault.Record.SignCheckpoint(w.ctx(), w.admin, later.Size)
			w.must(err)
		}
		if _, err := w.proven(first, "pay", func(uint64) uint64 { return 0 }); err == nil {
			t.Error("the count from the floor on passes for that of all events")
		}
		_, continued := first.vault.Record.SignCheckpoint(w.ctx(), w.admin, early.Size)
		seen := errors.New("seen")
		watch := func(q record.WatchQuery) (b record.WatchBatch, err error) {
			err = first.vault.Record.Watch(w.ctx(), w.admin, q, func(sent record.WatchBatch) error { b = sent; return seen })
			return b, err
		}
		_, byLeaf := watch(record.WatchQuery{From: 1})
		_, byIndex := watch(record.WatchQuery{AfterIndex: early.Index})
		for _, err := range []error{continued, byLeaf, byIndex} {
			if err == nil || !strings.Contains(err.Error(), "n1, n2): conclave log") {
				t.Errorf("from below the floor: %v", err)
			}
		}
		page, err := first.vault.Record.Events(w.ctx(), w.admin, record.EventQuery{}, "", 1)
		if w.must(err); page.Archived.Leaf < old || page.Events[0].Leaf != page.Archived.Leaf {
			t.Errorf("%+v", page)
		}
		if b, err := watch(record.WatchQuery{}); !errors.Is(err, seen) || b.Archived.Leaf < old || b.Events[0].Leaf != b.Archived.Leaf {
			t.Errorf("%+v, %v", b, err)
		}

		kept, err := archive.OpenEvents(w.archiveOf("n1"), first.rest.Logs)
		w.must(err)
		trust := w.believed(first)
		_, err = kept.Verify(early.Note, trust)
		w.must(err)
		var file bytes.Buffer
		w.must(kept.Prove(&file, "missed-7"))
		trust.Uncounted = true
		if r, err := proof.Verify(&file, "", trust); err != nil || r.Events != 2 || r.First != 0 {
			t.Errorf("from the archive: %+v, %v", r, err)
		}
		w.within(time.Minute, "the archive of the node that was away goes on at the floor", func() bool {
			kept, err := archive.OpenEvents(w.archiveOf("n3"), w.node("n3").rest.Logs)
			if err != nil {
				return false
			}
			r, err := kept.Verify("", w.believed(w.node("n3")))
			return err == nil && r.First >= old
		})

		for _, path := range w.glob("n2", "*.seg") {
			w.must(os.Truncate(path, 50))
		}
		w.within(time.Minute, "it is healed from the floor on", func() bool {
			for at := first.replica.State().Cluster().Floor.Leaf; at < size(w.node("n2")); at++ {
				if got, err := first.vault.Record.Read(w.ctx(), w.admin, "n2", at, 1); err != nil || len(got.Records) == 0 {
					return false
				}
			}
			return true
		})
	})
}

// TestOneNodeDropsNothing, though it says that its archive has all. A node without the setting keeps its events when the others agree.
func TestOneNodeDropsNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.alter = func(p *process, c *vault.Config) {
			if p.id == "n1" {
				c.Shortening.ReadBack = func(limit uint64) uint64 { return limit }
			}
		}
		first := w.unsealed(3)
		old := size(first)
		w.never(keepEvents, "the floor rises", func() bool { return first.replica.State().Cluster().Floor.Leaf > 0 })
		w.shortening(time.Second, "n2")
		w.stop("n2")
		w.start("n2")
		w.dropped(old, "n2")
		w.never(5*time.Second, "n3 drops", func() bool { return w.node("n3").journal.Floor().Leaf > 0 })
	})
}

// TestARestoreKnowsOfTheFloor: a key is compromised after a backup, and that event leaves the node. Then another one is.
func TestARestoreKnowsOfTheFloor(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(keepEvents, "n1")
		first := w.unsealed(1)
		compromise := func(name fsm.KeyName) {
			_, err := w.change(w.ctx(), first, request(), name, fsm.ActionCompromise)
			w.must(err)
		}
		for _, name := range []fsm.KeyName{"pay", "below", "above"} {
			w.create(first, name, hsm.Ed25519)
		}
		older, since := w.save(first)
		compromise("below")
		w.dropped(size(first), "n1")
		newer, _ := w.save(first)
		compromise("above")
		if _, err := first.vault.Backups.SaveRestrictions(w.ctx(), io.Discard, since); err == nil {
			t.Error("restrictions are saved, and some are missing")
		}
		export, disk, kept := filepath.Join(w.dir, "log.jsonl"), filepath.Join(w.dir, "disk"), filepath.Join(w.dir, "kept")
		w.exportLog(first, export)
		time.Sleep(11 * time.Second) // of the bubble's clock
		w.stop("n1")
		w.must(w.copyDisk("n1", disk))
		w.must(os.CopyFS(kept, os.DirFS(w.archiveOf("n1"))))

		for name, is := range map[string]struct {
			saved           string
			logs            []string
			complete, below bool
		}{
			"an export with a gap":   {older, []string{export}, false, false},
			"a disk with a gap":      {older, []string{disk}, false, false},
			"the archive":            {older, []string{kept}, true, true},
			"a backup above a floor": {newer, []string{disk, export}, true, true},
		} {
			state := w.restored(is.saved, is.logs, is.complete)
			pay, _ := state.Key("pay")
			below, _ := state.Key("below")
			above, _ := state.Key("above")
			if state.Cluster().Hold.Holds(&pay) == is.complete || below.Versions[0].State == fsm.StateCompromised != is.below || above.Versions[0].State != fsm.StateCompromised {
				t.Errorf("%s: hold %+v, the keys are %s and %s", name, state.Cluster().Hold, below.Versions[0].State, above.Versions[0].State)
			}
			if known := state.Cluster().Begun.Known; known.IsZero() == is.below {
				t.Errorf("%s: custodians are told that all is known until %s", name, known)
			}
		}
		for log, keys := range map[string][]*datakey.Key{export: nil, disk: nil, filepath.Join(disk, datadir.JournalDir): {first.rest.Logs}} {
			var said strings.Builder
			r, err := recovery.Open(w.spare(), older, []string{log}, narrate.To(&said), keys...)
			w.must(err)
			r.LoseLater = true // the logs show a later key
			if _, err := r.Request(w.ctx(), "all burned", true, false, filepath.Join(t.TempDir(), "request")); !errors.Is(err, recovery.ErrGap) {
				t.Errorf("%s is complete: %v", log, err)
			}
			_, err = r.Request(w.ctx(), "all burned", false, false, filepath.Join(t.TempDir(), "request"))
			if w.must(errors.Join(err, r.Close())); !strings.Contains(said.String(), recovery.ErrGap.Error()) {
				t.Errorf("%s: it says %q", log, &said)
			}
		}

		// The node itself goes on in a new epoch, whose archive begins at the floor.
		s := w.survivor("n1")
		r, err := s.Request("a test", true)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)
		again := w.start("n1")
		w.leader()
		w.dropped(size(again), "n1")
		events, err := archive.OpenEvents(w.archiveOf("n1"), again.rest.Logs)
		w.must(err)
		if r, err := events.Verify("", w.believed(again)); err != nil || r.First == 0 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestEventsStayBesideABackup: what was revoked since the last scheduled backup is read from the node's log.
func TestEventsStayBesideABackup(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(time.Second, "n1")
		w.backups = map[fsm.NodeID]config.Backup{"n1": {Directory: t.TempDir(), Every: time.Hour, Keep: 2}}
		first := w.unsealed(1)
		w.within(time.Minute, "a backup", func() bool { return first.backups.Needed() > 0 })
		w.create(first, "pay", hsm.Ed25519)
		all := size(first)
		w.within(time.Minute, "the floor passes it", func() bool { return first.replica.State().Cluster().Floor.Leaf >= all })
		time.Sleep(5 * time.Second) // of the bubble's clock
		w.saveRestrictions(first, first.backups.Needed())
	})
}

// TestAKeyIsDestroyedAboveAFloor: its order has left all disks, the witness's too, when the storage keys roll. The nodes start again after that.
func TestAKeyIsDestroyedAboveAFloor(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		c := w.withDays()
		w.witness = "n3"
		w.shortening(time.Second, "n1", "n2")
		first := w.found("n1")
		w.join("n2", first)
		w.join("n3", first)
		w.within(30*time.Second, "all vote", func() bool { return len(first.cluster.Voters()) == 3 })
		w.genesis(first)
		w.unseal("n1", "n2")
		public := c.doom("gone", 7)
		w.dropped(size(first), w.ids()...)
		c.pass(8 * 24 * time.Hour)
		c.destroyed(3*time.Minute, "gone", public)
		for _, id := range w.ids() {
			w.stop(id)
			w.start(id)
		}
		w.leader()
	})
}

// slowly calls a function before its first write.
type slowly struct{ first func() }

func (s *slowly) Write(b []byte) (int, error) {
	if first := s.first; first != nil {
		s.first = nil
		first()
	}
	return len(b), nil
}

// TestEventsStayWhileABackupIsWritten: a large state takes a minute, and the log is read after it, from that state's floor on.
func TestEventsStayWhileABackupIsWritten(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(time.Second, "n1")
		first := w.unsealed(1)
		var all uint64
		_, err := first.vault.Backups.SaveOwn(w.t.Context(), &slowly{func() {
			w.create(first, "pay", hsm.Ed25519)
			all = size(first)
			w.within(time.Minute, "the floor rises", func() bool { return first.replica.State().Cluster().Floor.Leaf >= all })
			time.Sleep(5 * time.Second) // of the bubble's clock
		}})
		w.must(err)
		w.dropped(all, "n1")
	})
}
