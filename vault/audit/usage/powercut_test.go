package usage_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/seed/powercut"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// watchingSyncs returns a configuration that stores the size of each segment that the log syncs.
func watchingSyncs(dir string, synced *atomic.Int64) usage.Config {
	cfg := config(dir)
	cfg.Sync = func(f *os.File) error {
		info, err := f.Stat()
		if err == nil {
			synced.Store(info.Size())
		}
		return err
	}
	return cfg
}

func TestAPowerCutKeepsSyncedUses(t *testing.T) {
	random := seed.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		for _, answered := range []int{0, 1 + random.IntN(20)} {
			var synced atomic.Int64
			dir := t.TempDir()
			l := open(t, watchingSyncs(dir, &synced))
			durable := 0
			for i := range answered {
				l.settle(i)
				durable = int(synced.Load())
			}
			l.append(answered, answered+10)
			l.stop()
			anchor, _ := l.Head()
			content, err := os.ReadFile(segments(t, dir)[0])
			noError(t, err)
			for _, image := range powercut.PossibleContents(random, content, durable) {
				after := t.TempDir()
				noError(t, os.WriteFile(filepath.Join(after, segment.Name(0, 0)), image, 0o600))
				restarted := open(t, watchingSyncs(after, &synced))
				synctest.Wait()
				lacks, err := restarted.Lacks(anchor)
				restarted.stop()
				noError(t, err)
				ids, _ := uses(t, after)
				s := wantUses(t, after, max(answered, len(ids)))
				// If the lost end had been durable, its anchor would show the loss.
				cut := !bytes.Equal(image, content)
				if lacks != cut || s.Torn || (cut && answered > 0 && s.Crashes != 1) {
					t.Fatalf("%d bytes of %d: lacks its anchor: %t, %+v", len(image), len(content), lacks, s)
				}
			}
		}
	})
}

func TestZerosAreDamageInAnEarlierFile(t *testing.T) {
	dir, cfg := written(t)
	paths := segments(t, dir)
	path := paths[len(paths)-2]
	content, err := os.ReadFile(path)
	noError(t, err)
	clear(content[512:])
	noError(t, os.WriteFile(path, content, 0o600))
	_, walked := usage.Walk(dir, testKey, nil)
	_, opened := usage.Open(cfg)
	if !errors.As(walked, new(*usage.Damage)) || !errors.As(opened, new(*usage.Damage)) {
		t.Errorf("Walk: %v; Open: %v", walked, opened)
	}
}

// Only here does it matter how the log computes its hashes for segment.Open.
func TestZerosThatBeginInsideAHashAreATornEnd(t *testing.T) {
	dir := t.TempDir()
	var synced atomic.Int64
	l := open(t, watchingSyncs(dir, &synced))
	n := 0
	for ; synced.Load()%512 < 8 || synced.Load()%512 > 30; n++ {
		l.settle(n)
	}
	end := synced.Load()
	l.stop()
	path := segments(t, dir)[0]
	content, err := os.ReadFile(path)
	noError(t, err)
	noError(t, os.WriteFile(path, slices.Concat(content[:end-end%512], make([]byte, end%512)), 0o600))
	if s := wantUses(t, dir, n-1); !s.Torn {
		t.Errorf("%+v", s)
	}
}

func TestOpenSyncsWhatAKilledProcessMayHaveLeft(t *testing.T) {
	dir, _ := written(t)
	var synced atomic.Int64
	l, err := usage.Open(watchingSyncs(dir, &synced))
	noError(t, err)
	if synced.Load() == 0 {
		t.Error("the last segment counts as durable, but was not synced")
	}
	noError(t, l.Close())
}
