package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/seed/powercut"
)

// watchedStore calls a function before and after each write.
type watchedStore struct {
	raft.LogStore
	raft.StableStore
	look func()
}

func (s watchedStore) StoreLogs(logs []*raft.Log) error {
	s.look()
	defer s.look()
	return s.LogStore.StoreLogs(logs)
}

func (s watchedStore) Set(key, value []byte) error {
	s.look()
	defer s.look()
	return s.StableStore.Set(key, value)
}

func TestAFounderLeadsAfterAPowerCutAtAnyWrite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		type image struct {
			storage      *cluster.Storage
			acknowledged []byte
		}
		var mu sync.Mutex
		var images []image
		note := filepath.Join(w.dir, "n1", "acknowledged")
		w.tune = func(c *cluster.Config) {
			disk := c.Storage
			watched := watchedStore{disk.Logs, disk.Stable, func() {
				mu.Lock()
				defer mu.Unlock()
				acknowledged, errNote := os.ReadFile(note)
				storage, errCopy := clustertest.CopyStorage(disk)
				if err := errors.Join(errNote, errCopy); err != nil {
					t.Error(err)
				}
				images = append(images, image{storage, acknowledged})
			}}
			c.Storage = &cluster.Storage{Logs: watched, Stable: watched, Snapshots: disk.Snapshots, Sync: disk.Sync}
		}
		w.start("n1")
		w.propose(w.leader(), "set first")
		w.stop("n1")
		w.tune = nil
		for i, cut := range images {
			t.Logf("image %d of %d", i+1, len(images))
			must(t, os.WriteFile(note, cut.acknowledged, 0o600))
			w.nodes["n1"].storage = cut.storage
			w.start("n1")
			w.propose(w.leader(), "add n1 n1:1")
			w.stop("n1")
			must(t, os.RemoveAll(filepath.Join(w.dir, "n1", "members.json")))
		}
		if got := w.nodes["n1"].reg.state.Load().Value; got != "first" {
			t.Errorf("the last image has lost its entry: %q", got)
		}
	})
}

func TestAFounderLeadsAfterAPowerCutInANewRaftFile(t *testing.T) {
	random := seed.Rand(t)
	path := filepath.Join(t.TempDir(), "raft.db")
	db, err := bbolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, db.Close())
	content, err := os.ReadFile(path)
	must(t, err)
	images := powercut.PossibleContents(random, content, 0)
	random.Shuffle(len(images), func(i, j int) { images[i], images[j] = images[j], images[i] })
	for _, image := range append(images[:5], make([]byte, len(content))) {
		inWorld(t, func(t *testing.T, w *world) {
			w.tune = func(c *cluster.Config) {
				c.Storage = nil
				c.DataDir = w.dir
				must(t, os.WriteFile(filepath.Join(w.dir, "raft.db"), image, 0o600))
			}
			w.start("n1")
			w.propose(w.leader(), "set x")
			w.stop("n1")
			if err := w.start("n1").Behind(); !errors.Is(err, cluster.ErrBehind) {
				t.Errorf("the same file in place of acknowledged entries: %v", err)
			}
		})
	}
}
