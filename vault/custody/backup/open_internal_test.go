package backup

import (
	"archive/zip"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"testing"

	"golang.org/x/mod/sumdb/note"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

func checked[T any](v T, err error) T { // any: it passes every result through
	if err != nil {
		panic(err)
	}
	return v
}

// packSigned returns an archive with right checksums, as a node would sign it. Only its manifest has content.
func packSigned(signer note.Signer, members []string, manifest []byte) *bytes.Reader {
	var file bytes.Buffer
	a := archive{zip: zip.NewWriter(&file)}
	for _, name := range members {
		var content []byte
		switch name {
		case manifestName:
			content = manifest
		case sumsName:
			content = checked(note.Sign(&note.Note{Text: a.sums.String()}, signer))
		}
		checked(name, a.add(name, func(w io.Writer) error { _, err := w.Write(content); return err }))
	}
	return bytes.NewReader(checked(&file, a.zip.Close()).Bytes())
}

// FuzzAManifestSaysOnlyWhatWasSigned signs the checkpoint and the archive again, as anyone can with a key of their own. The custodians'
// signatures are not made again, so their roster must stay the same.
func FuzzAManifestSaysOnlyWhatWasSigned(f *testing.F) {
	kept := checked(Open("testdata/kept.backup"))
	full := checked(kept.Manifest(), kept.Close())
	key := checked(ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32))) // fixed, so every fuzzing process has it
	signer := checked(proof.NewSigner(proof.KeyName(full.Cluster, string(full.Node)), key))
	full.Identity, full.Checkpoint = checked(x509.MarshalPKIXPublicKey(key.Public())), "$checkpoint"
	restrictions := full
	restrictions.Since, restrictions.Material, restrictions.Changes = 1, 2, true
	increment := full
	increment.Since, increment.Base, increment.EncryptedSettings = 1, full.Digest, []byte("age")
	kinds := []Manifest{full, restrictions, increment}

	verify := func(kind uint8, manifest []byte, checkpoint string) (Manifest, error) {
		signed, err := note.Sign(&note.Note{Text: checkpoint}, signer)
		if err != nil { // a text that cannot be signed is tried as it is
			signed = []byte(checkpoint)
		}
		manifest = bytes.Replace(manifest, []byte(`"$checkpoint"`), checked(json.Marshal(string(signed))), 1)
		packed, file := packSigned(signer, kinds[int(kind)%len(kinds)].members(), manifest), new(File)
		err = file.verify(packed, packed.Size())
		return file.Manifest(), err
	}
	checkpointOf := func(m Manifest) string {
		return fmt.Sprintf("%s/lifecycle-log\n%d\n%s\n", m.Cluster, m.Log.Size, base64.StdEncoding.EncodeToString(m.Log.Root[:]))
	}
	for kind, m := range kinds {
		text := checked(m.encode())
		if _, err := verify(uint8(kind), text, checkpointOf(m)); err != nil {
			f.Fatalf("the seed with %q: %v", m.members(), err)
		}
		f.Add(uint8(kind), text, checkpointOf(m))
	}
	f.Fuzz(func(t *testing.T, kind uint8, manifest []byte, checkpoint string) {
		switch m, err := verify(kind, manifest, checkpoint); {
		case err != nil:
			if !errors.Is(err, ErrBackup) {
				t.Errorf("an error of another kind: %v", err)
			}
		case fsm.RosterHash(m.Roster()) != fsm.RosterHash(full.Roster()) || m.Master.Threshold != full.Master.Threshold:
			t.Errorf("the file opens with the threshold %d and the roster %+v", m.Master.Threshold, m.Roster())
		case checkpointOf(m) != checkpoint:
			t.Errorf("the checkpoint %q is read as %q", checkpoint, checkpointOf(m))
		case m.IsIncrement() && m.Since == 0:
			t.Error("an increment passes for a full backup")
		}
	})
}

// FuzzEventsAreReadAsTheyWereFramed takes the plaintext of log.age or restrictions.age. All three kinds of file frame their events alike.
func FuzzEventsAreReadAsTheyWereFramed(f *testing.F) {
	reframe := func(t testing.TB, plain []byte) (_ []byte, final error) {
		var again bytes.Buffer
		for event, err := range eventsOf(bytes.NewReader(plain)) {
			if final != nil {
				t.Fatalf("the events continue after the error %v", final)
			}
			if final = err; err == nil {
				checked(event, writeEvent(&again, event))
			}
		}
		return again.Bytes(), final
	}
	seed := []byte("\x00\x00\x00\x05first\x00\x00\x00\x00\x00\x00\x00\x04last")
	if _, err := reframe(f, seed); err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Add(seed[:len(seed)-len("last")])
	f.Fuzz(func(t *testing.T, plain []byte) {
		again, err := reframe(t, plain)
		if err != nil && !errors.Is(err, ErrBackup) {
			t.Errorf("an error of another kind: %v", err)
		}
		if !bytes.HasPrefix(plain, again) || (err == nil) != (len(again) == len(plain)) {
			t.Errorf("%x is read as %x, with the error %v", plain, again, err)
		}
	})
}
