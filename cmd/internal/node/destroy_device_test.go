//go:build cgo && unix

package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/hsm/tpm"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
)

// TestDestroyedMeansGoneOnSoftHSM: the same proof, with the leader and the sealed node on a PKCS#11 module.
// A TPM seals the keystore of n2, and the witness has only a PIN, so the cluster has all protection levels.
func TestDestroyedMeansGoneOnSoftHSM(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	tpmState := t.TempDir()
	stopTPM, err := swtpm.Start(t.Context(), tpmState)
	if err != nil {
		t.Fatal(err)
	}
	defer stopTPM()
	inWorld(t, func(w *world) {
		module, err := token.FindSoftHSM(token.SoftHSMModules)
		w.must(err)
		env, err := token.SoftHSM(filepath.Join(t.TempDir(), "softhsm"))
		w.must(err)
		for _, id := range []fsm.NodeID{"n1", "n3"} {
			opt := pkcs11.Options{Module: module, Label: string(id), Environment: env}
			w.must(os.MkdirAll(w.config(id).DataDir, 0o700))
			w.must(pkcs11.Initialize(opt, []byte("the officer's PIN"), pin))
			made, err := pkcs11.Create(opt, pin)
			w.must(err)
			w.must(made.Close())
			w.tokens[id] = func() (token.Token, error) { return pkcs11.Open(opt, pin) }
			w.devices = append(w.devices, id)
		}
		sealed, keystore := cheap, filepath.Join(w.config("n2").DataDir, token.SoftFile)
		sealed.Device = tpm.Device{Path: swtpm.Socket(tpmState)}
		w.must(os.MkdirAll(filepath.Dir(keystore), 0o700))
		created, err := soft.Create(keystore, pin, sealed)
		w.must(err)
		w.must(created.Close())
		w.tokens["n2"] = func() (token.Token, error) { return soft.Open(keystore, pin, sealed) }
		w.devices = append(w.devices, "n2")
		w.destroyedMeansGone()
	})
}
