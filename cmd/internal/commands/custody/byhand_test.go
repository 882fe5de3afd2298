package custody_test

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/backup/byhandtest"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (w *watched) createKnown(keys ...vault.NewKey) (all []byhandtest.Known) {
	n := w.Node("n1")
	for _, key := range keys {
		made, _, err := n.Keys.Create(within(w.t), w.Admin, vaulttest.Request(), key)
		w.must(err)
		k := byhandtest.Known{Key: string(key.Name), Version: 1, PublicKey: made.Versions[0].PublicKey}
		if !key.Algorithm.Asymmetric() {
			k.Plaintext, k.Context = "hello", map[string]string{"table": "cards", "row": "7"}
			in := vault.Plaintext{Bytes: []byte(k.Plaintext), Context: k.Context}
			k.Ciphertext = checked(n.Crypto.Encrypt(within(w.t), w.Admin, key.Name, in)).Bytes
		}
		all = append(all, k)
	}
	return all
}

// saveWithIncrement saves a backup, and then an increment with new keys in a folder.
func (w *watched) saveWithIncrement(folder fsm.KeyName) (files map[string][]byte, added []byhandtest.Known) {
	var backup, increment bytes.Buffer
	_, base, err := w.Node("n1").Backups.SaveBase(within(w.t), &backup)
	w.must(err)
	added = w.createKnown(
		vault.NewKey{Name: folder + "aes", Algorithm: hsm.AES256GCM, Exportable: true},
		vault.NewKey{Name: folder + "ecdsa", Algorithm: hsm.ECDSAP256},
	)
	checked(w.Node("n1").Backups.SaveIncrement(within(w.t), &increment, base))
	return map[string][]byte{"backup": backup.Bytes(), "backup.increment": increment.Bytes()}, added
}

// openByHand adds the files of two custodians, and follows the manual.
func (w *watched) openByHand(name string, files map[string][]byte, known []byhandtest.Known) (values string) {
	for _, h := range w.named("bob", "carol") {
		files[string(h.Name())+".paper"] = []byte(strings.Join(checked(h.Paper(w.ID)).Lines(), "\n") + "\n")
		files[string(h.Name())+".identity"] = checked(os.ReadFile(h.Path()))
	}
	files["known.json"] = append(checked(json.MarshalIndent(known, "", "  ")), '\n')
	dir := filepath.Join(w.t.ArtifactDir(), name)
	w.must(os.Mkdir(dir, 0o700))
	for file, content := range files {
		w.must(os.WriteFile(filepath.Join(dir, file), content, 0o600))
	}
	values = byhandtest.Follow(w.t, dir)
	w.must(os.WriteFile(filepath.Join(dir, "values.txt"), []byte(values), 0o600))
	return values
}

func TestABackupOpensWithoutConclave(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := watch(t, unaltered)
	w.oldPrograms.Store(true)
	w.awaitHybridKeys()
	hold(t, w.cluster, 2, &people{cards: w.people.cards[:3], holders: w.people.holders[:3]})
	w.must(w.unsealBy("alice", "bob"))
	w.Certified()
	known := w.createKnown(vault.NewKey{Name: "aes", Algorithm: hsm.AES256GCM}, vault.NewKey{Name: "ed25519", Algorithm: hsm.Ed25519})
	files, added := w.saveWithIncrement("later/")
	known = append(known, added...)
	w.openByHand("classical", files, known)
	first := w.master()

	// No key is rewrapped before the nodes get the new shares.
	rotating := sync.OnceValue(func() []byte {
		var file bytes.Buffer
		checked(w.Node("n1").Backups.Save(t.Context(), w.Admin, &file))
		return file.Bytes()
	})
	for _, n := range w.Nodes() {
		w.Server(n.ID).Intercept(func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if _, is := in.(*vaultpb.StartUnsealRequest); is {
				rotating()
			}
			return handle(ctx, in)
		})
	}
	checked(w.changes(t, custodian.Change{NewMaster: true, Reason: "it is due"}, patient(), w.named("alice", "bob", "carol")...))
	w.await("the keys are rewrapped", func() bool { s := w.state(); return !s.Rotation().Step(s).Wraps() })
	if !strings.Contains(w.openByHand("rotating", map[string][]byte{"backup": rotating()}, known), "former keys") {
		t.Error("no key was under the former master")
	}

	files, added = w.saveWithIncrement("latest/")
	w.openByHand("post-quantum", files, append(known, added...))
	if first.PostQuantum() || !w.master().PostQuantum() {
		t.Error("the test did not have both kinds of master")
	}
}
