package byhandtest

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
)

// Known is what the running cluster gave out for a key version: a ciphertext of an AES key, or else the public key.
type Known struct {
	Key        string            `json:"key"`
	Version    int               `json:"version"`
	Plaintext  string            `json:"plaintext,omitempty"`
	Context    map[string]string `json:"context,omitempty"`
	Ciphertext []byte            `json:"ciphertext,omitempty"`
	PublicKey  []byte            `json:"public_key,omitempty"`
}

// Follow recovers the keys of known.json in a directory that is laid out as testdata/README.md says, and checks them.
// It returns the intermediate values, one on each line.
func Follow(t testing.TB, dir string) string {
	t.Helper()
	files := os.DirFS(dir)
	read := func(name string) []byte { return checked(fs.ReadFile(files, name)) }
	var m manifest
	backup := read("backup")
	must(json.Unmarshal(member(backup, "manifest.json"), &m))
	values := fmt.Sprintf("cluster: %s\ngeneration: %d\n", m.Cluster, m.Master.Generation)
	note := func(name string, value []byte) { values += fmt.Sprintf("%s: %x\n", name, value) }

	var shares [][]byte
	for _, name := range checked(fs.Glob(files, "*.paper")) {
		share := shareOfPaper(read(name))
		if !bytes.Equal(share, m.shareOfIdentity(read(strings.TrimSuffix(name, "paper")+"identity"))) {
			t.Errorf("%s and its identity file have different shares", name)
		}
		note("share", share)
		shares = append(shares, share)
	}
	secret := interpolate(shares[:m.Master.Threshold])
	opener := m.backupKey(secret)
	publicHash := sha256.Sum256(opener.key.PublicKey().Bytes())
	note("secret", secret)
	note("seed", opener.seed)
	note("SHA-256 of backup_key", publicHash[:])

	snapshot := decryptAge(member(backup, "state.age"), opener)
	state := records(bytes.TrimPrefix(snapshot, []byte("conclave state snapshot 1\n")), nil)
	for _, name := range checked(fs.Glob(files, "backup.increment")) {
		state = records(decryptAge(member(read(name), "changes.age"), opener), state)
	}

	var known []Known
	must(json.Unmarshal(read("known.json"), &known))
	for _, k := range known {
		algorithm, v := find(state, k.Key, k.Version)
		keys := m.masterKeys(secret)
		if v.Generation < m.Master.Generation {
			keys = m.formerKeys(keys, state)
			note(k.Key+", former keys", keys)
		}
		if v.Exportable {
			keys = keys[32:]
		}
		material := unwrap(keys[:32], v.Wrapped)
		note(k.Key+", wrapping key", keys[:32])
		note(k.Key+", wrapped", v.Wrapped)
		note(k.Key+", unwrapped", material)
		if !k.matches(algorithm, material) || !bytes.Equal(v.PublicKey, k.PublicKey) {
			t.Errorf("%s is not the key that the cluster used", k.Key)
		}
	}
	return values
}

func (k Known) matches(algorithm string, material []byte) bool {
	if strings.HasPrefix(algorithm, "aes-") {
		return string(decrypt(material, k.Ciphertext, k.Context)) == k.Plaintext
	}
	private := checked(x509.ParsePKCS8PrivateKey(material)).(crypto.Signer)
	return bytes.Equal(checked(x509.MarshalPKIXPublicKey(private.Public())), k.PublicKey)
}
