package node

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// withPeers makes an unsealed cluster with seal: peers, and a key.
func (w *world) withPeers(size int) {
	w.t.Helper()
	w.peers = true
	w.create(w.unsealed(size), "k", hsm.ECDSAP256)
	w.allKept()
}

// allKept waits until each node has the restart key of each other.
func (w *world) allKept() {
	w.t.Helper()
	w.within(5*time.Second, "all keep each other's restart keys", func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return len(p.vault.Seal.Keeps()) != len(w.live())-1 })
	})
}

func (w *world) comesBack(id fsm.NodeID) {
	w.t.Helper()
	w.within(15*time.Second, string(id)+" signs without custodians", func() bool { return w.node(id).vault.Seal.Ready() == nil && w.signs(w.node(id), "k") })
}

func (w *world) staysSealed(id fsm.NodeID, why string) {
	w.t.Helper()
	w.never(15*time.Second, string(id)+" is unsealed", func() bool { return w.node(id).vault.Seal.Holds() })
	if said := w.node(id).vault.Seal.RestartTrouble(); !strings.Contains(said, why) {
		w.t.Errorf("%s says %q, and not %q", id, said, why)
	}
}

func TestARollingRestartNeedsNobody(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 3} {
		inWorld(t, func(w *world) {
			w.withPeers(size)
			for _, end := range []func(fsm.NodeID){w.stop, w.kill} {
				for _, id := range w.ids() {
					end(id)
					w.restart(id)
					w.comesBack(id)
					w.allKept()
				}
			}
			if n := len(w.logged(w.node("n1"), "node.restart", "")); n != 2*size {
				t.Errorf("%d events of %d restarts", n, 2*size)
			}
			w.within(15*time.Second, "the status shows the restart of n2, and who keeps its key", func() bool {
				st := w.statusOf("n2") // another node may miss one status
				return !st.RestartedAt.IsZero() && len(st.RestartKeepers) == size-1 && st.RestartTrouble == ""
			})
		})
	}
}

func TestTwoRestartTogetherAndAllNeedCustodians(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		w.kill("n1")
		w.kill("n2")
		w.heal()
		w.start("n1")
		w.start("n2")
		w.comesBack("n1")
		w.comesBack("n2")
		for _, id := range w.ids() {
			w.kill(id)
		}
		w.heal()
		for _, id := range w.ids() {
			w.start(id)
		}
		w.staysSealed("n3", "no other node has its restart key")
		w.unseal(w.ids()...)
		w.allKept()
	})
}

func TestWhatMakesAllForgetARestartKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for why, order := range map[string]func(*world){
		"was sealed": func(w *world) {
			_, err := w.node("n1").vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{})
			w.must(err)
			w.unseal("n1", "n2")
		},
		"was drained": func(w *world) {
			w.must(w.reorder(w.ctx(), w.node("n1"), "n3", members.NodeDrain))
			w.must(w.reorder(w.ctx(), w.node("n1"), "n3", members.NodeUndrain))
		},
		"new master": func(w *world) { w.must(w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...)) },
		"away for too long": func(w *world) {
			_, err := custodian.Roster(w.ctx(), w.asCustodian(w.holders()[0]), w.holders()[:2], custodian.RosterChange{Restart: time.Minute},
				custodian.Options{Script: true}, nil)
			w.must(err)
			if time.Sleep(45 * time.Second); !slices.Contains(w.node("n1").vault.Seal.Keeps(), "n3") {
				w.t.Error("the key is forgotten before its time")
			}
			time.Sleep(15 * time.Second) // of the bubble's clock
		},
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				w.withPeers(3)
				w.stop("n3")
				order(w)
				for _, p := range w.live() {
					if slices.Contains(p.vault.Seal.Keeps(), "n3") {
						t.Errorf("%s has the key still", p.id)
					}
				}
				w.start("n3")
				w.staysSealed("n3", why)
				if _, err := os.Stat(filepath.Join(w.config("n3").DataDir, datadir.RestartFile)); err == nil {
					t.Error("the restart file is still there")
				}
			})
		})
	}
}

// A node that runs through a drain has a new key afterwards, and what was copied from its disk before opens nothing.
func TestANodeGetsAnotherRestartKeyAfterADrain(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		path := filepath.Join(w.config("n3").DataDir, datadir.RestartFile)
		before, err := os.ReadFile(path)
		w.must(err)
		w.must(w.reorder(w.ctx(), w.node("n1"), "n3", members.NodeDrain))
		w.within(3*time.Second, "nobody keeps its key, and it keeps none", func() bool {
			return len(w.node("n1").vault.Seal.Keeps())+len(w.node("n2").vault.Seal.Keeps())+len(w.node("n3").vault.Seal.Keeps()) == 2
		})
		w.must(w.reorder(w.ctx(), w.node("n1"), "n3", members.NodeUndrain))
		w.allKept()
		w.stop("n3")
		w.start("n3")
		w.comesBack("n3")
		w.stop("n3")
		w.must(os.WriteFile(path, before, 0o600))
		w.start("n3")
		w.staysSealed("n3", "is no longer valid")
	})
}

// A thief with a copy of disk and PIN asks as the node, with a program of his own.
func TestACopyGetsNoRestartKeyWhileTheNodeIsHeard(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		text, err := os.ReadFile(filepath.Join(w.config("n3").DataDir, datadir.RestartFile))
		w.must(err)
		file, err := ceremony.DecodeRestartFile(text)
		w.must(err)
		asks := func(at, as fsm.NodeID, boot, refusal string) {
			t.Helper()
			payload, err := control.Encode(map[string]any{"made": file.Made, "boot": sha256.Sum256([]byte(boot))})
			w.must(err)
			answer, err := control.Open[map[string]any](func() ([]byte, error) {
				return w.node(at).vault.Control.HandlePeer(w.ctx(), as, "restart-return", payload)
			})
			w.must(err)
			if why, _ := answer["why"].(string); (answer["sealed"] != nil) != (refusal == "") || !strings.Contains(why, refusal) {
				t.Fatalf("%s answers %v, want %q", at, answer, refusal)
			}
		}
		asks("n1", "n3", "thief", "still heard")
		for _, at := range []fsm.NodeID{"n1", "n2"} { // he says that the process ends; its id is in the log
			payload, err := control.Encode(map[string]any{"key": fsm.RestartKey{Node: "n3", Boot: w.node("n3").vault.Control.Boot, Made: file.Made}, "last": true})
			w.must(err)
			if _, err := control.Open[bool](func() ([]byte, error) {
				return w.node(at).vault.Control.HandlePeer(w.ctx(), "n3", "restart-beat", payload)
			}); err == nil {
				t.Errorf("%s takes a heartbeat of the copy", at)
			}
		}
		asks("n1", "n3", "thief", "still heard")
		w.cut("n3", "n1")
		time.Sleep(10 * time.Second)             // of the bubble's clock
		asks("n1", "n3", "thief", "still heard") // by n2
		w.kill("n3")
		time.Sleep(5 * time.Second) // of the bubble's clock
		asks("n1", "n3", "thief", "")
		asks("n2", "n3", "another", "someone has a copy")
		w.restart("n3")
		w.staysSealed("n3", "someone has a copy")
		if got := w.logged(w.node("n1"), "node.restart", ""); len(got) != 1 {
			t.Errorf("%v", got)
		}
	})
}

func TestADeviceThatIsGoneForAMinuteNeedsNobody(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		device := w.equip()
		w.withPeers(3)
		w.must(device().takeAway(w.ctx()))
		w.within(5*time.Second, "n2 is sealed", w.node("n2").sealed)
		time.Sleep(time.Minute) // of the bubble's clock
		device().away.Store(false)
		w.comesBack("n2")
		w.allKept()
	})
}

// Who has a copy and can silence the node itself gets the key. The node says so when it is heard again.
func TestANodeThatWasSilencedTellsOfItsCopy(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		text, err := os.ReadFile(filepath.Join(w.config("n3").DataDir, datadir.RestartFile))
		w.must(err)
		file, err := ceremony.DecodeRestartFile(text)
		w.must(err)
		w.cut("n3", "n1")
		w.cut("n3", "n2")
		time.Sleep(10 * time.Second) // of the bubble's clock
		payload, err := control.Encode(map[string]any{"made": file.Made, "boot": [32]byte{1}})
		w.must(err)
		_, err = w.node("n1").vault.Control.HandlePeer(w.ctx(), "n3", "restart-return", payload)
		w.must(err)
		w.heal()
		w.within(30*time.Second, "the state knows of the copy", func() bool {
			return strings.Contains(w.node("n1").replica.State().Ceremonies().Exposure(), "node n3")
		})
	})
}

func TestAHeartbeatWaitsForNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		boot, began := seal.NewBoot(), time.Now()
		payload, err := control.Encode(map[string]any{"key": fsm.RestartKey{Node: "n3", Boot: boot.ID()}, "boot": boot, "seen": 1 << 60})
		w.must(err)
		_, err = w.node("n1").vault.Control.HandlePeer(w.ctx(), "n3", "restart-beat", payload)
		if err != nil || time.Since(began) > 0 { // the bubble's clock
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}
