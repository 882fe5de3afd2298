package offline

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/fxamacker/cbor/v2"
	"golang.org/x/crypto/chacha20poly1305"
)

// materialsOf returns the material of each version that opens, by its key's ID and its number.
func materialsOf(s *State) map[string]string {
	all := map[string]string{}
	for _, k := range s.Keys() {
		for _, v := range k.Versions {
			if material, err := s.Material(k, v); err == nil {
				all[fmt.Sprint(k.ID, "/", v.Number)] = string(material)
			}
		}
	}
	return all
}

func recordsOf(backup *Archive, s *State) []byte {
	text, _, err := backup.decrypt(s.master)
	return checked(text, err)[len(snapshotMagic) : len(text)-endMarkSize-32]
}

func emptied(s *State) *State {
	return &State{base: s.base, master: s.master, keys: map[string]*Key{}}
}

func TestADamagedByteCostsOneRecord(t *testing.T) {
	backup, _, intact := openVector(t, "classical")
	text, want, victim := recordsOf(backup, intact), materialsOf(intact), keyNamed(intact, "aes")
	start := bytes.Index(text, []byte("\x01\x78\x24"+victim.ID+"\x02")) - frameSize - 2
	size := frameSize + len(intactBody(text[start:]))
	for at := range size {
		changed, state, reports := bytes.Clone(text), emptied(intact), []string{}
		changed[start+at] ^= 0x10
		state.addRecords(changed, func(problem string) { reports = append(reports, problem) })
		if got := materialsOf(state); len(got) != len(want)-1 || state.keys[victim.ID] != nil || len(reports) != 1 {
			t.Fatalf("byte %d: %d of %d versions are left, after %q", at, len(got), len(want), reports)
		}
		// The key cannot be recognised without its kind, and the head of its ID.
		inMarker := at >= frameSize && at < frameSize+5
		if !inMarker && !strings.Contains(reports[0], `"aes"`) && !strings.Contains(reports[0], victim.ID) {
			t.Errorf("byte %d: the key is not named in %q", at, reports[0])
		}
	}
}

func TestMaterialMustBelongToItsRecord(t *testing.T) {
	_, _, state := openVector(t, "classical")
	key := keyNamed(state, "aes")
	renumbered, older := key.Versions[0], key.Versions[0]
	renumbered.Number++
	older.Generation--
	for want, v := range map[string]Version{
		"does not belong": renumbered, "to its record": keyNamed(state, "ed25519").Versions[0], "generation 0": older,
	} {
		if _, err := state.Material(key, v); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAnObjectOfADeviceWithLongNonces(t *testing.T) {
	key, nonce := make([]byte, 32), make([]byte, 16)
	gcm := checked(cipher.NewGCMWithNonceSize(checked(aes.NewCipher(key)), len(nonce)))
	o := Object{Sealed: gcm.Seal(nonce, nonce, []byte("secret"), []byte("conclave kmip object 1")), LongNonce: true}
	if got, err := o.decrypt(key); err != nil || string(got) != "secret" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAnObjectKeepsItsVersionWhenEarlierOnesAreDestroyed(t *testing.T) {
	s := &State{keys: map[string]*Key{"b": {ID: "b"}}} // "a" was replaced by "b", which is destroyed
	add := func(id, replaces string, attributes ...string) {
		o := &Object{Replaces: replaces}
		for pair := range slices.Chunk(attributes, 2) {
			o.Attributes = append(o.Attributes, Attribute{pair[0], []byte(pair[1])})
		}
		s.keys[id] = &Key{ID: id, Object: o}
	}
	add("a", "")
	add("c", "b", "x-conclave-version", "3 a b")
	add("d", "c", "x-conclave-version", "3 a b", "Name", "7") // as ReKey copies it
	add("e", "b")
	add("f", "f")
	for id, want := range map[string]string{"a": "[7] 1", "c": "[7] 3", "d": "[7] 4", "e": "[] 0", "f": "[] 0"} {
		if o := s.Objects()[id]; fmt.Sprint(o.Names, o.Version) != want {
			t.Errorf("%s: got %v, want %s", id, o, want)
		}
	}
}

func framed(body []byte) []byte {
	return []byte(u32(uint32(len(body))) + u32(crc32.Checksum(body, castagnoli)) + string(body))
}

// The input is tried as it is, and as the body of a record with a right checksum.
func FuzzRecordsNeverYieldAWrongKey(f *testing.F) {
	backup, _, intact := openVector(f, "classical")
	want := materialsOf(intact)
	f.Add(recordsOf(backup, intact)[:2000])
	for _, k := range append(intact.Keys(), &Key{ID: "a", Object: &Object{Replaces: "a"}}) {
		f.Add(append([]byte{keyKind}, checked(cbor.Marshal(k))...))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		state := emptied(intact)
		state.addRecords(append(framed(input), input...), func(string) {})
		state.Objects()
		for _, k := range state.Keys() {
			for _, v := range k.Versions {
				if got, err := state.Material(k, v); err == nil && !k.PublicOnly && string(got) != want[fmt.Sprint(k.ID, "/", v.Number)] {
					t.Errorf("key %q has other material", k.ID)
				}
			}
		}
	})
}

func FuzzAnIncrementNeverPanics(f *testing.F) {
	_, _, intact := openVector(f, "classical")
	f.Add(vectorFile("classical/backup.increment"))
	f.Fuzz(func(_ *testing.T, file []byte) {
		state := emptied(intact)
		if a, err := ReadArchive(bytes.NewReader(file), int64(len(file)), func(string) {}); err == nil && state.AddIncrement(a) == nil {
			a.Manifest().Evidence()
			materialsOf(state)
		}
	})
}

// encrypterFor returns a function that encrypts one chunk under the archive's own age header, which saves a key exchange for each text.
func encrypterFor(a *Archive, m *master) func(text []byte) []byte {
	header := checked(age.ExtractHeader(bytes.NewReader(a.encrypted)))
	start := a.encrypted[:len(header)+ageNonceSize]
	key := checked(hkdf.Key(sha256.New, checked(age.DecryptHeader(header, m)), start[len(header):], "payload", chacha20poly1305.KeySize))
	aead := checked(chacha20poly1305.New(key))
	onlyChunk := [chacha20poly1305.NonceSize]byte{11: 1}
	return func(text []byte) []byte { return aead.Seal(bytes.Clone(start), onlyChunk[:], text, nil) }
}

// FuzzOpenReportsEveryChangedKey varies the manifest, one share and the state. The state is encrypted again, and one of its records
// gets a right checksum, so that only the digest can reveal a change.
func FuzzOpenReportsEveryChangedKey(f *testing.F) {
	backup, shares, intact := openVector(f, "classical")
	var bodies [][]byte // one record of each kind, because small inputs are mutated better
	var records []byte
	for rest := recordsOf(backup, intact); len(rest) > 0; {
		body := intactBody(rest)
		if len(bodies) == 0 || body[0] != bodies[len(bodies)-1][0] {
			bodies, records = append(bodies, body), append(records, framed(body)...)
		}
		rest = rest[frameSize+len(body):]
	}
	backup.manifest.Digest = stateDigest(records)
	encrypt := encrypterFor(backup, intact.master)
	open := func(m Manifest, second Share, text []byte) (s *State, reported bool, err error) {
		a := &Archive{manifest: m, encrypted: encrypt(text), damaged: func(string) { reported = true }}
		s, err = a.Open([]Share{shares[0], second})
		return s, reported, err
	}
	text := slices.Concat([]byte(snapshotMagic), records, make([]byte, endMarkSize+sha256.Size))
	want, reported, err := open(backup.manifest, shares[1], text)
	if err != nil || reported || len(want.keys) == 0 {
		f.Fatalf("the seed does not open with its keys: %v; damage is reported: %t", err, reported)
	}
	for _, body := range bodies {
		before, after, _ := bytes.Cut(text, framed(body))
		f.Add(checked(json.Marshal(backup.manifest)), shares[1].dealing, shares[1].point[:], before, body, after)
	}
	f.Fuzz(func(t *testing.T, manifest []byte, dealing string, point, before, body, after []byte) {
		var m Manifest
		text := slices.Concat(before, framed(body), after)
		if json.Unmarshal(manifest, &m) != nil || len(text) > ageChunkSize {
			return
		}
		second := shares[1]
		second.dealing = dealing
		copy(second.point[:], point)
		got, reported, err := open(m, second, text)
		switch {
		case err != nil:
		case got.master.keys != intact.master.keys:
			t.Error("the backup opens with other master keys")
		case !reported && m.Digest == backup.manifest.Digest && !reflect.DeepEqual(got.keys, want.keys):
			t.Error("the keys differ, and no damage is reported")
		}
	})
}
