package usage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
)

var someOrigin = Origin{Node: "n3", Key: []byte{3}, JoinedAt: time.Unix(3, 0)}

func (n *indexed) parts(of OriginID) func([]byte) (SummaryPart, error) {
	return func(after []byte) (SummaryPart, error) { return n.SummaryPart(n.t.Context(), PartQuery{of, after}) }
}

func newHeir(t *testing.T) *indexed {
	n := newIndexed(t)
	n.stop()
	n.config.Dir = t.TempDir()
	n.config.Key = datakey.New([datakey.Size]byte{8})
	n.start(true)
	return n
}

func TestASummaryIsCopiedWholeWhileItIsMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const versions = partVersions + 100
		from := newIndexed(t)
		for range 2 { // one use of each version is stored, and one is only in memory
			from.pass(2 * saveEvery)
			for v := range uint32(versions) {
				from.CountPublic(Entry{Time: from.Now(), KeyID: fmt.Sprint(v % 2), Version: v + 1, Principal: "ada"})
			}
		}
		first := newHeir(t)
		first.must(first.Inherit(someOrigin, func(after []byte) (SummaryPart, error) {
			defer from.pass(2 * saveEvery)
			return from.parts("")(after)
		}))
		first.must(first.Inherit(someOrigin, from.parts("")))
		first.crash()
		second := newHeir(t)
		second.must(second.Inherit(someOrigin, first.parts(someOrigin.ID())))
		found, err := second.Lookup(t.Context(), Lookup{KeyIDs: []string{"0", "1"}, Origin: someOrigin.ID()})
		if err != nil || len(found.Lines) != versions || len(found.Gaps) > 0 {
			t.Fatalf("%d lines, gaps %v, %v", len(found.Lines), found.Gaps, err)
		}
		for _, l := range found.Lines {
			if l.All.Count != 2 {
				t.Fatalf("%+v", l)
			}
		}
		if own := second.lookup("0"); len(own.Lines) > 0 || len(own.Inherited) != 1 {
			t.Errorf("its own answer has %d lines and lists %v", len(own.Lines), own.Inherited)
		}
		if _, err := from.parts("")([]byte{1}); err == nil {
			t.Error("a malformed position was accepted")
		}
	})
}

func TestAPartialOrDamagedCopyIsNoSummary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		wantNone := func() {
			t.Helper()
			_, err := n.Lookup(t.Context(), Lookup{Origin: someOrigin.ID()})
			left, _ := filepath.Glob(filepath.Join(n.config.Dir, "summary-*"))
			if !errors.Is(err, errNotInherited) || len(left) > 0 {
				t.Errorf("%v, files %v", err, left)
			}
		}
		err := n.Inherit(someOrigin, func(after []byte) (SummaryPart, error) {
			if after == nil {
				return SummaryPart{Next: []byte{1}}, nil
			}
			n.crash()
			return SummaryPart{}, nil
		})
		if !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
		wantNone()

		behind := Found{Gaps: []Gap{{Cause: GapIndexing, To: n.Now()}}}
		n.must(n.Inherit(someOrigin, func([]byte) (SummaryPart, error) { return SummaryPart{Coverage: behind}, nil }))
		found, err := n.Lookup(t.Context(), Lookup{Origin: someOrigin.ID()})
		if err != nil || len(found.Gaps) != 1 || found.Gaps[0].Cause != GapMissing {
			t.Errorf("%+v, %v", found, err)
		}
		n.stop()
		n.must(os.Truncate(n.inherited.path(someOrigin.ID()), 100))
		n.start(true)
		wantNone()
	})
}
