package custody_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// knownKey is what the running cluster gave out for a key: a bare ciphertext of an AES key, or else the public key.
type knownKey struct {
	name                  string
	ciphertext, publicKey []byte
}

func (k knownKey) isOpenedBy(material []byte) bool {
	if k.ciphertext != nil {
		_, err := checked(cipher.NewGCMWithRandomNonce(checked(aes.NewCipher(material)))).Open(nil, nil, k.ciphertext, nil)
		return err == nil
	}
	private := checked(x509.ParsePKCS8PrivateKey(material)).(crypto.Signer)
	return bytes.Equal(checked(x509.MarshalPKIXPublicKey(private.Public())), k.publicKey)
}

func (w *watched) createKnown(keys ...vault.NewKey) (all []knownKey) {
	n := w.Node("n1")
	for _, key := range keys {
		made, _, err := n.Keys.Create(within(w.t), w.Admin, vaulttest.Request(), key)
		w.must(err)
		k := knownKey{name: string(key.Name), publicKey: made.Versions[0].PublicKey}
		if !key.Algorithm.Asymmetric() {
			in := vault.Plaintext{Bytes: []byte("hello"), Bare: &vault.Bare{}}
			k.ciphertext = checked(n.Crypto.Encrypt(within(w.t), w.Admin, key.Name, in)).Bytes
		}
		all = append(all, k)
	}
	return all
}

// saveWithIncrement saves a backup, and then an increment with new keys in a folder.
func (w *watched) saveWithIncrement(folder fsm.KeyName) (files map[string][]byte, added []knownKey) {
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

// checkExtracted opens the files with one custodian's paper and another's identity file. It returns the generations of the known keys.
func (w *watched) checkExtracted(files map[string][]byte, known []knownKey) (generations []uint32) {
	read := func(name string) *offline.Archive {
		damaged := func(problem string) { w.t.Errorf("%s: %s", name, problem) }
		return checked(offline.ReadArchive(bytes.NewReader(files[name]), int64(len(files[name])), damaged))
	}
	backup, holders, noPassphrase := read("backup"), w.named("bob", "carol"), func(func(string) bool) {}
	state := checked(backup.Open(slices.Concat(
		checked(backup.SharesIn([]byte(strings.Join(checked(holders[0].Paper(w.ID)).Lines(), "\n")), noPassphrase)),
		checked(backup.SharesIn(checked(os.ReadFile(holders[1].Path())), noPassphrase)),
	)))
	if files["backup.increment"] != nil {
		w.must(state.AddIncrement(read("backup.increment")))
	}
	keys := state.Keys()
	for _, k := range known {
		at := slices.IndexFunc(keys, func(key *offline.Key) bool { return key.Name == k.name })
		if at < 0 {
			w.t.Fatalf("%s is missing", k.name)
		}
		version := keys[at].Versions[0]
		if generations = append(generations, version.Generation); !k.isOpenedBy(checked(state.Material(keys[at], version))) {
			w.t.Errorf("%s is not the key that the cluster used", k.name)
		}
	}
	return generations
}

func TestABackupOpensWithoutConclave(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := watch(t, unaltered)
	w.classical.Store(true)
	w.awaitHybridKeys()
	hold(t, w.cluster, 2, &people{cards: w.people.cards[:3], holders: w.people.holders[:3]})
	w.classical.Store(false)
	w.must(w.unsealBy("alice", "bob"))
	w.Certified()
	known := w.createKnown(vault.NewKey{Name: "aes", Algorithm: hsm.AES256GCM}, vault.NewKey{Name: "ed25519", Algorithm: hsm.Ed25519})
	files, added := w.saveWithIncrement("later/")
	known = append(known, added...)
	w.checkExtracted(files, known)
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
	if !slices.Contains(w.checkExtracted(map[string][]byte{"backup": rotating()}, known), first.Generation) {
		t.Error("no key was under the former master")
	}

	files, added = w.saveWithIncrement("latest/")
	w.checkExtracted(files, append(known, added...))
	if first.IsPostQuantum() || !w.master().IsPostQuantum() {
		t.Error("the test did not have both kinds of master")
	}
}
