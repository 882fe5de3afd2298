package node

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// TestAStolenDiskShowsNoNames, no states, and no hash by which a guess could be confirmed. Whoever has the token and its PIN too finds each name.
func TestAStolenDiskShowsNoNames(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files, w.tune = true, compacting
		first := w.unsealed(2)
		w.create(first, "payments/eu", hsm.Ed25519)
		w.employ(first, fsm.RoleUser, "mallory")
		if !w.signs(first, "payments/eu") {
			t.Fatal("it does not sign")
		}
		_, err := w.change(w.ctx(), first, request(), "payments/eu", fsm.ActionSuspend)
		w.must(err)
		time.Sleep(5 * time.Second) // for a snapshot, and the usage log
		names := []string{"payments/eu", "mallory", "alice", "administrator/root", "suspended", "key.sign", "ed25519", string(mustKey(first, "payments/eu").ID)}
		secrets := slices.Clone(names)
		records, err := first.journal.Read(0, 1000, 1<<20)
		w.must(err)
		for _, r := range records {
			hash := tlog.RecordHash(r.Data)
			secrets = append(secrets, string(hash[:16]), string(hash[16:]))
		}
		subject := fnv.New64a()
		_, _ = subject.Write([]byte("key/payments/eu"))
		secrets = append(secrets, string(binary.BigEndian.AppendUint64(nil, subject.Sum64())))

		th, seen := w.robbed(w.live()...), map[string]bool{}
		w.eachFile([]string{w.dir}, func(path string, content []byte) {
			for _, secret := range secrets {
				if bytes.Contains(content, []byte(secret)) {
					t.Errorf("%s shows %q", path, secret)
				}
			}
			for _, text := range th.readings(content) {
				for _, name := range names {
					seen[name] = seen[name] || bytes.Contains(text, []byte(name))
				}
				for _, place := range []string{"raft.db", "state.bin", "/log/", "/usage/"} {
					seen[place] = seen[place] || strings.Contains(path, place) && bytes.Contains(text, []byte("spiffe://"))
				}
			}
		})
		for what, found := range seen {
			if !found {
				t.Errorf("with the token nothing is found of %s, so this test does not look for it", what)
			}
		}
	})
}

// TestAWrongTokenChangesNothing: neither another node's nor an old copy of the own one has files put aside or healed.
func TestAWrongTokenChangesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files = true
		w.unsealed(3)
		dir := w.config("n3").DataDir
		path := filepath.Join(dir, token.SoftFile)
		old, err := os.ReadFile(path)
		w.must(err)
		_, err = w.node("n3").erase(w.ctx(), 1)
		w.must(err)
		w.stop("n3")
		own, err := os.ReadFile(path)
		w.must(errors.Join(err, os.Remove(path)))
		made, err := soft.Create(path, pin, cheap)
		w.must(errors.Join(err, made.Close()))
		other, err := os.ReadFile(path)
		w.must(err)
		sealed := func() map[string]string {
			all := map[string]string{}
			w.eachFile([]string{filepath.Join(dir, datadir.ClusterDir, "snapshots"), filepath.Join(dir, datadir.UsageDir), filepath.Join(dir, datadir.JournalDir)}, func(path string, content []byte) { all[path] = string(content) })
			return all
		}
		before := sealed()
		for says, keystore := range map[string][]byte{"is not the one that node n3 joined with": other, "it is an old copy": old} {
			w.must(os.WriteFile(path, keystore, 0o600))
			_, err := w.launch("n3", w.net.Host("n3"))
			if !errors.Is(err, store.ErrToken) || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), rejoin.Advice) {
				t.Errorf("%s: %v", says, err)
			}
			if _, err := os.Stat(filepath.Join(dir, datadir.ClusterDir, "damaged")); err == nil || !maps.Equal(before, sealed()) {
				t.Errorf("%s: files were changed", says)
			}
		}
		w.must(os.WriteFile(path, own, 0o600))
		if err := w.start("n3").cluster.Behind(); err != nil {
			t.Errorf("with its own token: %v", err)
		}
	})
}

// TestLogsOutliveTheirToken: custodians open the logs of a node whose token is lost. With its log key, a disk needs nothing of them.
func TestLogsOutliveTheirToken(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		saved, _ := w.save(first)
		time.Sleep(time.Second)
		if !w.signs(first, "pay") {
			t.Fatal("it does not sign")
		}
		_, err := w.change(w.ctx(), first, request(), "pay", fsm.ActionCompromise)
		w.must(err)
		time.Sleep(time.Second)
		disk, out, cfg := filepath.Join(t.TempDir(), "disk"), filepath.Join(t.TempDir(), "n1.log-key"), w.spare()
		w.must(errors.Join(w.copyDisk("n1", disk), os.Remove(filepath.Join(disk, token.SoftFile))))

		q := w.asked(cfg, saved, []string{disk}, false, true)
		if q.Begin.Known != first.replica.State().Time() {
			t.Errorf("custodians are told that the disk ends at %s, and it ends at %s", q.Begin.Known, first.replica.State().Time())
		}
		r, err := recovery.Open(cfg, saved, []string{disk}, nil)
		w.must(err)
		r.LogKeys = recovery.LogKeys{Of: filepath.Join(disk, datadir.UsageDir), Out: out}
		_, err = r.LogKeys.Load(true)
		w.must(err)
		done, err := r.Rehearse(w.ctx(), w.answerFiles(q))
		if w.must(errors.Join(err, r.Close())); done.Restrictions != 1 {
			t.Errorf("the rehearsal: %+v", done)
		}
		secret, err := logkey.Load(out)
		w.must(err)
		signed := false
		_, err = usage.Walk(filepath.Join(disk, datadir.UsageDir), secret.Key(), func(e usage.Entry) error { signed = signed || e.Key == "pay"; return nil })
		if err != nil || !signed {
			t.Errorf("the use is found: %t, %v", signed, err)
		}

		w.must(os.Remove(filepath.Join(disk, datadir.JournalDir, logkey.DepositFile)))
		if _, err := recovery.Open(cfg, saved, []string{disk}, nil, new(logkey.Secret).Key()); err == nil || !strings.Contains(err.Error(), "--log-key") {
			t.Errorf("a disk that nothing opens: %v", err)
		}
		r, err = recovery.Open(cfg, saved, []string{disk}, nil, new(logkey.Secret).Key(), secret.Key())
		w.must(err)
		q, err = r.Request(w.ctx(), "a drill", false, true, filepath.Join(t.TempDir(), "request"))
		w.must(err)
		done, err = r.Rehearse(w.ctx(), w.answerFiles(q))
		if w.must(errors.Join(err, r.Close())); done.Restrictions != 1 {
			t.Errorf("with the log key: %+v", done)
		}
	})
}
