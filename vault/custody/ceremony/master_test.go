package ceremony_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func got[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sameMaster(a, b *hsm.Master) bool {
	return a.Generation == b.Generation && bytes.Equal(a.Wrap, b.Wrap) && bytes.Equal(a.WrapExport, b.WrapExport) && bytes.Equal(a.Bind, b.Bind)
}

func TestOnlyTheNewMasterOpensTheFormer(t *testing.T) {
	former, next := got(hsm.DeriveMaster(newSecret(t), "c1", 1)), got(hsm.DeriveMaster(newSecret(t), "c1", 2))
	sealed := got(ceremony.SealFormer(next, former))
	if !sameMaster(got(ceremony.OpenFormer(next, sealed)), former) {
		t.Error("another master came back")
	}
	if _, err := ceremony.OpenFormer(former, sealed); !errors.Is(err, ceremony.ErrOpen) {
		t.Errorf("with the former master: %v", err)
	}
}

// Shares of two dealings of one secret lie on two polynomials: together they lead elsewhere.
func TestOldSharesDoNotMixWithNew(t *testing.T) {
	secret := newSecret(t)
	old, before := deal(t, secret, 3, 5)
	fresh, now := deal(t, secret, 3, 5)
	if !bytes.Equal(before[0], now[0]) || bytes.Equal(before[1], now[1]) || bytes.Equal(before[2], now[2]) {
		t.Fatal("the dealings must have the secret in common, and no other coefficient")
	}
	for _, mixed := range [][]ceremony.Share{{old[0], old[1], fresh[2]}, {old[0], fresh[1], fresh[2]}, {old[0], old[1]}} {
		for _, commitments := range [][][]byte{before, now} {
			if _, err := ceremony.Combine(mixed, commitments, 3); err == nil {
				t.Error("mixed shares gave a secret")
			}
		}
	}
}

func TestProofOfAShare(t *testing.T) {
	secret := newSecret(t)
	for threshold := 1; threshold <= 3; threshold++ {
		shares, commitments := deal(t, secret, threshold, 3)
		proof := got(shares[2].Prove([]byte("now"), commitments, threshold))
		if err := ceremony.VerifyProof(proof, []byte("now"), 3, commitments, threshold); err != nil {
			t.Fatal(err)
		}
		if threshold == 1 { // all shares are the same then
			continue
		}
		_, later := deal(t, secret, threshold, 3)
		for name, err := range map[string]error{
			"another message": ceremony.VerifyProof(proof, []byte("later"), 3, commitments, threshold),
			"another's share": ceremony.VerifyProof(proof, []byte("now"), 2, commitments, threshold),
			"an old share":    ceremony.VerifyProof(proof, []byte("now"), 3, later, threshold),
		} {
			if !errors.Is(err, ceremony.ErrShare) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if again := got(shares[2].Prove([]byte("now"), commitments, threshold)); bytes.Equal(again[:ceremony.CommitmentSize],
			proof[:ceremony.CommitmentSize]) {
			t.Error("two proofs have the same random")
		}
	}
}

func FuzzProofIsNotForged(f *testing.F) {
	shares, commitments, err := ceremony.Deal(bytes.Repeat([]byte{1}, ceremony.SecretSize), 2, 3)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(got(shares[0].Prove([]byte("before"), commitments, 2)))
	f.Add(make([]byte, ceremony.CommitmentSize+ceremony.SecretSize))
	f.Fuzz(func(t *testing.T, proof []byte) {
		if ceremony.VerifyProof(proof, []byte("now"), 1, commitments, 2) == nil {
			t.Fatal("it verifies")
		}
	})
}

func TestRestartFileNeedsKeyAndHSM(t *testing.T) {
	own, other := got(ecdh.P256().GenerateKey(rand.Reader)), got(ecdh.P256().GenerateKey(rand.Reader))
	master, key, next := got(hsm.DeriveMaster(newSecret(t), "c1", 3)), ceremony.NewRestartKey(), ceremony.NewRestartKey()
	n := fsm.Node{ID: "n1", ExchangeKey: own.PublicKey().Bytes()}
	written := got(got(ceremony.NewRestartFile(master, n, key, 7, false)).Rekey(key, next, 9)).Encode()
	file := got(ceremony.DecodeRestartFile(written))
	travelled := got(ceremony.OpenRestartKey(own, "c1", "n1", got(next.SealTo("c1", n, false))))
	if file.Made != 9 || !sameMaster(got(file.Open(travelled, own, "c1", "n1")), master) {
		t.Fatal("another master came back")
	}
	if _, err := file.Open(key, own, "c1", "n1"); !errors.Is(err, ceremony.ErrOpen) {
		t.Errorf("with the key before: %v", err)
	}
	if _, err := file.Open(next, other, "c1", "n1"); !errors.Is(err, ceremony.ErrOpen) {
		t.Errorf("with another HSM: %v", err)
	}
	if _, err := ceremony.OpenRestartKey(other, "c1", "n1", got(next.SealTo("c1", n, false))); !errors.Is(err, ceremony.ErrOpen) {
		t.Errorf("the key on another node: %v", err)
	}
	for i := range written {
		changed := bytes.Clone(written)
		changed[i] ^= 1
		if f, err := ceremony.DecodeRestartFile(changed); err == nil {
			if _, err := f.Open(next, own, "c1", "n1"); err == nil {
				t.Fatalf("byte %d was changed, and it opens", i)
			}
		}
	}
	if shown := fmt.Sprintf("%v %x", key, key); shown != "[redacted] [redacted]" {
		t.Errorf("the key prints as %s", shown)
	}
}

func FuzzRestartFileHasOneForm(f *testing.F) {
	n := fsm.Node{ID: "n1", ExchangeKey: got(ecdh.P256().GenerateKey(rand.Reader)).PublicKey().Bytes()}
	f.Add(got(ceremony.NewRestartFile(got(hsm.DeriveMaster(make([]byte, 48), "c1", 1)), n, ceremony.NewRestartKey(), 1, false)).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if file, err := ceremony.DecodeRestartFile(b); err == nil && !bytes.Equal(file.Encode(), b) {
			t.Fatal("it is written otherwise")
		}
	})
}
