package ceremony

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"
)

// FuzzAPaperIsWrittenAsItWasRead varies the bytes of a paper and computes their checksum, which no mutation of the words would pass.
func FuzzAPaperIsWrittenAsItWasRead(f *testing.F) {
	const unusedBits, lastKeyByte, generationAt = 8*ageBytes - 5*ageLength, ed25519.SeedSize + ageBytes, paperBytes - 8
	paperOf := func(content []byte) Paper {
		words := wordsOf(slices.Concat(content, paperSum(content)), PaperLines*lineWords)
		return Paper{Name: "alice", words: &words}
	}
	key := new(big.Int)
	for _, letter := range strings.Repeat("GFPYYSJZ", 6) + "GFPQ4EGAEX" { // 32 times the byte 0x42, with its Bech32 checksum
		key.Lsh(key, 5).Add(key, big.NewInt(int64(strings.IndexRune(ageLetters, letter))))
	}
	keys := append(make([]byte, ed25519.SeedSize), key.Lsh(key, unusedBits).FillBytes(make([]byte, ageBytes))...)
	share, ids := newShare(2, bytes.Repeat([]byte{7}, SecretSize)).Encode(), bytes.Repeat([]byte{9}, 32+16+16)
	for version, layout := range []byte{paperLayout, hybridLayout} {
		seed := slices.Concat([]byte{layout}, keys, share, ids, []byte{0, 1, 0, byte(version)})
		if _, err := paperOf(seed).Identity(); err != nil {
			f.Fatalf("the seed of layout %d: %v", layout, err)
		}
		f.Add(seed)
		f.Add(seed[:generationAt]) // generation 0
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		content := make([]byte, paperBytes-4)
		copy(content, input)
		id, err := paperOf(content).Identity()
		if err != nil {
			if !errors.Is(err, ErrPaper) {
				t.Fatalf("an error of another kind: %v", err)
			}
			return
		}
		again, err := id.Paper(id.Pins()[0].ClusterID)
		if err != nil {
			t.Fatal(err)
		}
		content[lastKeyByte] &^= 1<<unusedBits - 1 // the reader ignores these bits, and the writer leaves them zero
		if !slices.Equal(*again.words, *paperOf(content).words) {
			t.Errorf("the paper %x is written again as %x", content, bytesOf(*again.words))
		}
	})
}
