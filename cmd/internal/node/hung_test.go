package node

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// hanging is a token that behaves as a PKCS #11 token does while its module hangs.
type hanging struct {
	token.Token
	hung     atomic.Bool // the token has noticed, and refuses everything
	mute     atomic.Bool // it has not noticed yet: signatures wait for returned
	returned chan struct{}
}

var errHanging = fmt.Errorf("%w: %w: %w", hsm.ErrSealed, hsm.ErrLost, pkcs11.ErrHung)

func (h *hanging) Master() (hsm.MasterInfo, error) {
	if h.hung.Load() {
		return hsm.MasterInfo{}, errHanging
	}
	return h.Token.Master()
}

func (h *hanging) RestoreMaster(ctx context.Context) (hsm.Persistence, error) {
	if h.hung.Load() {
		return hsm.Persistence{}, errHanging
	}
	return h.Token.RestoreMaster(ctx)
}

func (h *hanging) Identity() crypto.Signer { return hangingIdentity{h.Token.Identity(), h} }

type hangingIdentity struct {
	crypto.Signer
	of *hanging
}

func (i hangingIdentity) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if i.of.hung.Load() {
		return nil, errHanging
	}
	if i.of.mute.Load() {
		<-i.of.returned
	}
	return i.Signer.Sign(random, digest, opts)
}

// withModules makes an unsealed cluster whose tokens can hang, and a key.
func (w *world) withModules(size int) {
	w.t.Helper()
	for i := range size {
		id := nthNode(i + 1)
		w.tokens[id] = func() (token.Token, error) {
			opened, err := soft.Open(filepath.Join(w.config(id).DataDir, token.SoftFile), pin, cheap)
			return &hanging{Token: opened, returned: make(chan struct{})}, err
		}
	}
	w.create(w.unsealed(size), "k", hsm.ECDSAP256)
	if w.peers {
		w.allKept()
	}
	for _, p := range w.live() { // a hung node keeps the connections that it has
		w.status(p)
	}
}

func (w *world) module(id fsm.NodeID) *hanging {
	h, _ := w.node(id).token.(*hanging)
	return h
}

func (w *world) hang(ids ...fsm.NodeID) {
	w.t.Helper()
	for _, id := range ids {
		w.module(id).hung.Store(true)
		w.must(w.module(id).Seal(w.ctx(), false))
	}
}

// exits waits for a node to end because of its module, and returns its error.
func (w *world) exits(id fsm.NodeID, within time.Duration) error {
	w.t.Helper()
	p := w.node(id)
	select {
	case <-p.ended:
	case <-time.After(within):
		w.t.Fatalf("%s does not exit: %s", id, p.facts().Hung)
	}
	err := p.err
	if p.err = nil; !errors.Is(err, errModuleHung) {
		w.t.Fatalf("%s ended with: %v", id, err)
	}
	return err
}

// stays checks that nodes outlive their time, and that status and alerts say why.
func (w *world) stays(why string, ids ...fsm.NodeID) {
	w.t.Helper()
	time.Sleep(exitAfter + 30*time.Second) // of the bubble's clock
	for _, id := range ids {
		if !slices.Contains(w.live(), w.node(id)) {
			w.t.Fatalf("%s has exited: %v", id, w.node(id).err)
		}
		said := w.statusOf(id).Error
		raised := func(a alert.Alert) bool { return a.Name == alert.ModuleHung && a.What == said }
		if !strings.Contains(said, why) || !slices.ContainsFunc(w.node(id).alerts.Raised(), raised) {
			w.t.Errorf("%s says %q and raises %v, want %q", id, said, w.node(id).alerts.Raised(), why)
		}
	}
}

func TestAHungLeaderExitsAndTheOthersUnsealIt(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.peers = true
		w.withModules(3)
		id := w.leader().id
		w.hang(id)
		time.Sleep(exitAfter - time.Second) // of the bubble's clock
		if said := w.node(id).facts().Hung; len(w.live()) != 3 || !strings.Contains(said, "exits at") {
			t.Fatalf("before its time, %d nodes run and it says %q", len(w.live()), said)
		}
		_ = w.exits(id, 30*time.Second)
		if !w.signs(w.leader(), "k") {
			t.Error("the others do not sign")
		}
		w.start(id)
		w.comesBack(id)
	})
}

// TestNodesThatHangTogetherStay also has one of the calls return, which frees the other node to exit.
func TestNodesThatHangTogetherStay(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.peers = true
		w.withModules(3)
		w.hang("n2", "n3")
		w.stays("1 of 3 voters answer with a working HSM (not n2, n3)", "n2", "n3")
		w.module("n2").hung.Store(false)
		w.comesBack("n2")
		_ = w.exits("n3", 30*time.Second)
		w.start("n3")
		w.comesBack("n3")
		if said := w.node("n2").facts().Hung; said != "" {
			t.Errorf("n2 still says %q", said)
		}
	})
}

func TestAHungNodeStays(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		size  int
		cause func(*world)
		why   string
	}{
		"alone":           {1, func(*world) {}, "it is the only node"},
		"one of two":      {2, func(*world) {}, "could cost the quorum"},
		"all hang":        {3, func(w *world) { w.hang("n2", "n3") }, "0 of 3 voters"},
		"another is down": {3, func(w *world) { w.stop("n3") }, "(not n1, n3)"},
		"another has not noticed its hang": {3, func(w *world) {
			w.module("n3").mute.Store(true)
		}, "(not n1, n3)"},
		"the others are sealed": {3, func(w *world) {
			w.peers = false
			for _, id := range []fsm.NodeID{"n2", "n3"} {
				w.stop(id)
				w.start(id)
				w.serving(3)
			}
			w.within(time.Minute, "n1 reaches both again", func() bool { return w.statusOf("n2").Lease && w.statusOf("n3").Lease })
		}, "would seal the cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				w.peers = true
				w.withModules(c.size)
				c.cause(w)
				w.hang("n1")
				w.stays(c.why, "n1")
				for _, id := range w.ids() {
					w.module(id).hung.Store(false)
					close(w.module(id).returned)
				}
			})
		})
	}
}

func TestAHungNodeExitsWithoutRestartKeys(t *testing.T) {
	t.Parallel()
	t.Run("custodians unseal it", func(t *testing.T) {
		t.Parallel()
		inWorld(t, func(w *world) {
			w.withModules(3)
			w.hang("n3")
			_ = w.exits("n3", exitAfter+30*time.Second)
			w.start("n3")
			w.serving(3)
			w.unseal("n3")
		})
	})
	t.Run("the token of the only node unseals it", func(t *testing.T) {
		t.Parallel()
		inWorld(t, func(w *world) {
			w.persistent = true
			w.withModules(1)
			w.hang("n1")
			_ = w.exits("n1", exitAfter+30*time.Second)
			w.start("n1")
			w.comesBack("n1")
		})
	})
}

// TestAHungCallDoesNotBlockTheExit has a part of the node wait for the call.
func TestAHungCallDoesNotBlockTheExit(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withModules(3)
		module := w.module("n3")
		module.mute.Store(true)
		// n3 signs for this question, and its cluster part cannot stop before the handler returns.
		if err := w.node("n1").vault.Seal.CheckMayExit(w.ctx()); err == nil {
			t.Error("n1 counts on n3")
		}
		w.hang("n3")
		err := w.exits("n3", exitAfter+time.Minute)
		if !strings.Contains(err.Error(), "abandoned") {
			t.Errorf("no part waited for the call: %v", err)
		}
		close(module.returned)
	})
}
