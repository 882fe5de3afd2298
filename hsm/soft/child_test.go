package soft_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/soft"
)

func generated(t *testing.T, token *soft.Token, m *hsm.Master, alg hsm.Algorithm) hsm.WrappedKey {
	t.Helper()
	k, err := token.Generate(t.Context(), hsm.Binding{ClusterID: m.ClusterID, KeyID: "k", Version: 1, Algorithm: alg}, false)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestOnlyAnHDKeySignsAsItsUnhardenedChildren(t *testing.T) {
	token, m := unsealed(t)
	for _, c := range []struct {
		alg  hsm.Algorithm
		in   hsm.ChildInput
		size int
		want error
	}{
		{hsm.BIP32Secp256k1, hsm.ChildInput{Path: []uint32{0, 1<<31 - 1}}, 65, nil},
		{hsm.BIP32Secp256k1, hsm.ChildInput{Taproot: true}, 64, nil},
		{hsm.BIP32Secp256k1, hsm.ChildInput{Path: []uint32{0, 1 << 31}}, 0, hsm.ErrInput},
		{hsm.BIP32Secp256k1, hsm.ChildInput{Path: make([]uint32, hsm.MaxChildDepth+1)}, 0, hsm.ErrInput},
		{hsm.ECDSASecp256k1, hsm.ChildInput{Path: []uint32{0}}, 0, hsm.ErrUnsupported},
		{hsm.Ed25519, hsm.ChildInput{Taproot: true}, 0, hsm.ErrUnsupported},
	} {
		key := opened(t, token, generated(t, token, m, c.alg)).(keyuse.ChildSigner)
		if signature, err := key.SignChild(t.Context(), c.in); len(signature) != c.size || !errors.Is(err, c.want) {
			t.Errorf("%s at %v: %d bytes, %v; want %d bytes, %v", c.alg, c.in.Path, len(signature), err, c.size, c.want)
		}
	}
}

func TestRecoveryNeedsTheMasterAndAnIntactWalletKey(t *testing.T) {
	token, m := unsealed(t)
	k := generated(t, token, m, hsm.BIP32Secp256k1)
	scalar, err := soft.RecoverWalletKey(m, k)
	if err != nil {
		t.Fatal(err)
	}
	key, err := k256.NewPrivateKey(scalar)
	if err != nil {
		t.Fatal(err)
	}
	in := hsm.SignInput{Message: []byte("m")}
	if err := hsm.Verify(hsm.BIP32Secp256k1, in, k.Binding.PublicKey, key.Sign([32]byte(in.SHA256())).DER()); err != nil {
		t.Errorf("the recovered key is another one: %v", err)
	}
	edwards := generated(t, token, m, hsm.Ed25519)
	seed, err := soft.RecoverWalletKey(m, edwards)
	if err != nil || !bytes.HasSuffix(edwards.Binding.PublicKey, ed25519.NewKeyFromSeed(seed)[ed25519.SeedSize:]) {
		t.Errorf("the recovered Ed25519 key is another one: %v", err)
	}
	k.Binding.KeyID = "another"
	if _, err := soft.RecoverWalletKey(m, k); !errors.Is(err, hsm.ErrWrappedKey) {
		t.Errorf("under another binding: %v", err)
	}
	if _, err := soft.RecoverWalletKey(m, generated(t, token, m, hsm.ECDSAP256)); !errors.Is(err, hsm.ErrUnsupported) {
		t.Errorf("a key on P-256: %v", err)
	}
}
