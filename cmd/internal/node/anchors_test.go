package node

import (
	"crypto"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/uses"
)

func (w *world) anchorOf(id fsm.NodeID) fsm.Anchor {
	n, _ := w.node("n1").replica.State().Node(id)
	return n.Anchor
}

// anchored: all that the nodes have on their disks is.
func (w *world) anchored(ids ...fsm.NodeID) {
	w.t.Helper()
	time.Sleep(2 * usage.FlushEvery)
	w.within(3*time.Minute, "the heads are anchored", func() bool {
		for _, id := range ids {
			if h, quiet := w.node(id).usage.Head(); w.anchorOf(id).Next < quiet || w.anchorOf(id).Next > h.Next {
				return false
			}
		}
		return true
	})
}

// TestUsageLogsAreAnchored: in one entry, at most once a minute, never while idle, and without a node that is away. A node whose end was cut off says so, and goes on.
func TestUsageLogsAreAnchored(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		first := w.unsealed(3)
		_, _, err := first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "a", Algorithm: hsm.Ed25519})
		w.must(err)
		w.anchored("n1", "n2", "n3")
		if a, b := w.anchorOf("n1"), w.anchorOf("n3"); a.Index != b.Index {
			t.Errorf("two entries: %d and %d", a.Index, b.Index)
		}
		size := first.replica.State().Tree().Size
		w.never(130*time.Second, "an idle cluster writes", func() bool { return first.replica.State().Tree().Size != size })

		files, err := filepath.Glob(filepath.Join(w.config("n3").DataDir, datadir.UsageDir, "*.seg"))
		w.must(err)
		early, err := os.Stat(files[0])
		w.must(err)
		w.within(waitTime, "n3 signs", func() bool { return w.signs(w.node("n3"), "a") })
		w.anchored("n3")
		had := w.anchorOf("n3")
		w.stop("n3")
		w.leader()
		w.within(waitTime, "n1 signs", func() bool { return w.signs(first, "a") })
		w.anchored("n1")

		w.must(os.Truncate(files[0], early.Size()))
		cut := w.start("n3")
		for range 5 { // its log is longer than the anchor soon
			w.within(waitTime, "n3 signs again", func() bool { return !cut.sealed() && w.signs(cut, "a") })
		}
		if said := w.statusOf("n3").AnchorTrouble; !strings.Contains(said, "behind its anchor") || w.statusOf("n2").AnchorTrouble != "" {
			t.Errorf("status says %q", said)
		}
		w.within(3*time.Minute, "the loss is in the lifecycle log", func() bool {
			n, _ := cut.replica.State().Node("n3")
			return !n.Anchor.BrokenAt.IsZero() && w.anchorOf("n3") == n.Anchor
		})
		if said := w.statusOf("n3").AnchorTrouble; !strings.Contains(said, "was behind its anchor on") || w.anchorOf("n3").Next <= had.Next {
			t.Errorf("status says %q of %+v", said, w.anchorOf("n3"))
		}
		page, err := first.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{}, "", 100)
		if w.must(err); len(page.Unanswered) != 1 || page.Unanswered[0].Node != "n3" {
			t.Errorf("%+v", page.Unanswered)
		}
		events, err := first.vault.Record.Events(w.ctx(), w.admin, record.EventQuery{Actions: []string{"usage.anchor"}}, "", 100)
		w.must(err)
		for i, e := range events.Events[1:] {
			if before := events.Events[i]; e.Index != before.Index && e.Time.Time().Sub(before.Time.Time()) < time.Minute {
				t.Errorf("anchors at %s and %s", before.Time, e.Time)
			}
		}
	})
}

// falseToken signs other things than it is given.
type falseToken struct{ hsm.Token }

type falseSigner struct{ crypto.Signer }

func (t falseToken) Identity() crypto.Signer { return falseSigner{t.Token.Identity()} }

func (s falseSigner) Sign(r io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return s.Signer.Sign(r, make([]byte, len(digest)), opts)
}

// TestABadHeadStopsNoOtherAnchor, in a cluster that was never unsealed.
func TestABadHeadStopsNoOtherAnchor(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.alter = func(p *process, c *vault.Config) {
			if p.id == "n2" {
				c.Token = falseToken{c.Token}
			}
		}
		w.form(2)
		w.anchored("n1")
		if a := w.anchorOf("n2"); a.Next != 0 {
			t.Errorf("%+v", a)
		}
	})
}

// TestAListOfUsesEnds though the log grows faster than it is read.
func TestAListOfUsesEnds(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := w.form(1)
		for pages, token := 0, ""; pages == 0 || token != ""; pages++ {
			for range 3 {
				w.must(p.usage.Settle(w.ctx(), &usage.Entry{Time: time.Now(), Outcome: usage.Done}))
			}
			page, err := p.vault.Uses.List(w.ctx(), w.admin, uses.UseFilter{}, token, 1)
			if w.must(err); pages > 3 {
				t.Fatalf("page %d of a list of 3", pages)
			}
			token = page.Next
		}
	})
}
