package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// spare is the configuration of a machine that is no node yet.
func (w *world) spare() config.Config {
	cfg := w.config("n9")
	cfg.HSM.Type, cfg.HSM.PIN.File = config.SoftType, filepath.Join(w.dir, "n9.pin")
	cfg.HSM.Soft.Argon2 = config.Argon2{MemoryKiB: 64, Passes: 1, Threads: 1}
	return cfg
}

// asked makes a request as the command does, and reads it back. It accepts the loss of later keys, whose outcome many tests examine.
func (w *world) asked(cfg config.Config, saved string, logs []string, complete, rehearsal bool) epoch.Request {
	w.t.Helper()
	r, err := recovery.Open(cfg, saved, logs, nil)
	w.must(err)
	r.LoseLater = true
	out := filepath.Join(w.t.TempDir(), "request")
	_, err = r.Request(w.ctx(), "all burned", complete, rehearsal, out)
	w.must(errors.Join(err, r.Close()))
	text, err := os.ReadFile(out)
	w.must(err)
	q, err := epoch.ParseRequest(text)
	w.must(err)
	return q
}

// answerFiles are those of as many custodians as the threshold.
func (w *world) answerFiles(q epoch.Request) (files []string) {
	w.t.Helper()
	for _, a := range w.answers(q) {
		text, err := a.Encode()
		w.must(err)
		files = append(files, filepath.Join(w.t.TempDir(), string(a.Custodian)))
		w.must(os.WriteFile(files[len(files)-1], text, 0o600))
	}
	return files
}

// save writes a backup, and says how many events it has.
func (w *world) save(p *process) (path string, events uint64) {
	w.t.Helper()
	path = filepath.Join(w.t.TempDir(), "a.backup")
	w.must(wholefile.Write(path, func(out io.Writer) error {
		m, err := p.vault.Backups.SaveOwn(w.ctx(), out)
		events = m.Log.Size
		return err
	}))
	return path, events
}

// saveRestrictions writes what a node saves beside a backup.
func (w *world) saveRestrictions(p *process, since uint64) (path string) {
	w.t.Helper()
	path = filepath.Join(w.t.TempDir(), "a.restrictions")
	w.must(wholefile.Write(path, func(out io.Writer) error {
		_, err := p.vault.Backups.SaveRestrictions(w.ctx(), out, since)
		return err
	}))
	return path
}

// unplugged is a network in which nobody answers.
type unplugged struct{ cluster.Network }

func (unplugged) Dial(context.Context, string) (net.Conn, error) { return nil, syscall.ENETUNREACH }

// restore finishes a restoration. Unless it was given a network, it does not find the world's nodes.
func (w *world) restore(r *recovery.Restoration, answers []string) error {
	if r.Network == nil {
		r.Network = unplugged{}
	}
	_, err := r.Restore(w.ctx(), answers)
	return err
}

// restored is the state with which the cluster would go on. The machine is a spare one again.
func (w *world) restored(saved string, logs []string, complete bool) *fsm.State {
	w.t.Helper()
	cfg := w.spare()
	files := w.answerFiles(w.asked(cfg, saved, logs, complete, false))
	r, err := recovery.Open(cfg, saved, logs, nil)
	w.must(err)
	w.must(errors.Join(w.restore(r, files), r.Close()))
	t, err := token.Open(cfg, logger())
	w.must(err)
	s := &recovery.Survivor{Dir: cfg.DataDir, Self: "n9", Token: t, Storage: datadir.RaftStorage(cfg.DataDir)}
	w.must(s.Open())
	state := s.State()
	w.must(s.Close())
	seed, err := datadir.RecordedSeed(cfg.DataDir, t)
	w.must(err)
	master, _ := state.Master()
	if seed.Original != (state.FeatureLevel() >= fsm.SeedLevel) || seed.Seals != master.IsPostQuantum() {
		w.t.Errorf("the restored node's seed: %+v", seed)
	}
	key, err := datadir.LogKey(t, seed)
	w.must(err)
	log, err := datadir.OpenLog(cfg.DataDir, key)
	w.must(err)
	if root, err := tlog.TreeHash(int64(log.TreeSize()), log.Hashes()); err != nil || root != state.Tree().Root {
		w.t.Errorf("the restored node's log is not its state's: %v", err)
	}
	w.must(errors.Join(log.Close(), t.Close(), os.RemoveAll(cfg.DataDir)))
	return state
}

// exportLog writes what conclave log export does.
func (w *world) exportLog(p *process, path string) {
	w.t.Helper()
	c, err := p.vault.Record.SignCheckpoint(w.ctx(), w.admin, 0)
	w.must(err)
	var out bytes.Buffer
	x, err := proof.NewExporterAt(&out, c.Note, c.Size, c.Certificates, proof.FloorOf(c.Floor.Leaf, c.Floor.Frontier))
	w.must(err)
	for !x.Done() {
		page, err := p.vault.Record.Read(w.ctx(), w.admin, "", x.Next(), 1000)
		w.must(err)
		for _, r := range page.Records {
			if !x.Done() {
				w.must(x.Add(r.Leaf, r.Data, nil))
			}
		}
	}
	w.must(os.WriteFile(path, out.Bytes(), 0o600))
}

// TestWhatWasRevokedStaysRevoked: after a backup a key is compromised, the end of another one planned, and then an administrator dismissed. One file knows the first two, another one all.
func TestWhatWasRevokedStaysRevoked(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		w.create(first, "stolen", hsm.Ed25519)
		w.employ(first, fsm.RoleAdministrator, "gone")
		saved, since := w.save(first)
		time.Sleep(time.Second)
		_, err := w.change(w.ctx(), first, request(), "stolen", fsm.ActionCompromise)
		w.must(err)
		end := fsm.TimeOf(time.Now().Add(24 * time.Hour))
		_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "pay", fsm.UpdateKey{Name: "pay", DeactivateAt: &end})
		w.must(err)
		restrictions, export := w.saveRestrictions(first, since), filepath.Join(t.TempDir(), "log.jsonl")
		_, err = first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "gone", Reason: "left"})
		w.must(err)
		w.exportLog(first, export)
		w.must(w.copyDisk("n1", filepath.Join(w.dir, "old")))

		for name, is := range map[string]struct {
			logs           []string
			complete       bool
			stolen         fsm.KeyState
			administrators []string
		}{
			"nothing else is known":         {nil, false, fsm.StateActive, []string{}},
			"the restrictions are known":    {[]string{restrictions}, false, fsm.StateCompromised, []string{}},
			"the restrictions are complete": {[]string{restrictions}, true, fsm.StateCompromised, []string{"gone", "root"}},
			"the log is complete":           {[]string{export}, true, fsm.StateCompromised, []string{"root"}},
			"an old disk is complete":       {[]string{filepath.Join(w.dir, "old")}, true, fsm.StateCompromised, []string{"root"}},
			"both":                          {[]string{restrictions, export}, true, fsm.StateCompromised, []string{"root"}},
		} {
			state := w.restored(saved, is.logs, is.complete)
			k, _ := state.Key("stolen")
			if got := administrators(state); k.Versions[0].State != is.stolen || !slices.Equal(got, is.administrators) {
				t.Errorf("%s: the stolen key is %s, and administrators are %q", name, k.Versions[0].State, got)
			}
			pay, _ := state.Key("pay")
			if state.Cluster().Hold.Holds(&pay) == is.complete {
				t.Errorf("%s: the other key is held: %t", name, !is.complete)
			}
			if since := state.Ledger().Uses(pay).KnownSince; !since.After(pay.CreatedAt.Add(time.Second)) {
				t.Errorf("%s: its uses are known since %s, and some were lost", name, since)
			}
			if d := pay.Versions[0].Dates; len(is.logs) > 0 && (d == nil || d.DeactivateAt != end) {
				t.Errorf("%s: the other key is to end at %s, and here %+v", name, end, d)
			}
		}
	})
}

// TestASecondLossForgetsNothing: an epoch began without knowing what was revoked last. Then all is lost, and a backup from before it is restored, with what was revoked since.
func TestASecondLossForgetsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		saved, since := w.save(first)
		w.kill("n1")
		s := w.survivor("n1")
		r, err := s.Request("n2 burnt", false)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)
		n1 := w.restart("n1")
		w.leader()
		w.elect(n1, "dora")
		w.unseal("n1")
		_, err = n1.vault.Control.Order(w.ctx(), w.admin, request(), fsm.ReleaseKeys{All: true})
		w.must(err)

		state := w.restored(saved, []string{w.saveRestrictions(n1, since)}, true)
		pay, _ := state.Key("pay")
		if got := administrators(state); state.Cluster().Epoch != 3 || len(got) != 0 || !state.Cluster().Hold.Holds(&pay) {
			t.Errorf("epoch %d, administrators %q, the key is held: %t", state.Cluster().Epoch, got, state.Cluster().Hold.Holds(&pay))
		}
	})
}

// TestOldDisksAreOnlyRead: two of them have other events at the same place of the log. Both count, the disks stay as they are, and what custodians were not asked about is refused.
func TestOldDisksAreOnlyRead(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "a", hsm.Ed25519)
		w.create(first, "b", hsm.Ed25519)
		w.settled()
		saved, _ := w.save(first)
		var disks []string
		for _, name := range []fsm.KeyName{"a", "b"} {
			disks = append(disks, filepath.Join(w.dir, "disk-"+string(name)))
			w.must(w.copyDisk("n1", disks[len(disks)-1]))
			j, err := datadir.OpenLog(disks[len(disks)-1], first.rest.Logs)
			w.must(err)
			state := first.replica.State()
			_, events := fsm.Continue(state).ApplyAlone(state.Applied()+1, fsm.Entry{Command: fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"}, Actor: w.admin.ID, Time: fsm.TimeOf(time.Now())})
			for _, e := range events {
				w.must(j.Append(e.Leaf, e.Encode()))
			}
			w.must(j.Close())
		}
		before := filesIn(t, disks...)
		state := w.restored(saved, disks, true)
		for _, name := range []fsm.KeyName{"a", "b"} {
			if k, _ := state.Key(name); k.Versions[0].State != fsm.StateCompromised {
				t.Errorf("key %s, which was stolen, is %s", name, k.Versions[0].State)
			}
		}
		if after := filesIn(t, disks...); !maps.Equal(before, after) {
			t.Errorf("the disks had %v, and have %v", before, after)
		}

		files := w.answerFiles(w.asked(w.spare(), saved, disks, true, false))
		r, err := recovery.Open(w.spare(), saved, disks[:1], nil)
		w.must(err)
		if err := errors.Join(w.restore(r, files), r.Close()); err == nil || !strings.Contains(err.Error(), "other --log files") {
			t.Errorf("with one disk, when custodians were asked about two: %v", err)
		}
	})
}

// filesIn has the size of each file, and when it was changed.
func filesIn(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := d.Info()
			if err == nil {
				all[path] = fmt.Sprint(info.Size(), info.ModTime())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// TestNobodyFoundsAClusterWhereOneIsToComeBack: whoever runs the wrong command while custodians answer is told the right one.
func TestNobodyFoundsAClusterWhereOneIsToComeBack(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		saved, _ := w.save(w.unsealed(1))
		cfg := w.spare()
		w.asked(cfg, saved, nil, false, true)
		if err := MayFound(cfg); err != nil {
			t.Errorf("after a rehearsal: %v", err)
		}
		w.asked(cfg, saved, nil, false, false)
		silent := slog.New(slog.DiscardHandler)
		for command, err := range map[string]error{"init": MayFound(cfg), "server": Run(w.ctx(), cfg, "test", nil, silent)} {
			if err == nil || !strings.Contains(err.Error(), "conclave restore") {
				t.Errorf("%s: %v", command, err)
			}
		}
	})
}

// TestAnInterruptedRestoreIsRunAgain: whatever stands on the disk by then, the same command finishes it.
func TestAnInterruptedRestoreIsRunAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		saved, _ := w.save(first)
		cfg := w.spare()
		q := w.asked(cfg, saved, nil, true, false)
		files := w.answerFiles(q)
		for again := range 2 {
			r, err := recovery.Open(cfg, saved, nil, nil)
			w.must(err)
			w.must(errors.Join(w.restore(r, files), r.Close()))
			if again == 0 { // as if it had ended before the last step
				w.must(errors.Join(os.Remove(filepath.Join(cfg.DataDir, datadir.MembershipFile)), os.RemoveAll(filepath.Join(cfg.DataDir, datadir.NotesDir)), datadir.KeepRequest(cfg.DataDir, q)))
			}
		}
		if _, err := recovery.Open(cfg, saved, nil, nil); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
			t.Errorf("over a node: %v", err)
		}
	})
}

// TestARehearsalSaysWhichKeyDoesNotOpen, and leaves nothing behind, whether it ends well or not.
func TestARehearsalSaysWhichKeyDoesNotOpen(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		pay, _ := first.replica.State().Key("pay")
		v := pay.Versions[0]
		_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.CreateKey{ // the material of another key
			ID: fsm.KeyID(uuid.NewString()), Name: "broken", Algorithm: pay.Algorithm, Material: fsm.Material{Generation: v.Generation, PublicKey: v.PublicKey, Blob: v.Blob, MAC: v.MAC},
		})
		w.must(err)
		saved, _ := w.save(first)
		cfg := w.spare()
		for _, interrupted := range []bool{false, true} {
			q := w.asked(cfg, saved, nil, false, true)
			files := w.answerFiles(q)
			r, err := recovery.Open(cfg, saved, nil, nil)
			w.must(err)
			if _, err := r.Rehearse(w.ctx(), files[:1]); !errors.Is(err, epoch.ErrTooFew) {
				t.Errorf("one custodian: %v", err)
			}
			if err := w.restore(r, files); !errors.Is(err, epoch.ErrAnswer) || !strings.Contains(err.Error(), "without --rehearse") {
				t.Errorf("a cluster begins with a rehearsal's answers: %v", err)
			}
			ctx, cancel := context.WithCancel(w.ctx())
			if interrupted {
				cancel()
			}
			done, err := r.Rehearse(ctx, files)
			cancel()
			if interrupted != errors.Is(err, context.Canceled) || !interrupted && (err != nil || len(done.Failed) != 1 || done.Failed[0].Key != "broken" || done.Opened != done.Keys-1 || kind.ExitCode(done.Err()) != kind.ExitNotVerified) {
				t.Errorf("interrupted %t: %+v, %v", interrupted, done, err)
			}
			w.must(r.Close())
			if left, err := os.ReadDir(cfg.DataDir); err != nil || len(left) != 0 {
				t.Errorf("it leaves %v, %v", left, err)
			}
		}
	})
}

// TestARestoreAsksForEveryNode: one has joined since the backup was made, and one runs.
func TestARestoreAsksForEveryNode(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		saved, restrictions := filepath.Join(t.TempDir(), "a.backup"), filepath.Join(t.TempDir(), "a.restrictions")
		since := uint64(0)
		w.must(wholefile.Write(saved, func(out io.Writer) error {
			m, err := first.vault.Backups.SaveOwn(w.ctx(), out)
			since = m.Log.Size
			return err
		}))
		w.join("n4", first)
		w.admit("n1")
		w.serving(2)
		w.must(wholefile.Write(restrictions, func(out io.Writer) error {
			_, err := first.vault.Backups.SaveRestrictions(w.ctx(), out, since)
			return err
		}))
		cfg, logs := w.spare(), []string{restrictions}
		q := w.asked(cfg, saved, logs, true, false)
		if given := q.GivenUp(); !slices.Equal(given, []fsm.NodeID{"n1", "n4"}) {
			t.Errorf("custodians are asked whether %q are off", given)
		}
		r, err := recovery.Open(cfg, saved, logs, nil)
		w.must(err)
		if _, err := r.Request(w.ctx(), "a drill", false, true, filepath.Join(t.TempDir(), "request")); err == nil ||
			!strings.Contains(err.Error(), "another data directory") {
			t.Errorf("a rehearsal over a request in earnest: %v", err)
		}
		r.Network = w.net.Host("n9")
		if err := w.restore(r, w.answerFiles(q)); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "n1") {
			t.Errorf("a node of the backup runs: %v", err)
		}
		w.must(r.Close())
	})
}

// TestARestoreFindsWhoHasJoinedAnew: a node of the backup has other keys by now, and runs with others that the backup does not know.
func TestARestoreFindsWhoHasJoinedAnew(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		saved, _ := w.save(first)
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		w.stop("n3")
		w.must(errors.Join(w.wipe("n3"), os.Remove(filepath.Join(w.config("n3").DataDir, token.SoftFile))))
		w.join("n3", first)
		w.kill("n1")
		w.kill("n2")
		cfg := w.spare()
		files := w.answerFiles(w.asked(cfg, saved, nil, true, false))
		r, err := recovery.Open(cfg, saved, nil, nil)
		w.must(err)
		r.Network = w.net.Host("n9")
		if err := w.restore(r, files); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "n3") {
			t.Errorf("a node that has joined anew runs: %v", err)
		}
		w.must(r.Close())
	})
}
