package offline

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"filippo.io/age"
	"filippo.io/hpke"
)

func u32(n uint32) string      { return string(binary.BigEndian.AppendUint32(nil, n)) }
func u64(n uint64) string      { return string(binary.BigEndian.AppendUint64(nil, n)) }
func field(text string) string { return u32(uint32(len(text))) + text }

// master is what follows from the secret. It is also the age identity that opens the backup.
type master struct {
	domain    string // "backup" or "backup-pq"
	backupKey hpke.PrivateKey
	keys      masterKeys
}

// masterKeys are three keys of 32 bytes. They wrap ordinary versions, wrap exportable versions, and bind a version to its record.
type masterKeys [96]byte

func (k *masterKeys) wrapping(exportable bool) []byte {
	if exportable {
		return k[32:64]
	}
	return k[:32]
}

func (k *masterKeys) binding() []byte { return k[64:] }

// recoverMaster tries the shares of each dealing. A change of custodians deals the same secret again, so any dealing will do, but
// the shares of two dealings do not combine.
func recoverMaster(m Manifest, shares []Share) (*master, error) {
	dealings := map[string][]Share{}
	for _, s := range shares {
		// A custodian's paper and identity file have the same x, and interpolation would divide by zero.
		if !slices.ContainsFunc(dealings[s.dealing], func(other Share) bool { return bytes.Equal(other.point[:2], s.point[:2]) }) {
			dealings[s.dealing] = append(dealings[s.dealing], s)
		}
	}
	most := 0
	for _, dealt := range dealings {
		found, err := deriveMaster(m, interpolate(dealt))
		if err != nil || bytes.Equal(found.backupKey.PublicKey().Bytes(), m.Master.BackupKey) {
			return found, err
		}
		most = max(most, len(dealt))
	}
	switch {
	case most >= m.Master.Threshold:
		return nil, errors.New("the shares do not lead to its master key: try other custodians' shares, or another copy of the backup")
	case len(dealings) > 1:
		return nil, fmt.Errorf("it needs %d shares that one ceremony dealt, and these come from %d ceremonies",
			m.Master.Threshold, len(dealings))
	}
	return nil, fmt.Errorf("it needs the shares of %d different custodians, and you gave %d", m.Master.Threshold, most)
}

// interpolate returns the value at zero of the polynomial through the shares, which must differ in x.
func interpolate(shares []Share) []byte {
	order, secret := elliptic.P384().Params().N, new(big.Int)
	for i, share := range shares {
		xi, term := new(big.Int).SetBytes(share.point[:2]), new(big.Int).SetBytes(share.point[2:])
		for j, other := range shares {
			if xj := new(big.Int).SetBytes(other.point[:2]); j != i {
				term.Mul(term, xj).Mul(term, new(big.Int).ModInverse(new(big.Int).Sub(xj, xi), order))
			}
		}
		secret.Add(secret, term)
	}
	return secret.Mod(secret, order).FillBytes(make([]byte, 48))
}

// classicalKeySize is that of an uncompressed point on P-384.
const classicalKeySize = 97

func deriveMaster(m Manifest, secret []byte) (*master, error) {
	found, kem := &master{domain: "backup-pq"}, hpke.MLKEM1024P384()
	if len(m.Master.BackupKey) == classicalKeySize {
		found.domain, kem = "backup", hpke.DHKEM(ecdh.P384())
	}
	seed, err := backupSeed(m, found.domain, secret)
	if err != nil {
		return nil, err
	}
	if found.backupKey, err = kem.DeriveKeyPair(seed); err != nil {
		return nil, err
	}
	for i, label := range []string{"wrap", "wrap-export", "bind"} {
		key, err := hkdf.Key(sha256.New, secret, nil, "conclave/v1/"+label+"\x00"+field(m.Cluster)+u32(m.Master.Generation), 32)
		if err != nil {
			return nil, err
		}
		copy(found.keys[32*i:], key)
	}
	return found, nil
}

func backupSeed(m Manifest, domain string, secret []byte) ([]byte, error) {
	return hkdf.Key(sha512.New384, secret, nil, ceremonyInfo(m, domain), 48)
}

func ceremonyInfo(m Manifest, domain string) string {
	return field("conclave/v1/ceremony/"+domain) + field(m.Cluster) + u64(uint64(m.Master.Generation))
}

// Unwrap implements age.Identity.
func (m *master) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 1 || stanzas[0].Type != "conclave-"+m.domain {
		return nil, age.ErrIncorrectIdentity
	}
	return hpke.Open(m.backupKey, hpke.HKDFSHA384(), hpke.AES256GCM(), []byte(field("conclave/v1/ceremony/"+m.domain)), stanzas[0].Body)
}

// keysOf returns the master keys of a generation. During a rotation, the state has the former keys under the current ones.
func (s *State) keysOf(generation uint32) (*masterKeys, error) {
	if generation == s.base.Master.Generation {
		return &s.master.keys, nil
	}
	key, err := hkdf.Key(sha256.New, s.master.keys[:], nil, ceremonyInfo(s.base, "former"), 32)
	if err != nil {
		return nil, err
	}
	former, err := decryptGCM(key, s.former, 12, "")
	if err != nil || len(former) != len(masterKeys{}) {
		return nil, fmt.Errorf("it is wrapped under master key generation %d, whose keys are missing or damaged", generation)
	}
	return (*masterKeys)(former), nil
}

// decryptGCM opens a nonce, a ciphertext and its tag.
func decryptGCM(key, sealed []byte, nonceSize int, associated string) ([]byte, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCMWithNonceSize(block, nonceSize)
	if err != nil {
		return nil, err
	}
	if len(sealed) < nonceSize {
		return nil, errors.New("the ciphertext is too short")
	}
	return gcm.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(associated))
}

var errUnwrap = errors.New("its wrapped material fails the integrity check")

// unwrap is AES key wrap with padding (RFC 5649), for keys of more than eight bytes.
func unwrap(key, wrapped []byte) ([]byte, error) {
	block, err := aes.NewCipher(key)
	if err != nil || len(wrapped) < 24 || len(wrapped)%8 != 0 {
		return nil, errUnwrap
	}
	b, plain := bytes.Clone(wrapped[:16]), bytes.Clone(wrapped[8:])
	n := len(plain) / 8
	for t := 6 * n; t > 0; t-- {
		r := plain[(t-1)%n*8:][:8]
		binary.BigEndian.PutUint64(b, binary.BigEndian.Uint64(b)^uint64(t))
		copy(b[8:], r)
		block.Decrypt(b, b)
		copy(r, b[8:])
	}
	size := int64(binary.BigEndian.Uint32(b[4:]))
	padding := int64(len(plain)) - size
	if binary.BigEndian.Uint32(b) != 0xa65959a6 || padding < 0 || padding > 7 || !bytes.Equal(plain[size:], make([]byte, padding)) {
		return nil, errUnwrap
	}
	return plain[:size], nil
}
