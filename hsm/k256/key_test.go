package k256_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/big"
	"testing"
	"time"

	decred "github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"

	"github.com/conclave-vault/conclave/hsm/k256"
)

// nearOrder returns n + offset.
func nearOrder(offset int64) []byte {
	return new(big.Int).Add(decred.Params().N, big.NewInt(offset)).FillBytes(make([]byte, k256.Size))
}

func small(x int64) []byte { return big.NewInt(x).FillBytes(make([]byte, k256.Size)) }

func checkAgainstDecred(t *testing.T, scalar, digest []byte) {
	t.Helper()
	key, err := k256.NewPrivateKey(scalar)
	if err != nil {
		t.Fatalf("key %x: %v", scalar, err)
	}
	other := decred.PrivKeyFromBytes(scalar)
	if got, want := key.PublicKey(), other.PubKey().SerializeUncompressed(); !bytes.Equal(got, want) {
		t.Errorf("key %x has the public key %x, want %x", scalar, got, want)
	}
	signature := key.Sign([k256.Size]byte(digest))
	if got, want := signature.DER(), ecdsa.Sign(other, digest).Serialize(); !bytes.Equal(got, want) {
		t.Errorf("key %x signs %x as %x, want %x", scalar, digest, got, want)
	}
	compact := ecdsa.SignCompact(other, digest, false) // 27 + v ‖ r ‖ s
	if got, want := signature.Recoverable(), append(compact[1:], compact[0]-27); !bytes.Equal(got, want) {
		t.Errorf("key %x signs %x recoverably as %x, want %x", scalar, digest, got, want)
	}
}

func TestSameBytesAsDecred(t *testing.T) {
	ones := bytes.Repeat([]byte{0xff}, k256.Size)
	for _, scalar := range [][]byte{small(1), small(2), small(15), small(16), nearOrder(-2), nearOrder(-1)} {
		for _, digest := range [][]byte{small(0), small(1), nearOrder(-1), nearOrder(0), nearOrder(1), ones} {
			checkAgainstDecred(t, scalar, digest)
		}
	}
	for i := range 1000 { // enough for values of r and s that begin with a zero byte
		scalar, digest := sha256.Sum256(fmt.Append(nil, "key ", i)), sha256.Sum256(fmt.Append(nil, "message ", i))
		checkAgainstDecred(t, scalar[:], digest[:])
	}
}

func TestScalarsOutOfRange(t *testing.T) {
	for _, scalar := range [][]byte{nil, small(0), small(1)[1:], append(small(1), 0), nearOrder(0), nearOrder(1)} {
		if _, err := k256.NewPrivateKey(scalar); !errors.Is(err, k256.ErrScalar) {
			t.Errorf("%x: %v", scalar, err)
		}
	}
}

// BenchmarkSign alternates between this package and decred's variable-time code, so that other load on the machine slows both alike.
func BenchmarkSign(b *testing.B) {
	digest := sha256.Sum256([]byte("key"))
	key, err := k256.NewPrivateKey(digest[:])
	if err != nil {
		b.Fatal(err)
	}
	other := decred.PrivKeyFromBytes(digest[:])
	ecdsa.Sign(other, digest[:]) // decred unpacks its tables on first use
	var ours, theirs time.Duration
	for b.Loop() {
		digest = sha256.Sum256(digest[:])
		start := time.Now()
		key.Sign(digest).DER()
		middle := time.Now()
		ecdsa.Sign(other, digest[:]).Serialize()
		ours, theirs = ours+middle.Sub(start), theirs+time.Since(middle)
	}
	b.ReportMetric(float64(ours)/float64(b.N), "constant-ns/op")
	b.ReportMetric(float64(theirs)/float64(b.N), "decred-ns/op")
	b.ReportMetric(float64(ours)/float64(theirs), "ratio")
}
