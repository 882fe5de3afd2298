package offline

import (
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20"
	"golang.org/x/crypto/chacha20poly1305"
)

// Archive is a backup, an increment or a file of restrictions.
type Archive struct {
	manifest  Manifest
	encrypted []byte // state.age or changes.age
	damaged   func(problem string)
}

// ReadArchive reads an archive into memory, without its log. Now and later, it calls damaged for each problem that it can read past.
func ReadArchive(file io.ReaderAt, size int64, damaged func(problem string)) (*Archive, error) {
	a := &Archive{damaged: damaged}
	members, err := a.readManifest(file, size)
	if err != nil {
		return nil, err
	}
	if a.manifest.Level > FeatureLevel {
		damaged(fmt.Sprintf("it has feature level %d, so it may have keys that this program misses or misreads; "+
			"use the program of the release that wrote it", a.manifest.Level))
	}
	if a.encrypted, err = a.readMember(cmp.Or(members["state.age"], members["changes.age"])); err != nil {
		return nil, fmt.Errorf("reading its encrypted state: %w", err)
	}
	return a, nil
}

// ReadManifest reads only an archive's manifest.
func ReadManifest(file io.ReaderAt, size int64) (Manifest, error) {
	var damage error
	a := &Archive{damaged: func(problem string) { damage = errors.New(problem) }}
	_, err := a.readManifest(file, size)
	return a.manifest, cmp.Or(err, damage)
}

// readManifest returns the archive's members by name.
func (a *Archive) readManifest(file io.ReaderAt, size int64) (map[string]*zip.File, error) {
	archive, err := zip.NewReader(file, size)
	if err != nil {
		return nil, fmt.Errorf("it is not a backup, or its end is missing: %w", err)
	}
	members := map[string]*zip.File{}
	for _, member := range archive.File {
		if member.Method != zip.Store { // a compressed member could fill the memory from a small file
			return nil, fmt.Errorf("its member %.40q is compressed, so Conclave did not write it; use the original file", member.Name)
		}
		members[member.Name] = member
	}
	manifest, err := a.readMember(members["manifest.json"])
	if err == nil {
		err = json.Unmarshal(manifest, &a.manifest)
	}
	switch {
	case a.manifest.Layout > 1:
		return nil, fmt.Errorf("it has layout %d; use the program of the release that wrote it", a.manifest.Layout)
	case err != nil || a.manifest.Layout != 1:
		return nil, errors.New("it is not a backup, or its manifest.json is damaged")
	}
	return members, nil
}

// readMember returns nil for a missing member.
func (a *Archive) readMember(member *zip.File) ([]byte, error) {
	if member == nil {
		return nil, nil
	}
	r, err := member.Open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // it was only read
	content, err := io.ReadAll(r)
	if errors.Is(err, zip.ErrChecksum) { // most of the member is still of use
		a.damaged(member.Name + " has a wrong checksum")
		return content, nil
	}
	return content, err
}

// Manifest returns the archive's manifest.
func (a *Archive) Manifest() Manifest { return a.manifest }

// The sizes in the payload of an age file.
const (
	ageNonceSize = 16
	ageChunkSize = 64 << 10
)

// decrypt returns the content of the age file, and whether all of it is authentic.
//
// Age's own reader stops at the first damaged chunk, so one flipped bit would cost every key after it. This function reports such a
// chunk and decrypts it all the same. Each record has a checksum that locates the damage, and each key has a MAC that proves it.
func (a *Archive) decrypt(key age.Identity) (text []byte, authentic bool, _ error) {
	header, err := age.ExtractHeader(bytes.NewReader(a.encrypted))
	if err != nil || len(a.encrypted) < len(header)+ageNonceSize {
		return nil, false, errors.New("the header of its encrypted state is missing or damaged; use another copy")
	}
	fileKey, err := age.DecryptHeader(header, key)
	if err != nil {
		return nil, false, errors.New("the shares are right, but the header of its encrypted state is damaged; use another copy")
	}
	payload := a.encrypted[len(header):]
	payloadKey, err := hkdf.Key(sha256.New, fileKey, payload[:ageNonceSize], "payload", chacha20poly1305.KeySize)
	if err != nil {
		return nil, false, err
	}
	aead, err := chacha20poly1305.New(payloadKey)
	if err != nil {
		return nil, false, err
	}
	chunks := slices.Collect(slices.Chunk(payload[ageNonceSize:], ageChunkSize+aead.Overhead()))
	text, authentic = make([]byte, 0, len(payload)), true
	for i, chunk := range chunks {
		nonce := make([]byte, aead.NonceSize())
		binary.BigEndian.PutUint64(nonce[3:], uint64(i))
		if i == len(chunks)-1 {
			nonce[11] = 1
		}
		plain, err := aead.Open(nil, nonce, chunk, nil)
		if err != nil {
			a.damaged(fmt.Sprintf("chunk %d of %d of the encrypted state is not authentic", i+1, len(chunks)))
			authentic = false
			if plain, err = decryptUnchecked(payloadKey, nonce, chunk[:max(0, len(chunk)-aead.Overhead())]); err != nil {
				return nil, false, err
			}
		}
		text = append(text, plain...)
	}
	return text, authentic, nil
}

// decryptUnchecked is ChaCha20-Poly1305 without its tag. The key stream of the data begins at block 1 (RFC 8439 §2.8).
func decryptUnchecked(key, nonce, ciphertext []byte) ([]byte, error) {
	stream, err := chacha20.NewUnauthenticatedCipher(key, nonce)
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(ciphertext))
	stream.SetCounter(1)
	stream.XORKeyStream(plain, ciphertext)
	return plain, nil
}

// State is the keys of a backup, with those of its increment once that has been added.
type State struct {
	base, newest Manifest
	master       *master
	former       []byte // the sealed keys of the former master; nil unless a rotation was in progress
	keys         map[string]*Key
	cluster      clusterRecord
}

const (
	snapshotMagic = "conclave state snapshot 1\n"
	endMarkSize   = 4
)

// Open decrypts a backup with the shares of a threshold of custodians.
func (a *Archive) Open(shares []Share) (*State, error) {
	m, err := recoverMaster(a.manifest, shares)
	if err != nil {
		return nil, err
	}
	text, authentic, err := a.decrypt(m)
	if err != nil {
		return nil, err
	}
	const trailerSize = endMarkSize + sha256.Size
	if len(text) < len(snapshotMagic)+trailerSize || (authentic && !bytes.HasPrefix(text, []byte(snapshotMagic))) {
		return nil, errors.New("its state has an unknown format; use the program of the release that wrote it")
	}
	s := &State{base: a.manifest, newest: a.manifest, master: m, keys: map[string]*Key{}}
	records := text[len(snapshotMagic) : len(text)-trailerSize]
	s.addRecords(records, a.damaged)
	// A node of release 0.7 or earlier gave a record that was damaged in its memory a good checksum.
	if digest := stateDigest(records); digest != "" && digest != a.manifest.Digest {
		a.damaged("its records do not have the digest in its manifest, so a key's name, kind or state may be wrong")
	}
	return s, nil
}

// AddIncrement adds the keys that were created or changed after the backup. After an error, the state is as it was.
func (s *State) AddIncrement(increment *Archive) error {
	if !increment.manifest.Continues(s.base) {
		return errors.New("it is not an increment of this backup")
	}
	text, _, err := increment.decrypt(s.master)
	if err != nil {
		return err
	}
	s.newest = increment.manifest
	s.addRecords(text[:max(0, len(text)-endMarkSize)], increment.damaged)
	return nil
}

// Manifest returns the manifest of the increment if one was added, and otherwise that of the backup.
func (s *State) Manifest() Manifest { return s.newest }
