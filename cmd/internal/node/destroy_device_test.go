//go:build cgo && unix

package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

// TestDestroyedMeansGoneOnSoftHSM: the same proof, with the leader and the sealed node on a PKCS#11 module.
func TestDestroyedMeansGoneOnSoftHSM(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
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
		w.destroyedMeansGone()
	})
}
