package node

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/objects"
)

// TestARestoreIncludesTheIncrement, and the restrictions from before and after it.
func TestARestoreIncludesTheIncrement(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		suspend := func(name fsm.KeyName) {
			_, _, err := first.vault.Keys.Order(w.ctx(), w.admin, request(), name, fsm.ChangeKey{Name: name, Action: fsm.ActionSuspend, Reason: "r"})
			w.must(err)
		}
		w.create(first, "old", hsm.Ed25519)
		saved := filepath.Join(t.TempDir(), "a.backup")
		var m backup.Manifest
		var base *backup.Base
		w.must(wholefile.Write(saved, func(out io.Writer) (err error) {
			m, base, err = first.vault.Backups.SaveBase(w.ctx(), out)
			return err
		}))
		suspend("old")
		w.create(first, "new", hsm.Ed25519)
		w.createWallet(first, "hot", 1)
		object, _, err := first.vault.Objects.Create(w.ctx(), w.admin, request(),
			objects.NewObject{Folder: "kmip/db", Content: fsm.Content{Type: fsm.SymmetricKey, Bits: 256}})
		w.must(err)
		w.must(wholefile.Write(autobackup.Increment(saved), func(out io.Writer) error {
			_, err := first.vault.Backups.SaveIncrement(w.ctx(), out, base)
			return err
		}))
		suspend("new")

		logs, err := recovery.WithIncrement(saved, []string{w.saveRestrictions(first, m.Log.Size)})
		w.must(err)
		state := w.restored(saved, logs, true)
		for _, name := range []fsm.KeyName{"old", "new"} {
			if k, _ := state.Key(name); len(k.Versions) != 1 || k.Versions[0].State != fsm.StateSuspended {
				t.Errorf("%s: %+v", name, k.Versions)
			}
		}
		if found := state.Objects("kmip/db", fsm.ObjectFilter{}, state.Time()); len(found) != 1 ||
			!bytes.Equal(found[0].Object.Sealed, object.Object.Sealed) || state.Cluster().Hold.Holds(found[0]) {
			t.Errorf("the objects are %+v", found)
		}

		r, err := recovery.OpenWallets(w.spare(), saved, nil)
		w.must(err)
		defer func() { w.must(r.Close()) }()
		asked, err := r.RequestWallets(w.ctx(), []fsm.KeyName{"hot"}, "test", filepath.Join(t.TempDir(), "request"))
		w.must(err)
		wallets, err := r.RecoverWallets(asked.Wallets, nil, w.answerFiles(asked), filepath.Join(t.TempDir(), "keys.json"))
		if err != nil || wallets[0].Address != state.Wallets().Of("hot").Account.Address {
			t.Errorf("a wallet that is newer than the backup: %v, %v", wallets, err)
		}

		another, _ := w.save(first)
		w.must(os.Link(autobackup.Increment(saved), autobackup.Increment(another)))
		for path, says := range map[string]string{another: "increment of another backup", autobackup.Increment(saved): "only the changes"} {
			_, err := recovery.Open(w.spare(), path, []string{autobackup.Increment(another)}, nil)
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%s: %v", says, err)
			}
		}
	})
}
