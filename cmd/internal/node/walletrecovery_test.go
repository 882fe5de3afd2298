package node

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// The backup is from the middle of a rotation, so that one wallet is under each master.
func TestCustodiansRecoverWalletsFromABackup(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		stuck := new(atomic.Value)
		w.alter = func(p *process, c *vault.Config) { c.Token = sticky{p.token, stuck} }
		first := w.unsealed(1)
		w.createWallet(first, "old", 1)
		stuck.Store(string(first.replica.State().KeyRecord("old").ID))
		w.must(w.changesWith(custodian.Options{Script: true, NoWait: true}, custodian.Change{NewMaster: true, Reason: "test"}, w.holders()...))
		w.reaches(fsm.StepRewrap, 5*time.Second)
		w.createWallet(first, "new", 1)
		state := first.replica.State()
		if state.KeyRecord("old").Versions[0].Generation == state.KeyRecord("new").Versions[0].Generation {
			t.Fatal("both wallets are under one master")
		}
		saved, _ := w.save(first)

		cfg, out := w.spare(), filepath.Join(t.TempDir(), "keys.json")
		r, err := recovery.OpenWallets(cfg, saved, nil)
		w.must(err)
		defer func() { w.must(r.Close()) }()
		names := []fsm.KeyName{"old", "new", "mistyped"}
		request, err := r.RequestWallets(w.ctx(), names, "test", filepath.Join(t.TempDir(), "request"))
		w.must(err)
		answers := w.answerFiles(request)
		if _, err := r.RecoverWallets(names[:2], nil, answers[:1], out); !errors.Is(err, epoch.ErrTooFew) {
			t.Errorf("one custodian: %v", err)
		}
		for name, want := range map[fsm.KeyName]kind.Kind{"mistyped": kind.NotFound, "unasked": kind.Denied} {
			if _, err := r.RecoverWallets([]fsm.KeyName{"old", name}, nil, answers, out); kind.Of(err) != want {
				t.Errorf("the wallet %s: %v", name, err)
			}
		}
		_, err = r.RecoverWallets(names[:2], nil, answers, out)
		w.must(err)
		if left, err := os.ReadDir(cfg.DataDir); err != nil || len(left) != 0 {
			t.Errorf("the recovery leaves %v, %v", left, err)
		}

		var written []struct {
			Keys []map[string]string
		}
		text, err := os.ReadFile(out)
		w.must(errors.Join(err, json.Unmarshal(text, &written)))
		for i, name := range names[:2] {
			scalar, err := hex.DecodeString(written[i].Keys[0]["private_key"])
			w.must(err)
			got := ethereum.AddressOf(hd.Child{PublicKey: secp256k1.PrivKeyFromBytes(scalar).PubKey()})
			if want := state.Wallets().Of(name).Account.Address; got.String() != want {
				t.Errorf("the key of %s has the address %s, want %s", name, got, want)
			}
		}
	})
}
