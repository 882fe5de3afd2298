package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// damageKey changes one bit of a wrapped key in a node's memory.
func (w *world) damageKey(p *process, name fsm.KeyName) {
	synctest.Wait()
	w.damagedOnPurpose = true
	p.replica.State().KeyRecord(name).Versions[0].Blob[0] ^= 1
}

func TestARestartRepairsADamagedRecordAndFinishesTheErasure(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		c, dir := w.withDays(), t.TempDir()
		w.backups = map[fsm.NodeID]config.Backup{"n2": {Every: time.Minute, Directory: dir, Keep: 1}}
		first := w.unsealed(3)
		saved := func() []string {
			found, err := filepath.Glob(filepath.Join(dir, "*.backup"))
			w.must(err)
			return found
		}
		w.create(first, "pay", hsm.Ed25519)
		w.create(first, "other", hsm.Ed25519)
		public := c.doom("doomed", 7)
		index, damaged := first.replica.State().Applied(), w.node("n2")
		w.within(2*time.Minute, "a backup has the keys", func() bool {
			time.Sleep(time.Second) // of the bubble's clock
			return w.statusOf("n2").Backup.Index >= index
		})
		w.damageKey(damaged, "pay")
		good := saved()

		c.pass(7*24*time.Hour + time.Minute)
		c.begins("doomed")
		w.within(time.Minute, "n2 raises the alert", damaged.raises(alert.StateDamaged))
		w.never(2*time.Minute, "the erasure ends without n2", func() bool { return stateOf(first, "doomed", 1) == fsm.StateDestroyed })
		if failure := w.statusOf("n2").Backup.Error; !strings.Contains(failure, "state-damaged") || !slices.Equal(saved(), good) {
			t.Errorf("the backups were %q, and are %q; the status says %q", good, saved(), failure)
		}
		if !w.signs(damaged, "other") || !w.signs(first, "pay") || first.raises(alert.StateDamaged)() {
			t.Error("the damage affects another key or another node")
		}

		w.stop("n2")
		repaired := w.start("n2")
		c.destroyed(time.Minute, "doomed", public)
		w.within(time.Minute, "n2 signs with the key", func() bool { return w.signs(repaired, "pay") })
		w.within(2*time.Minute, "the alert clears, and n2 saves a backup", func() bool {
			time.Sleep(time.Second) // of the bubble's clock
			return !repaired.raises(alert.StateDamaged)() && !slices.Equal(saved(), good)
		})
	})
}

// No checksum covers a class, and a snapshot with a text that is not UTF-8 would stop every node that loads it.
func TestOneWrongBitInATextCostsNoQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.files = true
		w.tune = func(c *cluster.Config) { c.SnapshotThreshold, c.TrailingLogs, c.SnapshotInterval = 8, 4, time.Second }
		first := w.unsealed(3)
		class := standard(first)
		class.Name, class.Description = "cards", "reviewed every quarter"
		_, _, err := first.vault.Classes.Create(w.ctx(), w.admin, request(), class)
		w.must(err)
		time.Sleep(10 * time.Second) // of the bubble's clock, so that every node has a good snapshot
		damaged, absent := w.leader(), w.followers()[0].id
		w.stop(absent)
		synctest.Wait()
		w.damagedOnPurpose = true
		*unsafe.StringData(damaged.replica.State().Classes().Record("cards").Description) ^= 0x80
		for i := range 30 {
			w.create(damaged, fsm.KeyName(fmt.Sprintf("key-%d", i)), hsm.Ed25519)
		}
		w.within(time.Minute, "the leader raises the alert", damaged.raises(alert.StateDamaged))

		w.start(absent)
		w.serving(3)
		w.stop(damaged.id)
		w.start(damaged.id)
		w.serving(3)
		for _, p := range w.live() {
			if s := p.replica.State(); s.Damage() != nil || s.Classes().Record("cards").Description != class.Description {
				t.Errorf("node %s has the description %q: %v", p.id, s.Classes().Record("cards").Description, s.Damage())
			}
		}
	})
}

// Before its first byte, so that the client can still turn to another node.
func TestADamagedNodeRefusesABackupAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		w.save(first) // it caches the hash of each key
		w.damageKey(first, "pay")
		var file bytes.Buffer
		_, err := first.vault.Backups.Save(w.ctx(), w.admin, &file)
		if !errors.Is(err, fsm.ErrDamaged) || !strings.Contains(err.Error(), `node n1`) || !strings.Contains(err.Error(), `"pay"`) {
			t.Errorf("the error is %v", err)
		}
		if file.Len() > 0 {
			t.Errorf("it wrote %d bytes", file.Len())
		}
		w.stop("n1")
		w.start("n1")
	})
}

// judgedUse uses a key on one node, and has a healthy node judge the result. It returns the first node's error, or errWrongResult.
type judgedUse func(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error

var errWrongResult = errors.New("a healthy node rejects the result")

func judged(right bool) error {
	if !right {
		return errWrongResult
	}
	return nil
}

func encryptsForOthers(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error {
	plain := []byte("a secret")
	out, err := used.Encrypt(w.ctx(), w.admin, name, vault.Plaintext{Bytes: plain})
	if err != nil {
		return err
	}
	back, err := healthy.Decrypt(w.ctx(), w.admin, name, vault.Ciphertext{Bytes: out.Bytes})
	return judged(err == nil && bytes.Equal(back.Bytes, plain))
}

func signsForOthers(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error {
	out, err := used.Sign(w.ctx(), w.admin, name, 0, message(1))
	if err != nil {
		return err
	}
	_, valid, err := healthy.Verify(w.ctx(), w.admin, name, 0, message(1), out.Bytes)
	return judged(err == nil && valid)
}

func verifiesForOthers(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error {
	out, err := healthy.Sign(w.ctx(), w.admin, name, 0, message(1))
	w.must(err)
	_, valid, err := used.Verify(w.ctx(), w.admin, name, 0, message(1), out.Bytes)
	if err != nil {
		return err
	}
	return judged(valid)
}

func encapsulatesForOthers(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error {
	out, err := used.Encapsulate(w.ctx(), w.admin, name, 0)
	if err != nil {
		return err
	}
	back, err := healthy.Decapsulate(w.ctx(), w.admin, name, out.Version, out.Bytes, "")
	return judged(err == nil && bytes.Equal(back.Bytes, out.SharedKey))
}

func publishesItsKey(w *world, used, healthy *vault.Crypto, name fsm.KeyName) error {
	_, got, _, err := used.PublicKey(w.ctx(), w.admin, name, 0)
	if err != nil {
		return err
	}
	_, want, _, err := healthy.PublicKey(w.ctx(), w.admin, name, 0)
	return judged(err == nil && bytes.Equal(got.PublicKey, want.PublicKey))
}

// TestOneWrongBitInAKeyOfARunningNode is the part of the campaign that uses the keys. That of fsm covers the other fields and kinds.
func TestOneWrongBitInAKeyOfARunningNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	r := seed.Rand(t)
	inWorld(t, func(w *world) {
		w.persistent = true
		healthy := w.unsealed(3)
		for _, c := range []struct {
			algorithm hsm.Algorithm
			uses      []judgedUse
		}{
			{hsm.AES256GCM, []judgedUse{encryptsForOthers}},
			{hsm.RSA2048OAEP, []judgedUse{encryptsForOthers, publishesItsKey}},
			{hsm.Ed25519, []judgedUse{signsForOthers, verifiesForOthers, publishesItsKey}},
			{hsm.ECDSAP256, []judgedUse{signsForOthers, verifiesForOthers, publishesItsKey}},
			{hsm.MLKEM768, []judgedUse{encapsulatesForOthers, publishesItsKey}},
		} {
			name := fsm.KeyName(c.algorithm)
			w.create(healthy, name, c.algorithm)
			for part := range 3 {
				w.tryOneWrongBit(r, healthy, name, part, c.uses)
			}
		}
	})
}

// tryOneWrongBit damages the wrapped key, its MAC or the public key on n2, and restarts that node afterwards.
func (w *world) tryOneWrongBit(r *rand.Rand, healthy *process, name fsm.KeyName, part int, uses []judgedUse) {
	w.settled()
	synctest.Wait()
	w.damagedOnPurpose = true
	damaged := w.node("n2")
	v := damaged.replica.State().KeyRecord(name).Versions[0]
	field := [][]byte{v.Blob, v.MAC, v.PublicKey}[part]
	if len(field) == 0 {
		return
	}
	bit := r.IntN(8 * len(field))
	field[bit/8] ^= 1 << (bit % 8)

	for i, use := range uses {
		err := use(w, damaged.vault.Crypto, healthy.vault.Crypto, name)
		if reports := errors.Is(err, fsm.ErrDamaged) || errors.Is(err, hsm.ErrWrappedKey); err != nil && !reports {
			w.t.Errorf("%s, part %d, bit %d, use %d: %v", name, part, bit, i, err)
		}
	}
	if _, err := damaged.vault.Backups.SaveOwn(w.ctx(), io.Discard); !errors.Is(err, fsm.ErrDamaged) {
		w.t.Errorf("%s, part %d, bit %d: the backup ends with %v", name, part, bit, err)
	}
	if _, err := damaged.replica.Snapshot(); !errors.Is(err, fsm.ErrDamaged) {
		w.t.Errorf("%s, part %d, bit %d: the snapshot ends with %v", name, part, bit, err)
	}
	w.wantComparison(healthy, "n1 n2 n3", "[n1, n3] and [n2]")
	w.stop("n2")
	repaired := w.start("n2")
	w.settled()
	w.within(time.Minute, "n2 serves again", func() bool { return !repaired.sealed() && repaired.cluster.Leases.Current().Valid() })
	if err := uses[0](w, repaired.vault.Crypto, healthy.vault.Crypto, name); err != nil {
		w.t.Errorf("%s, part %d, bit %d, after the restart: %v", name, part, bit, err)
	}
}

// A wrong bit in a key's name makes the leader refuse an entry that all followers accept.
func TestADamagedLeaderStopsNoHealthyNode(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		leader := w.unsealed(3)
		w.create(leader, "payments", hsm.Ed25519)
		w.settled()
		synctest.Wait()
		w.damagedOnPurpose = true
		*unsafe.StringData(string(leader.replica.State().KeyRecord("payments").Name)) ^= 1 //nolint:gosec // the wrong bit

		conn := w.dial(leader)
		_, err := vaultpb.NewCryptoClient(conn).Sign(w.ctx(), &vaultpb.SignRequest{Name: "payments", Data: []byte("m")})
		if kind.Of(kind.Received(err)) != kind.Unavailable || !strings.Contains(err.Error(), "state-damaged") {
			t.Errorf("a client is not sent to another node: %v", err)
		}
		w.must(conn.Close())

		_, _, _ = w.node("n2").vault.Keys.Rotate(w.ctx(), w.admin, request(), "payments", time.Time{}, false) // the damaged leader answers
		w.within(time.Minute, "the leader reports its damage", leader.raises(alert.StateDamaged))
		w.within(time.Minute, "the healthy nodes sign", func() bool {
			return !leader.cluster.IsLeader() && w.signs(w.node("n2"), "payments") && w.signs(w.node("n3"), "payments")
		})
		w.stop(leader.id)
		repaired := w.start(leader.id)
		w.within(time.Minute, "the restarted node signs", func() bool { return w.signs(repaired, "payments") })
	})
}
