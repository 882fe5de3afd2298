package node

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// holders are the custodians with identity files, as their programs have them. What they store there the world's custodians have, too.
func (w *world) holders() (all []*custodian.Holder) {
	w.t.Helper()
	for i, who := range w.custodians {
		path := filepath.Join(w.dir, fmt.Sprintf("%x.key", who.Public().SigningKey[:8]))
		_ = who.Create(path, nil) // unless it is there
		h, err := custodian.OpenHolder(path, nil)
		w.must(err)
		w.custodians[i], all = h.Identity, append(all, h)
	}
	return all
}

type holderKey struct{ *custodian.Holder }

func (k holderKey) Public() crypto.PublicKey {
	return ed25519.PublicKey(k.Identity.Public().SigningKey)
}
func (k holderKey) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	return k.Identity.Sign(message), nil
}

// custodianLine calls the first node that runs, with a connection for each call. Custodians believe signatures, and no certificate.
type custodianLine struct {
	grpc.ClientConnInterface
	w    *world
	cert tls.Certificate
}

func (l custodianLine) Invoke(ctx context.Context, method string, in, out any, opts ...grpc.CallOption) error {
	conn, err := grpc.NewClient("passthrough:///"+l.w.live()[0].cfg.API.Bind,
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{l.cert}, MinVersion: tls.VersionTLS13})),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return l.w.net.Host("client").Dial(ctx, addr)
		}))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return conn.Invoke(ctx, method, in, out, opts...)
}

func (w *world) asCustodian(h *custodian.Holder) vaultpb.CeremoniesClient {
	cert, err := pki.Custodian(w.clusterID(), string(h.Name()), holderKey{h})
	if err != nil {
		w.t.Error(err)
	}
	return vaultpb.NewCeremoniesClient(custodianLine{w: w, cert: cert})
}

// changes runs the custodians' program.
func (w *world) changes(c custodian.Change, holders ...*custodian.Holder) error {
	return w.changesWith(custodian.Options{Script: true}, c, holders...)
}

func (w *world) changesWith(o custodian.Options, c custodian.Change, holders ...*custodian.Holder) error {
	ctx, cancel := context.WithTimeout(w.ctx(), 2*time.Minute)
	defer cancel()
	_, err := custodian.ChangeShares(ctx, func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) { return w.asCustodian(h), nil },
		holders, c, o, nil)
	return err
}

func stepOf(p *process) fsm.Step { s := p.replica.State(); return s.Rotation().Step(s) }

func (w *world) reaches(step fsm.Step, within time.Duration) {
	w.t.Helper()
	w.within(within, "the rotation is at step "+string(step), func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return stepOf(p) != step })
	})
}

func (w *world) retire() error {
	p := w.live()[0]
	s := p.replica.State()
	return p.use(func(v *vault.Vault) error {
		_, _, err := v.Seal.Retire(w.ctx(), w.admin, request(), fsm.RetireMaster{Generation: s.Cluster().MasterGeneration - 1, Backup: [32]byte{1}, Index: s.Applied()})
		return err
	})
}

// stock makes keys for several entries of rewrapping, and returns what checks that a node has each of them as it was.
func (w *world) stock(n int) (same func(*process)) {
	p, macs := w.live()[0], make([][]byte, n)
	name := func(i int) fsm.KeyName { return fsm.KeyName(fmt.Sprint("stock/", i)) }
	mac := func(p *process, i int) []byte {
		r, err := p.vault.Crypto.MAC(w.ctx(), w.admin, name(i), 0, []byte("message"))
		if err != nil {
			w.t.Errorf("%s on %s: %v", name(i), p.id, err)
		}
		return r.Bytes
	}
	var all sync.WaitGroup
	for first := range 16 {
		all.Go(func() {
			for i := first; i < n; i += 16 {
				if _, _, err := p.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: name(i), Algorithm: hsm.HMACSHA256}); err != nil {
					w.t.Error(err)
				}
				macs[i] = mac(p, i)
			}
		})
	}
	all.Wait()
	return func(p *process) {
		w.t.Helper()
		for i := 0; i < n && !w.t.Failed(); i++ {
			if !slices.Equal(mac(p, i), macs[i]) {
				w.t.Fatalf("%s is another key on %s", name(i), p.id)
			}
		}
	}
}

func TestTheMasterIsRotatedWhileTheClusterServes(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		same := w.stock(300)
		var users sync.WaitGroup
		var over atomic.Bool
		for _, p := range w.live() {
			users.Go(func() {
				for ; !over.Load(); time.Sleep(2 * time.Millisecond) {
					if _, err := p.vault.Crypto.Sign(w.ctx(), w.admin, "k", 0, message(1)); err != nil {
						t.Errorf("%s, at step %s: %v", p.id, stepOf(p), err)
						return
					}
				}
			})
		}
		err := w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...)
		over.Store(true)
		users.Wait()
		w.must(err)
		w.reaches(fsm.StepBackup, time.Second)
		w.must(w.retire())
		w.reaches(fsm.StepDone, time.Minute)
		for _, p := range w.live() {
			if m, err := p.token.Master(); err != nil || m.Generation != 2 {
				t.Errorf("%s has generation %d: %v", p.id, m.Generation, err)
			}
			same(p)
		}
		w.kill("n2")
		w.restart("n2")
		w.comesBack("n2")
	})
}

// Each round kills the leader one entry later, until a round has no more. Custodians do what they are told: they run the same command again.
func TestTheLeaderDiesAtEveryStep(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	stride := uint64(1)
	if raceDetector {
		stride = 7
	}
	for _, newMaster := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.tune = func(c *cluster.Config) { c.EraseEvery = time.Second }
			w.withPeers(3)
			same := w.stock(fsm.MaxRewrapped + 1)
			for after, killed := uint64(1), true; killed; after += stride {
				killed = w.killsDuring(after, custodian.Change{NewMaster: newMaster, Reason: fmt.Sprint("round ", after)})
				_, err := custodian.Unseal(w.ctx(), w.asCustodian(w.holders()[0]), w.holders()[1:], custodian.Options{}, nil)
				w.must(err)
				for _, p := range w.live() {
					w.comesBack(p.id)
				}
				w.reaches(fsm.StepDone, time.Minute)
				_, err = custodian.Forget(w.ctx(), w.asCustodian(w.holders()[0]), w.holders(), true, custodian.Options{}, nil)
				w.must(err)
				same(w.live()[after%3])
			}
		})
	}
}

// killsDuring reports whether the change had so many entries.
func (w *world) killsDuring(entries uint64, c custodian.Change) (killed bool) {
	leader, holders, done := w.leader(), w.holders(), make(chan error, 1)
	before := leader.replica.State()
	go func() {
		err := w.changes(c, holders...)
		for try := 0; err != nil && try < 2; try++ {
			w.t.Logf("%s: %v", c.Reason, err)
			err = w.changes(c, holders...)
		}
		for try := 0; c.NewMaster && err == nil && w.retire() != nil && try < 100; try++ {
			time.Sleep(100 * time.Millisecond) // of the bubble's clock
		}
		done <- err
	}()
	w.within(time.Minute, "the change goes on", func() bool {
		ctx, cancel := context.WithTimeout(w.ctx(), time.Second)
		defer cancel()
		_, err := leader.replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= before.Applied()+entries })
		killed = err == nil
		return killed || len(done) > 0 && stepOf(leader) == fsm.StepDone
	})
	if killed {
		w.kill(leader.id)
		time.Sleep(2 * time.Second) // of the bubble's clock
		w.restart(leader.id)
	}
	w.must(<-done)
	w.serving(3)
	if now, err := w.leader().vault.Control.Current(w.ctx()); err != nil || len(now.Rosters()) != len(before.Rosters())+1 {
		w.t.Fatalf("%s did not make exactly one roster: %v", c.Reason, err)
	}
	return killed
}

// sticky is a token that spoils one key when it rewraps it, or rewraps none.
type sticky struct {
	hsm.Token
	stuck *atomic.Value // id of the key that it cannot rewrap
}

type stickyRewrapping struct {
	hsm.Rewrapping
	sticky
}

func (s sticky) BeginRewrap(ctx context.Context, from, to *hsm.Master) (hsm.Rewrapping, error) {
	if s.stuck.Load() == "all" {
		return nil, hsm.ErrDevice
	}
	r, err := s.Token.(hsm.Rewrapper).BeginRewrap(ctx, from, to)
	return stickyRewrapping{r, s}, err
}

func (s stickyRewrapping) Rewrap(ctx context.Context, k hsm.WrappedKey) (hsm.WrappedKey, error) {
	w, err := s.Rewrapping.Rewrap(ctx, k)
	if err == nil && s.stuck.Load() == k.Binding.KeyID {
		w.Blob[0] ^= 1
	}
	return w, err
}

// halfway begins a rotation that stays in the middle, because every HSM spoils the key "k", until mend is called.
func (w *world) halfway() (same func(*process), mend func()) {
	w.t.Helper()
	stuck := new(atomic.Value)
	w.alter = func(p *process, c *vault.Config) { c.Token = sticky{p.token, stuck} }
	w.create(w.unsealed(3), "k", hsm.ECDSAP256)
	same = w.stock(20)
	k, _ := w.node("n1").replica.State().Key("k")
	stuck.Store(string(k.ID))
	w.must(w.changesWith(custodian.Options{Script: true, NoWait: true}, custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
	w.reaches(fsm.StepRewrap, 5*time.Second)
	return same, func() { stuck.Store("") }
}

func TestAKeyThatIsSpoiltKeepsItsOldForm(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.peers = true
		same, mend := w.halfway()
		if said := w.statusOf("n1").RotationTrouble; !strings.Contains(said, "key k version 1") {
			t.Errorf("the status says %q", said)
		}
		if err := w.retire(); err == nil || !strings.Contains(err.Error(), "still wrapped") {
			t.Errorf("retiring: %v", err)
		}
		if _, err := custodian.Forget(w.ctx(), w.asCustodian(w.holders()[0]), w.holders(), true, custodian.Options{}, nil); !errors.Is(err,
			custodian.ErrCeremony) {
			t.Errorf("forgetting the old shares: %v", err)
		}
		if err := w.changes(custodian.Change{NewMaster: true, Reason: "another"}, w.holders()...); err == nil || !strings.Contains(err.Error(),
			"must finish first") {
			t.Errorf("a second rotation: %v", err)
		}
		// Two at once: other shares of the new master. Then the node that rewraps is lost, another one joins, and a third restarts.
		w.must(w.changes(custodian.Change{Reason: "three of three", Threshold: 3}, w.holders()...))
		w.kill("n1")
		w.leader("n2", "n3")
		w.must(w.reorder(w.ctx(), w.node("n2"), "n1", members.NodeRemove))
		w.join("n4", w.node("n2"))
		w.stop("n3")
		w.start("n3")
		w.within(20*time.Second, "n3 serves", func() bool { return w.node("n3").vault.Seal.Ready() == nil })
		mend()
		same(w.node("n3"))
		w.comesBack("n3")
		w.reaches(fsm.StepBackup, time.Minute)
		w.must(w.retire())
		w.reaches(fsm.StepDone, time.Minute)
		if d := w.node("n2").replica.State().Rotation().Destruction; len(d.Receipts) != 3 || !slices.Equal(d.Except, []fsm.NodeID{"n1"}) {
			t.Errorf("%+v", d)
		}
	})
}

// In the middle of a rotation the new shares alone open every key: after a power cut of all nodes, and in a backup.
func TestTheNewSharesOpenEverythingHalfway(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, persistent := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.persistent = persistent
			same, mend := w.halfway()
			saved, _ := w.save(w.node("n1"))
			roster, _ := w.node("n1").replica.State().Roster()
			for _, who := range w.custodians {
				who.Forget(roster)
			}
			cfg := w.spare()
			answers := w.answerFiles(w.asked(cfg, saved, nil, false, true))
			r, err := recovery.Open(cfg, saved, nil, nil)
			w.must(err)
			done, err := r.Rehearse(w.ctx(), answers)
			if w.must(errors.Join(err, r.Close())); done.Opened != w.node("n1").replica.State().CountKeys().Living || len(done.Failed) > 0 {
				t.Errorf("%+v", done)
			}
			for _, id := range w.ids() {
				w.kill(id)
			}
			w.heal()
			for _, id := range w.ids() {
				w.start(id)
			}
			w.never(10*time.Second, "a node serves that cannot open every key", func() bool { return w.node("n1").vault.Seal.Holds() })
			for _, who := range w.custodians[1:] {
				_, err := w.give(w.node("n1"), who, "n1", "n2")
				w.must(err)
			}
			mend()
			w.comesBack("n1")
			same(w.node("n2"))
			w.reaches(fsm.StepBackup, time.Minute)
			if persistent {
				w.comesBack("n3")
			}
			w.must(w.retire())
			w.reaches(fsm.StepDone, time.Minute)
		})
	}
}

func TestANodeWithoutTheNewMasterIsSealed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		w.isolate("n3")
		w.leader("n1", "n2")
		w.must(w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
		w.must(w.retire())
		w.never(20*time.Second, "it ends without the receipt of n3", func() bool { return stepOf(w.node("n1")) == fsm.StepDone })
		w.heal()
		w.reaches(fsm.StepDone, time.Minute)
		if _, err := w.node("n3").token.Master(); !errors.Is(err, hsm.ErrSealed) || !w.node("n3").sealed() {
			t.Errorf("n3 gave its receipt, and has a master: %v", err)
		}
		w.unseal("n3")
		w.comesBack("n3")
	})
}

func TestHSMsThatCannotRewrapServeOn(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		stuck := new(atomic.Value)
		stuck.Store("all")
		w.alter = func(p *process, c *vault.Config) { c.Token = sticky{p.token, stuck} }
		w.withPeers(3)
		if err := w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...); err == nil ||
			!strings.Contains(err.Error(), "cannot rewrap") {
			t.Errorf("%v", err)
		}
		w.comesBack("n1")
		w.create(w.node("n1"), "made-meanwhile", hsm.ECDSAP256)
		stuck.Store("")
		w.must(w.changes(custodian.Change{NewMaster: true}, w.holders()...))
		if !w.signs(w.node("n2"), "made-meanwhile") {
			t.Error("the key that was made meanwhile does not sign")
		}
	})
}

func TestADeviceIsGoneDuringARotation(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		device := w.equip()
		w.withPeers(3)
		w.must(device().takeAway(w.ctx()))
		w.must(w.changes(custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
		device().away.Store(false)
		w.staysSealed("n2", "new master")
		w.unseal("n2")
		w.comesBack("n2")
	})
}

// Who leaves opens nothing, and who comes does, also a backup; the older one needs the older shares.
func TestACustodianIsReplaced(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "k", hsm.ECDSAP256)
		older, _ := w.save(w.node("n1"))
		dave, err := ceremony.NewIdentity("dave")
		w.must(err)
		w.custodians = append(w.custodians, dave)
		all := w.holders()
		alice, bob, carol := all[0], all[1], all[2]
		w.must(w.changes(custodian.Change{Reason: "carol leaves", Add: []fsm.Custodian{dave.Public()}, Remove: []string{"carol"}}, alice, bob,
			all[3]))
		if _, err := custodian.Drill(w.ctx(), w.asCustodian(alice), []*custodian.Holder{carol}, custodian.Options{}, nil); !errors.Is(err,
			ceremony.ErrNotInRoster) {
			t.Errorf("the drill of carol: %v", err)
		}
		newer, _ := w.save(w.node("n1"))
		w.stop("n3")
		w.start("n3")
		w.serving(3)
		w.custodians = []*ceremony.Identity{all[3].Identity, alice.Identity}
		w.unseal("n3")
		w.restored(newer, nil, true)
		w.custodians = []*ceremony.Identity{alice.Identity, bob.Identity}
		w.restored(older, nil, true)
	})
}

func TestTheStatusNamesOverdueDrills(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		ahead := w.jumping()
		p := w.unsealed(1)
		user := w.employFor(365*24*time.Hour, p, fsm.RoleUser, "till")
		if drills := w.status(p).Drills; len(drills) > 0 {
			t.Errorf("on the first day: %v", drills)
		}
		ahead.Store(int64(fsm.DrillEvery + time.Hour))
		if drills := w.status(p).Drills; len(drills) != 3 {
			t.Errorf("after half a year: %v", drills)
		}
		if st, err := p.vault.Members.Status(w.ctx(), user); err != nil || len(st.Drills) > 0 {
			t.Errorf("a user learns of %v: %v", st.Drills, err)
		}
		ahead.Store(0)
	})
}

func TestSharesOfNewerBackupsOutliveARestore(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "k", hsm.ECDSAP256)
		older, _ := w.save(w.node("n1"))
		all := w.holders()
		w.must(w.changes(custodian.Change{Reason: "carol leaves", Remove: []string{"carol"}}, all[0], all[1]))
		newer, _ := w.node("n1").replica.State().Roster()
		w.custodians = []*ceremony.Identity{all[0].Identity, all[1].Identity}
		restored, _ := w.restored(older, nil, true).Roster()
		all[0].Forget(restored)
		_, err := all[0].Share(newer)
		w.must(err)
	})
}

func TestTheShareOfAnAbortedChangeIsDroppedByName(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p, all := w.unsealed(3), w.holders()
		for len(all[0].Shares()) < 2 { // carol never comes
			w.must(w.changesWith(custodian.Options{Script: true, NoWait: true}, custodian.Change{Reason: "anew"}, all[0], all[1]))
		}
		forget := func(id fsm.CeremonyID) error {
			_, err := custodian.Forget(w.ctx(), w.asCustodian(all[0]), all[:1], false, custodian.Options{Ceremony: string(id)}, nil)
			return err
		}
		inForce, undone := all[0].Shares()[0].Ceremony, all[0].Shares()[1].Ceremony
		if forget(inForce) == nil || forget(undone) == nil {
			t.Fatal("the share in force, or that of an open ceremony, is dropped")
		}
		_, err := p.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{})
		w.must(err)
		if w.must(forget(undone)); len(all[0].Shares()) != 1 {
			t.Error("it is still there")
		}
	})
}

// TestTheSameReasonRotatesAgainAfterRetirement: until then, the same command resumes the rotation that it began.
func TestTheSameReasonRotatesAgainAfterRetirement(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		holders := w.holders()
		rotatesTo := func(want uint32) {
			t.Helper()
			w.must(w.changes(custodian.Change{NewMaster: true, Reason: "routine"}, holders...))
			if got := w.leader().replica.State().Cluster().MasterGeneration; got != want {
				t.Fatalf("the master key has generation %d, want %d", got, want)
			}
			w.reaches(fsm.StepBackup, time.Minute)
		}
		rotatesTo(2)
		rotatesTo(2)
		w.must(w.retire())
		rotatesTo(3) // the nodes may still be erasing
		rotatesTo(3)
		w.must(w.retire())
		w.reaches(fsm.StepDone, 30*time.Minute)
		rotatesTo(4)
	})
}
