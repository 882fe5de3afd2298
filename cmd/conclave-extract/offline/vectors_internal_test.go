package offline

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func checked[T any](v T, err error) T { // any: it passes every result through
	if err != nil {
		panic(err)
	}
	return v
}

func vectorFile(path string) []byte { return checked(os.ReadFile("testdata/" + path)) }

func noPassphrase(func(string) bool) {}

// intactArchive fails the test if any damage is reported.
func intactArchive(t testing.TB, path string) *Archive {
	file := vectorFile(path)
	return checked(ReadArchive(bytes.NewReader(file), int64(len(file)), func(problem string) { t.Errorf("%s: %s", path, problem) }))
}

func sharesOf(backup *Archive, paths ...string) (all []Share) {
	for _, path := range paths {
		all = append(all, checked(backup.SharesIn(vectorFile(path), noPassphrase))...)
	}
	return all
}

func openVector(t testing.TB, name string) (*Archive, []Share, *State) {
	backup := intactArchive(t, name+"/backup")
	shares := sharesOf(backup, name+"/bob.paper", name+"/carol.paper")
	return backup, shares, checked(backup.Open(shares))
}

func keyNamed(s *State, name string) *Key {
	keys := s.Keys()
	return keys[slices.IndexFunc(keys, func(k *Key) bool { return k.Name == name })]
}

// intermediateValues returns the text of a vector's values.txt.
func intermediateValues(t *testing.T, name string) string {
	backup, shares, state := openVector(t, name)
	if !slices.Equal(shares, sharesOf(backup, name+"/bob.identity", name+"/carol.identity")) {
		t.Errorf("%s: the papers and the identity files have different shares", name)
	}
	if name != "rotating" {
		if err := state.AddIncrement(intactArchive(t, name+"/backup.increment")); err != nil {
			t.Fatal(err)
		}
	}
	m := backup.manifest
	values := fmt.Sprintf("cluster: %s\ngeneration: %d\n", m.Cluster, m.Master.Generation)
	note := func(name string, value []byte) { values += fmt.Sprintf("%s: %x\n", name, value) }
	for _, share := range shares {
		note("share", share.point[:])
	}
	publicHash := sha256.Sum256(state.master.backupKey.PublicKey().Bytes())
	note("secret", interpolate(shares))
	note("seed", checked(backupSeed(m, state.master.domain, interpolate(shares))))
	note("SHA-256 of backup_key", publicHash[:])

	var known []struct{ Key string }
	if err := json.Unmarshal(vectorFile(name+"/known.json"), &known); err != nil {
		t.Fatal(err)
	}
	for _, k := range known {
		key := keyNamed(state, k.Key)
		v := key.Versions[0]
		keys := checked(state.keysOf(v.Generation))
		if v.Generation < m.Master.Generation {
			note(k.Key+", former keys", keys[:])
		}
		note(k.Key+", wrapping key", keys.wrapping(v.Exportable))
		note(k.Key+", wrapped", v.Wrapped)
		note(k.Key+", unwrapped", checked(state.Material(key, v)))
	}
	return values
}

func TestTheVectorsOpenWithoutConclave(t *testing.T) {
	for _, name := range []string{"classical", "rotating", "post-quantum"} {
		if got := intermediateValues(t, name); got != string(vectorFile(name+"/values.txt")) {
			t.Errorf("%s leads to other values:\n%s", name, got)
		}
	}
}

func TestTheManualQuotesTheVector(t *testing.T) {
	_, section, _ := strings.Cut(string(checked(os.ReadFile("../../../docs/reference/stored-formats.md"))), "### Vectors for backups")
	_, block, _ := strings.Cut(section, "```text\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatal("the manual has no vector")
	}
	values := slices.Collect(strings.Lines(intermediateValues(t, "post-quantum")))
	for line := range strings.Lines(strings.NewReplacer(":\n  ", ": ", "\n  ", "").Replace(block)) {
		if !slices.Contains(values, line) {
			t.Errorf("the steps do not lead to %s", line)
		}
	}
}

// The vector is the first of RFC 5649 §6.
func TestUnwrap(t *testing.T) {
	key := checked(hex.DecodeString("5840df6e29b02af1ab493b705bf16ea1ae8338f4dcc176a8"))
	wrapped := checked(hex.DecodeString("138bdeaa9b8fa7fc61f97742e72248ee5ae6ae5360d1ae6a5f54f373fa543b6a"))
	if got, err := unwrap(key, wrapped); err != nil || hex.EncodeToString(got) != "c37b7e6492584340bed12207808941155068f738" {
		t.Errorf("got %x, %v", got, err)
	}
	for i := range wrapped {
		changed := bytes.Clone(wrapped)
		changed[i] ^= 1
		for _, bad := range [][]byte{changed, wrapped[:i]} {
			if _, err := unwrap(key, bad); err == nil {
				t.Errorf("%x is accepted", bad)
			}
		}
	}
}
