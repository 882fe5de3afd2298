package byhandtest

import (
	"archive/zip"
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"encoding/json"
	"io"
	"io/fs"
	"maps"
	"math/big"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/hpke"
	"github.com/btcsuite/btcd/btcutil/bech32"
	"github.com/cosmos/go-bip39"
	"github.com/fxamacker/cbor/v2"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func checked[T any](v T, err error) T {
	must(err)
	return v
}

func u32(n int) string         { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
func u64(n int) string         { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }
func field(text string) string { return u32(len(text)) + text }

func member(archive []byte, name string) []byte {
	return checked(fs.ReadFile(checked(zip.NewReader(bytes.NewReader(archive), int64(len(archive)))), name))
}

func decryptAge(file []byte, key age.Identity) []byte {
	return checked(io.ReadAll(checked(age.Decrypt(bytes.NewReader(file), key))))
}

func decryptGCM(key, sealed []byte, nonceSize int, associated string) []byte {
	gcm := checked(cipher.NewGCMWithNonceSize(checked(aes.NewCipher(key)), nonceSize))
	return checked(gcm.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(associated)))
}

// manifest is step 1.
type manifest struct {
	Cluster string
	Master  struct {
		Generation, Threshold int
		BackupKey             []byte `json:"backup_key"`
	}
	Rosters []struct{ Dealing string }
}

func (m manifest) classical() bool { return len(m.Master.BackupKey) == 97 }

// shareOfPaper and shareOfIdentity are step 2.
func shareOfPaper(paper []byte) []byte {
	bits := new(big.Int)
	for line := range strings.Lines(string(paper)) {
		for _, word := range strings.Fields(line)[1:8] {
			bits.Lsh(bits, 11).Or(bits, big.NewInt(int64(slices.Index(bip39.EnglishWordList, word))))
		}
	}
	b := bits.Rsh(bits, 4).FillBytes(make([]byte, 192))
	if sum := sha256.Sum256([]byte(field("conclave/v1/ceremony/paper") + field(string(b[:188])))); !bytes.Equal(sum[:4], b[188:]) {
		panic("the paper's checksum is wrong")
	}
	return b[70:120]
}

func (m manifest) shareOfIdentity(file []byte) []byte {
	var identity struct {
		Age    string `json:"age_secret_key"`
		Seed   []byte `json:"ed25519_seed"`
		Shares []struct {
			Cluster  string `json:"cluster_id"`
			Version  int    `json:"roster_version"`
			Ceremony string
			Sealed   []byte
		}
	}
	must(json.Unmarshal(file, &identity))
	var key age.Identity = checked(age.ParseX25519Identity(identity.Age))
	if !m.classical() {
		seed := checked(hkdf.Key(sha512.New384, identity.Seed, nil, "conclave/v1/ceremony/custodian-hybrid", 32))
		key = checked(age.ParseHybridIdentity(strings.ToUpper(checked(bech32.EncodeFromBase256("age-secret-key-pq-", seed)))))
	}
	dealing := m.Rosters[len(m.Rosters)-1].Dealing
	for _, s := range slices.Backward(identity.Shares) {
		if s.Cluster == m.Cluster && (s.Ceremony == dealing || (dealing == "" && s.Version == 0)) {
			text := decryptAge(s.Sealed, key)
			return text[len(text)-50:]
		}
	}
	panic("the identity has no share for this backup")
}

// interpolate is step 3.
func interpolate(shares [][]byte) []byte {
	order, secret := elliptic.P384().Params().N, new(big.Int)
	for i, share := range shares {
		xi, term := new(big.Int).SetBytes(share[:2]), new(big.Int).SetBytes(share[2:])
		for j, other := range shares {
			if xj := new(big.Int).SetBytes(other[:2]); j != i {
				term.Mul(term, xj).Mul(term, new(big.Int).ModInverse(new(big.Int).Sub(xj, xi), order))
			}
		}
		secret.Add(secret, term)
	}
	return secret.Mod(secret, order).FillBytes(make([]byte, 48))
}

// backupKey is the result of step 4, and the age identity of step 5.
type backupKey struct {
	name string
	seed []byte
	key  hpke.PrivateKey
}

func (m manifest) backupKey(secret []byte) backupKey {
	name, kem := "backup-pq", hpke.MLKEM1024P384()
	if m.classical() {
		name, kem = "backup", hpke.DHKEM(ecdh.P384())
	}
	info := field("conclave/v1/ceremony/"+name) + field(m.Cluster) + u64(m.Master.Generation)
	seed := checked(hkdf.Key(sha512.New384, secret, nil, info, 48))
	key := checked(kem.DeriveKeyPair(seed))
	if !bytes.Equal(key.PublicKey().Bytes(), m.Master.BackupKey) {
		panic("the shares do not lead to the manifest's backup key")
	}
	return backupKey{name, seed, key}
}

func (b backupKey) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 1 || stanzas[0].Type != "conclave-"+b.name {
		return nil, age.ErrIncorrectIdentity
	}
	return hpke.Open(b.key, hpke.HKDFSHA384(), hpke.AES256GCM(), []byte(field("conclave/v1/ceremony/"+b.name)), stanzas[0].Body)
}

// records is step 6. For an increment, base has the records of its backup.
func records(text []byte, base [][]byte) (all [][]byte) {
	for size := binary.BigEndian.Uint32(text); size > 0; size = binary.BigEndian.Uint32(text) {
		body := text[8 : 8+size]
		if text = text[8+size:]; body[0] != 255 {
			all = append(all, body)
			continue
		}
		var run map[int]int
		must(cbor.Unmarshal(body[1:], &run))
		all = append(all, base[run[1]:run[1]+run[2]]...)
	}
	return all
}

type version struct {
	Number     int    `cbor:"1,keyasint"`
	Generation int    `cbor:"12,keyasint"`
	Exportable bool   `cbor:"13,keyasint"`
	PublicKey  []byte `cbor:"16,keyasint"`
	Wrapped    []byte `cbor:"17,keyasint"`
}

// find is step 7.
func find(state [][]byte, name string, number int) (algorithm string, _ version) {
	for _, record := range state {
		if record[0] != 7 {
			continue
		}
		var key struct {
			Name      string    `cbor:"2,keyasint"`
			Algorithm string    `cbor:"3,keyasint"`
			Versions  []version `cbor:"11,keyasint"`
		}
		must(cbor.Unmarshal(record[1:], &key))
		for _, v := range key.Versions {
			if key.Name == name && v.Number == number {
				return key.Algorithm, v
			}
		}
	}
	panic("the state lacks the key " + name)
}

// masterKeys is step 8.
func (m manifest) masterKeys(secret []byte) (keys []byte) {
	for _, label := range []string{"wrap", "wrap-export", "bind"} {
		info := "conclave/v1/" + label + "\x00" + field(m.Cluster) + u32(m.Master.Generation)
		keys = append(keys, checked(hkdf.Key(sha256.New, secret, nil, info, 32))...)
	}
	return keys
}

// formerKeys is step 9.
func (m manifest) formerKeys(keys []byte, state [][]byte) []byte {
	value := state[0][1:]
	for _, entry := range []int{8, 8, 2} {
		var entries map[int]cbor.RawMessage
		must(cbor.Unmarshal(value, &entries))
		value = entries[entry]
	}
	var sealed []byte
	must(cbor.Unmarshal(value, &sealed))
	info := field("conclave/v1/ceremony/former") + field(m.Cluster) + u64(m.Master.Generation)
	return decryptGCM(checked(hkdf.Key(sha256.New, keys, nil, info, 32)), sealed, 12, "")
}

// unwrap is step 10: RFC 5649, for keys of more than eight bytes.
func unwrap(key, wrapped []byte) []byte {
	block, plain := checked(aes.NewCipher(key)), bytes.Clone(wrapped[8:])
	b, n := bytes.Clone(wrapped[:16]), len(plain)/8
	for t := 6 * n; t > 0; t-- {
		r := plain[(t-1)%n*8:][:8]
		binary.BigEndian.PutUint64(b, binary.BigEndian.Uint64(b)^uint64(t))
		copy(b[8:], r)
		block.Decrypt(b, b)
		copy(r, b[8:])
	}
	if binary.BigEndian.Uint32(b) != 0xa65959a6 {
		panic("the wrapped key fails its integrity check")
	}
	return plain[:binary.BigEndian.Uint32(b[4:])]
}

// decrypt opens a ciphertext in Conclave's format.
func decrypt(key, ciphertext []byte, context map[string]string) []byte {
	associated := "conclave/v1/ciphertext" + string(ciphertext[:21]) + u32(len(context))
	for _, name := range slices.Sorted(maps.Keys(context)) {
		associated += field(name) + field(context[name])
	}
	return decryptGCM(key, ciphertext[21:], map[byte]int{1: 12, 2: 16}[ciphertext[0]], associated)
}
