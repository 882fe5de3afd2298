package backup_test

import (
	"archive/zip"
	"bytes"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha512"
	"encoding/binary"
	"encoding/json"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/hpke"
	"github.com/btcsuite/btcd/btcutil/bech32"
)

func checked[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func field(text string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}

// plugin is the age identity of step 5.
type plugin struct{ key hpke.PrivateKey }

func (p plugin) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 1 || stanzas[0].Type != "conclave-backup-pq" {
		return nil, age.ErrIncorrectIdentity
	}
	return hpke.Open(p.key, hpke.HKDFSHA384(), hpke.AES256GCM(), field("conclave/v1/ceremony/backup-pq"), stanzas[0].Body)
}

// TestABackupOpensWithoutConclave follows the manual's steps with no code of ours, and with another implementation of HPKE.
func TestABackupOpensWithoutConclave(t *testing.T) {
	c, file, manifest := saved(t)
	order := elliptic.P384().Params().N
	var xs, ys []*big.Int
	for _, who := range c.Custodians[1:] {
		path := filepath.Join(t.TempDir(), "identity")
		if err := who.Create(path, nil); err != nil {
			t.Fatal(err)
		}
		var identity struct {
			Seed   []byte `json:"ed25519_seed"`
			Shares []struct {
				Sealed []byte `json:"sealed"`
			} `json:"shares"`
		}
		if err := json.Unmarshal(checked(os.ReadFile(path)), &identity); err != nil {
			t.Fatal(err)
		}
		seed := checked(hkdf.Key(sha512.New384, identity.Seed, nil, "conclave/v1/ceremony/custodian-hybrid", 32))
		key := checked(age.ParseHybridIdentity(strings.ToUpper(checked(bech32.EncodeFromBase256("age-secret-key-pq-", seed)))))
		text := checked(io.ReadAll(checked(age.Decrypt(bytes.NewReader(identity.Shares[0].Sealed), key))))
		share := text[len(text)-50:]
		xs, ys = append(xs, new(big.Int).SetBytes(share[:2])), append(ys, new(big.Int).SetBytes(share[2:]))
	}
	secret := new(big.Int).Sub(new(big.Int).Mul(ys[0], xs[1]), new(big.Int).Mul(ys[1], xs[0])) // the line through both points, at zero
	secret.Mul(secret, new(big.Int).ModInverse(new(big.Int).Sub(xs[1], xs[0]), order)).Mod(secret, order)
	info := binary.BigEndian.AppendUint64(slices.Concat(field("conclave/v1/ceremony/backup-pq"), field(manifest.Cluster)), 1)
	seed := checked(hkdf.Key(sha512.New384, secret.FillBytes(make([]byte, 48)), nil, string(info), 48))
	key := plugin{checked(hpke.MLKEM1024P384().DeriveKeyPair(seed))}
	state := checked(checked(zip.NewReader(bytes.NewReader(file), int64(len(file)))).Open("state.age"))
	if text := checked(io.ReadAll(checked(age.Decrypt(state, key)))); !bytes.Contains(text, []byte("payments/eu")) {
		t.Error("the state lacks the key")
	}
}
