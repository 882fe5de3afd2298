package guard_test

import (
	"context"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/vault/guard"
)

// choosyDevice rewraps every key, and can use none.
type choosyDevice struct{}

func (choosyDevice) Open(context.Context, hsm.WrappedKey) (keyuse.Key, error) {
	return nil, hsm.ErrMaterial
}

func (choosyDevice) Rewrap(_ context.Context, k hsm.WrappedKey) (hsm.WrappedKey, error) {
	return k, nil
}

func (choosyDevice) End() {}

func TestWhatRejectedMaterialIsBlamedOn(t *testing.T) {
	for name, c := range map[string]struct{ imported, rotating, damaged, faulty bool }{
		"generated":               {damaged: true},
		"generated and rewrapped": {rotating: true, faulty: true},
		"imported":                {imported: true},
		"imported and rewrapped":  {imported: true, rotating: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.create("k", hsm.AES256GCM, "")
			k := n.state().KeyRecord("k")
			k.Versions[0].Imported = c.imported
			g := guard.New(guard.Config{Keys: guard.KeysOf(choosyDevice{}), State: n.state, Uses: n.log})
			if c.rotating {
				want(t, g.ReplaceMaster(1, func() (hsm.Rewrapping, error) { return choosyDevice{}, nil }), nil)
			}
			_, err := g.Rewrap(t.Context(), guard.Wrapped(n.cluster, *k, k.Versions[0]))
			want(t, err, hsm.ErrMaterial) // a rotation then skips the key, and leaves it to another node
			if damaged, fault := g.DamagedVersions(), g.Fault(); (len(damaged) > 0) != c.damaged || (fault != "") != c.faulty {
				t.Errorf("the guard reports the keys %v and the fault %q", damaged, fault)
			}
		})
	}
}
