package k256_test

import (
	"bytes"
	"testing"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/internal/seed/property"
)

func drawBytes(t *rapid.T, label string) [32]byte {
	return [32]byte(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, label))
}

func succeed(t *rapid.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestChildrenAreThoseOfBtcd(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		seed := drawBytes(t, "seed")
		index := rapid.OneOf(rapid.Uint32(), rapid.Uint32Min(k256.Hardened))
		path := rapid.SliceOfN(index, 0, 4).Draw(t, "path")
		want, err := hdkeychain.NewMaster(seed[:], &chaincfg.MainNetParams)
		succeed(t, err)
		for _, i := range path {
			want, err = want.Derive(i)
			succeed(t, err)
		}
		private, err := want.ECPrivKey()
		succeed(t, err)

		master, chainCode, err := k256.Master(seed[:])
		succeed(t, err)
		before := master.Bytes()
		child, chainCode, err := master.Derive(chainCode, path)
		succeed(t, err)
		if !bytes.Equal(child.Bytes(), private.Serialize()) || !bytes.Equal(chainCode[:], want.ChainCode()) {
			t.Fatalf("the child is %x with the chain code %x, and btcd has %s", child.Bytes(), chainCode, want)
		}
		if child.Wipe(); !bytes.Equal(master.Bytes(), before) {
			t.Fatal("deriving and wiping a child changed its parent")
		}
	})
}

func TestTaprootSignaturesAreThoseOfBtcd(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		seed, digest, aux := drawBytes(t, "seed"), drawBytes(t, "digest"), drawBytes(t, "aux")
		internal, _, err := k256.Master(seed[:])
		succeed(t, err)
		output, err := internal.Taproot()
		succeed(t, err)
		got, err := output.SignSchnorr(digest, aux)
		succeed(t, err)

		private, _ := btcec.PrivKeyFromBytes(internal.Bytes())
		want, err := schnorr.Sign(txscript.TweakTaprootPrivKey(*private, nil), digest[:], schnorr.CustomNonce(aux))
		succeed(t, err)
		if !bytes.Equal(got, want.Serialize()) {
			t.Fatalf("the signature is %x, and btcd's is %x", got, want.Serialize())
		}
	})
}
