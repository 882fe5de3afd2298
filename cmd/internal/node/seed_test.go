package node

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/hsm"
)

// raiseToSeeds takes a cluster from the level before to datadir.SeedLevel.
func (w *world) raiseToSeeds() {
	w.t.Helper()
	_, _, err := w.leader().vault.Members.RaiseFeatureLevel(w.ctx(), w.admin, request(), datadir.SeedLevel)
	w.must(err)
	for _, p := range w.live() {
		w.within(time.Minute, "the seed is recorded", func() bool { return len(p.written.Load().Seed.Check) > 0 })
	}
}

func TestATokenWithoutTheSeedChangesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files, w.level = true, datadir.SeedLevel-1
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
