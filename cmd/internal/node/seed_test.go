package node

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// raiseToSeeds takes a cluster from the level before fsm.SeedLevel to the newest.
func (w *world) raiseToSeeds() {
	w.t.Helper()
	for level := uint32(fsm.SeedLevel); level <= fsm.FeatureLevel; level++ {
		_, _, err := w.leader().vault.Members.RaiseFeatureLevel(w.ctx(), w.admin, request(), level)
		w.must(err)
	}
	for _, p := range w.live() {
		w.within(time.Minute, "the seed is recorded", func() bool { return len(p.written.Load().Seed.Check) > 0 })
	}
}

func TestATokenWithoutTheSeedChangesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files, w.level = true, fsm.SeedLevel-1
		w.form(2)
		for _, p := range w.live() {
			if _, err := p.token.SeedIsOriginal(); !errors.Is(err, hsm.ErrNoSeed) {
				t.Errorf("%s could not return to the previous release: %v", p.id, err)
			}
		}
		dir := w.config("n2").DataDir
		path := filepath.Join(dir, token.SoftFile)
		seedless, err := os.ReadFile(path)
		w.must(err)
		w.raiseToSeeds()
		w.stop("n2")
		own, err := os.ReadFile(path)
		w.must(errors.Join(err, os.WriteFile(path, seedless, 0o600)))
		copied := w.reopenToken("n2")
		w.must(errors.Join(copied.MakeSeed(false), copied.Close()))
		another, err := os.ReadFile(path)
		w.must(err)
		files := func() map[string]string {
			all := map[string]string{}
			w.eachFile([]string{dir}, func(path string, content []byte) { all[path] = string(content) })
			return all
		}
		for name, keystore := range map[string][]byte{"no seed": seedless, "another seed": another} {
			w.must(os.WriteFile(path, keystore, 0o600))
			before := files()
			if _, err := w.launch("n2", w.net.Host("n2")); !errors.Is(err, store.ErrToken) || !strings.Contains(err.Error(), "lacks the seed") {
				t.Errorf("%s: %v", name, err)
			}
			if !maps.Equal(before, files()) {
				t.Errorf("%s: files were changed", name)
			}
		}
		w.must(os.WriteFile(path, own, 0o600))
		w.start("n2")
		if w.node("n1").written.Load().Seed.Original || !w.join("n3", w.leader()).membership.Seed.Original {
			t.Error("only a node that joins now has an original seed")
		}
	})
}

// readable counts the events and the uses of a key that a log key opens on a disk.
func readable(dir string, key *datakey.Key) (events, uses int, err error) {
	for _, err = range journal.Remains(filepath.Join(dir, datadir.JournalDir), key) {
		if err == nil {
			events++
		}
	}
	_, failed := usage.Walk(filepath.Join(dir, datadir.UsageDir), key, func(e usage.Entry) error {
		if e.Key == "pay" {
			uses++
		}
		return nil
	})
	return events, uses, errors.Join(err, failed)
}

func TestAPostQuantumMasterExtendsTheLogKey(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.level = fsm.SeedLevel - 1
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		use := func() {
			w.within(time.Minute, "the key signs", func() bool { return w.signs(w.node("n1"), "pay") })
			time.Sleep(5 * time.Second) // of the bubble's clock, for the usage log
		}
		exported, err := logkey.Of(first.token, false)
		w.must(err)
		w.raiseToSeeds()
		use()
		classical, _ := w.save(first)
		dir := w.config("n1").DataDir
		if _, uses, err := readable(dir, exported.Key()); err != nil || uses != 1 {
			t.Fatalf("under a classical master, the exported key opens %d uses: %v", uses, err)
		}

		w.must(w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
		w.reaches(fsm.StepBackup, time.Minute)
		w.within(time.Minute, "the second secret seals", func() bool { return first.written.Load().Seed.Seals })
		hybrid, _ := w.save(first)
		use()
		_, err = w.change(w.ctx(), first, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		events, uses, err := readable(dir, exported.Key())
		if !errors.Is(err, datakey.ErrIncomplete) || uses != 1 || uint64(events) >= first.journal.Next() {
			t.Errorf("the earlier export opens %d events and %d uses: %v", events, uses, err)
		}

		w.stop("n1")
		reopened := &node{cfg: w.config("n1"), log: logger(), token: w.reopenToken("n1").(token.Token)}
		w.must(errors.Join(reopened.join(w.ctx()), reopened.openJournal(w.ctx())))
		if _, err := exported.Key().Open(nil, reopened.rest.Logs.Seal(nil, nil, nil), nil); !errors.Is(err, datakey.ErrIncomplete) {
			t.Errorf("after a restart, and before any state is replayed, a record is under the first secret: %v", err)
		}
		reopened.close()
		w.start("n1")
		w.within(time.Minute, "the node has replayed its log", func() bool {
			return w.node("n1").replica.State().Cluster().MasterGeneration == 2
		})

		disk, out, cfg := filepath.Join(t.TempDir(), "disk"), filepath.Join(t.TempDir(), "n1.log-key"), w.spare()
		w.must(w.copyDisk("n1", disk))
		if _, err := recovery.Open(cfg, classical, []string{disk}, nil); !errors.Is(err, logkey.ErrClassical) {
			t.Errorf("with the classical backup: %v", err)
		}
		if _, err := recovery.Open(cfg, classical, []string{disk}, nil, exported.Key()); !errors.Is(err, datakey.ErrIncomplete) {
			t.Errorf("with the classical backup and the earlier export: %v", err)
		}
		q := w.asked(cfg, hybrid, []string{disk}, false, true)
		r, err := recovery.Open(cfg, hybrid, []string{disk}, nil)
		w.must(err)
		r.LogKeys = recovery.LogKeys{Of: filepath.Join(disk, datadir.UsageDir), Out: out}
		_, err = r.LogKeys.Load(true)
		w.must(err)
		done, err := r.Rehearse(w.ctx(), w.answerFiles(q))
		if w.must(errors.Join(err, r.Close())); done.Restrictions != 1 {
			t.Errorf("the rehearsal: %+v", done)
		}
		recovered, err := logkey.Load(out)
		w.must(err)
		if _, uses, err := readable(disk, recovered.Key()); err != nil || uses != 2 {
			t.Errorf("the recovered key opens %d uses: %v", uses, err)
		}

		var told []recovery.Event
		cfg, out = w.spare(), out+".partial"
		q = w.asked(cfg, classical, nil, false, true)
		r, err = recovery.Open(cfg, classical, nil, func(e recovery.Event) { told = append(told, e) })
		w.must(err)
		r.LogKeys = recovery.LogKeys{Of: disk, Out: out}
		_, err = r.LogKeys.Load(true)
		w.must(err)
		_, err = r.Rehearse(w.ctx(), w.answerFiles(q))
		if w.must(errors.Join(err, r.Close())); !slices.Contains(told, recovery.Event(recovery.PartialLogKey{Path: out})) {
			t.Errorf("a classical backup gives a part of the log key, and the operator is told: %v", told)
		}
	})
}
