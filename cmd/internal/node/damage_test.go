package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// damages are what a disk, or somebody with a backup, does to a file. older is the same file as it was before the last acknowledgement.
var damages = map[string]func(path, older string) error{
	"lost": func(path, _ string) error { return os.RemoveAll(path) },
	"cut": func(path, _ string) error {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		return os.Truncate(path, info.Size()/2)
	},
	"flipped": func(path, _ string) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for at := min(10, len(b)/2); at < len(b); at += 4096 { // of a page of bbolt's this is the number of its elements
			b[at] ^= 4
		}
		return os.WriteFile(path, b, 0o600)
	},
	"older": func(path, older string) error {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
		return copyAny(older, path)
	},
}

func copyAny(from, to string) error {
	info, err := os.Stat(from)
	if errors.Is(err, os.ErrNotExist) {
		return nil // then there was none
	}
	if err != nil {
		return err
	}
	if info.IsDir() {
		return os.CopyFS(to, os.DirFS(from))
	}
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o600)
}

// copyNode copies a data directory without its reserve, which is large and holds nothing.
func copyNode(from, to string) error {
	synctest.Wait() // the node may be running; see copyDisk
	entries, err := os.ReadDir(from)
	err = errors.Join(err, os.MkdirAll(to, 0o700))
	for _, e := range entries {
		if e.Name() != "reserve" {
			err = errors.Join(err, copyAny(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
		}
	}
	return err
}

// victimFiles are all files of a data directory, by what finds them; the last one if there are several.
var victimFiles = []string{
	"cluster/raft.db", "cluster/snapshots", "cluster/snapshots/*/state.bin", "cluster/snapshots/*/meta.json", "cluster/snapshots/*/meta.sum",
	"notes/acknowledged", "notes/members.json", "notes/membership.json", "membership.json",
	"log", "log/*.seg", "log/tree.hashes", "usage/*.seg", "certificate.pem", "ca.crt", "reserve",
}

// TestDisksThatLie damages each file of a data directory in each way, on one node and on two. An acknowledged suspension holds whatever happens; and the node is mended by the
// others, or says what to do.
func TestDisksThatLie(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files, w.persistent = true, true
		w.tune = func(c *cluster.Config) { c.SnapshotThreshold, c.TrailingLogs, c.SnapshotInterval = 8, 4, time.Second }
		first := w.unsealed(3)
		w.create(first, "stolen", hsm.Ed25519)
		w.create(first, "steady", hsm.Ed25519)
		for range 8 {
			w.toggle()
			w.toggle()
		}
		for _, file := range victimFiles {
			ways, nodes := []string{"lost", "cut", "flipped", "older"}, [][]fsm.NodeID{{"n2"}, {"n2", "n3"}}
			if strings.HasSuffix(file, "snapshots") || file == "log" { // a folder
				ways = []string{"lost", "older"}
			}
			for _, how := range ways {
				for _, victims := range nodes {
					w.lie(file, how, victims)
					if t.Failed() {
						t.Fatalf("%s %s on %v", file, how, victims)
					}
				}
			}
		}
	})
}

// toggle suspends the key, or ends that.
func (w *world) toggle() {
	w.t.Helper()
	p := w.leader()
	action := fsm.ActionSuspend
	if k, _ := p.replica.State().Key("stolen"); k.PrimaryVersion().State == fsm.StateSuspended {
		action = fsm.ActionResume
	}
	_, err := w.change(w.ctx(), p, request(), "stolen", action)
	w.must(err)
}

func (w *world) lie(file, how string, victims []fsm.NodeID) {
	w.t.Helper()
	older, good := w.t.TempDir(), w.t.TempDir()
	for _, id := range victims {
		w.must(copyNode(w.config(id).DataDir, filepath.Join(older, string(id))))
	}
	w.toggle() // suspended
	for _, id := range victims {
		w.stop(id)
		w.must(copyNode(w.config(id).DataDir, filepath.Join(good, string(id))))
		found, err := filepath.Glob(filepath.Join(w.config(id).DataDir, file))
		w.must(err)
		if len(found) == 0 {
			w.t.Fatalf("%s has no %s", id, file)
		}
		path := slices.Max(found)
		relative, err := filepath.Rel(w.config(id).DataDir, path)
		w.must(err)
		w.must(damages[how](path, filepath.Join(older, string(id), relative)))
	}
	if len(victims) > 1 { // the power was cut for all
		w.stop("n1")
		w.start("n1")
	}
	said := ""
	for _, id := range victims {
		if _, err := w.launch(id, w.net.Host(string(id))); err != nil {
			said = fmt.Sprintf("%s: %v", id, err)
		}
	}
	if said == "" {
		said = w.mends(30 * time.Second)
	}
	outcome := "mended"
	if said != "" {
		outcome = said
		if !strings.Contains(said, "restore") && !strings.Contains(said, "bring it back") && !strings.Contains(said, "move the file") {
			w.t.Errorf("%s %s on %v: it does not say what to do: %s", file, how, victims, said)
		}
		for _, id := range victims { // which is done
			if slices.Contains(w.ids(), id) {
				w.stop(id)
			}
			w.must(os.RemoveAll(w.config(id).DataDir))
			w.must(copyNode(filepath.Join(good, string(id)), w.config(id).DataDir))
			w.start(id)
		}
		if said := w.mends(30 * time.Second); said != "" {
			w.t.Errorf("%s %s on %v: with its files back: %s", file, how, victims, said)
		}
	}
	w.t.Logf("%s %s on %v: %s", file, how, victims, outcome)
	w.toggle()
}

// mends waits until all nodes serve, and looks all the time for one that uses the suspended key. It returns what they say if they do not get there.
func (w *world) mends(within time.Duration) (said string) {
	w.t.Helper()
	for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		serve := 0
		for _, p := range w.live() {
			if w.signs(p, "stolen") {
				w.t.Errorf("%s signs with the suspended key", p.id)
			}
			if p.vault.Seal.Ready() == nil && p.cluster.Behind() == nil && w.signs(p, "steady") {
				serve++
			}
		}
		if serve == 3 {
			return ""
		}
	}
	for _, p := range w.live() {
		if err := p.cluster.Behind(); err != nil {
			said += fmt.Sprintf("%s: %v; ", p.id, err)
		}
	}
	return said + "."
}
