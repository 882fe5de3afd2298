package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
	"github.com/conclave-vault/conclave/fsm"
)

// The files are judged by Vault's and OpenBao's code in interop/leave. These tests are about which versions they have.

func decodeTransit(file []byte) (backup transitBackup) {
	checked(0, json.Unmarshal(checked(base64.StdEncoding.AppendDecode(nil, file)), &backup))
	return backup
}

func materialOf(k *offline.Key, v offline.Version) ([]byte, error) {
	return fmt.Appendf(nil, "%s v%d", k.Name, v.Number), nil
}

// keyWith returns a key with a version for each state. A state that ends in "+" was changed together with the others that do.
func keyWith(name, algorithm, states string) (versions []*extractedVersion) {
	key := &offline.Key{Name: name, Algorithm: algorithm}
	for i, word := range strings.Fields(states) {
		state, together := strings.CutSuffix(word, "+")
		v := offline.Version{Number: uint32(i + 1), State: uint8(fsm.StateNamed(state)), ChangedIndex: uint64(i + 1), Exportable: true}
		if together {
			v.ChangedIndex = 100
		}
		entry := &extractedVersion{Name: name, Version: v.Number, State: state, key: key, stored: v}
		if !v.IsDestroyed() {
			entry.material = checked(materialOf(key, v))
		}
		key.Versions, key.Primary, versions = append(key.Versions, v), v.Number, append(versions, entry)
	}
	return versions
}

func newPlan(includeStopped ...string) transitPlan {
	e := &extraction{stderr: io.Discard, includeStopped: includeStopped}
	return transitPlan{extraction: e, material: materialOf, hmacKeys: map[origin]*offline.Key{}}
}

func summarize(k *transitKey) string {
	if k == nil {
		return "no file"
	}
	b, archived := decodeTransit(k.file), []uint32{}
	for i, v := range b.Archive.Keys {
		if v.Key != nil || v.HMACKey != nil {
			archived = append(archived, b.Policy.MinAvailable+uint32(i))
		}
	}
	return fmt.Sprintf("%v of %v, minimums %d %d %d", slices.Sorted(maps.Keys(b.Policy.Keys)), archived,
		b.Policy.MinAvailable, b.Policy.MinDecryption, b.Policy.MinEncryption)
}

func TestStatesBecomeMinimumVersions(t *testing.T) {
	for _, c := range []struct {
		states, want string
		included     string // with --include-stopped; empty if nothing is left out without it
	}{
		{"active active", "[1 2] of [1 2], minimums 0 1 0", ""},
		{"deactivated active active", "[1 2 3] of [1 2 3], minimums 0 1 2", ""},
		{"suspended active", "[2] of [1 2], minimums 0 2 0", ""},
		{"suspended deactivated active", "[2 3] of [1 2 3], minimums 0 2 3", ""},
		{"compromised destroy-scheduled active", "[3] of [1 2 3], minimums 0 3 3", ""},
		{"destroyed destroyed active active", "[3 4] of [3 4], minimums 3 3 3", ""},
		{"destroyed suspended active", "[3] of [2 3], minimums 2 3 3", ""},
		{"active destroyed active", "[1 3] of [1 3], minimums 0 1 0", ""},
		{"destroyed destroyed", "no file", ""},
		{"active compromised active", "[1 3] of [1 3], minimums 0 1 0", "[1 2 3] of [1 2 3], minimums 0 1 0"},
		{"suspended active pre-active active", "[2 4] of [1 2 4], minimums 0 2 0", "[2 3 4] of [1 2 3 4], minimums 0 2 0"},
		{"active pre-active", "no file", "[1 2] of [1 2], minimums 0 1 0"},
		{"active destroyed", "no file", "[1] of [1], minimums 0 1 0"},
		{"deactivated deactivated", "no file", "[1 2] of [1 2], minimums 0 1 2"},
		{"suspended suspended+ suspended+", "no file", "[2 3] of [1 2 3], minimums 0 2 0"},
	} {
		p := newPlan()
		if got := summarize(p.planKey(keyWith("k", "aes-256-gcm", c.states))); got != c.want || p.leftOut != (c.included != "") {
			t.Errorf("%s: got %s, want %s; something is left out: %t", c.states, got, c.want, p.leftOut)
		}
		p, want := newPlan("k"), c.included
		if want == "" {
			want = c.want
		}
		if got := summarize(p.planKey(keyWith("k", "aes-256-gcm", c.states))); got != want || p.leftOut {
			t.Errorf("%s, with the stopped versions: got %s, want %s; something is left out: %t", c.states, got, want, p.leftOut)
		}
	}
}

func TestAKeyWhoseLatestVersionIsUnfitIsLeftOut(t *testing.T) {
	notPrimary, damaged := keyWith("k", "aes-256-gcm", "active active"), keyWith("k", "aes-256-gcm", "active active")
	notPrimary[0].key.Primary, damaged[1].material = 1, nil
	for says, versions := range map[string][]*extractedVersion{
		"not the primary one": notPrimary, "damaged": damaged, "name is not valid": keyWith("../k", "aes-256-gcm", "active"),
		"no such form": keyWith("k", "ed25519", "active"),
	} {
		if k := newPlan().planKey(versions); k != nil || !strings.Contains(versions[0].LeftOut, says) {
			t.Errorf("got %s and %q, want %q", summarize(k), versions[0].LeftOut, says)
		}
	}
}

func TestAMovedHMACKeyGoesBack(t *testing.T) {
	p, moved := newPlan(), keyWith("shop/k-hmac", "hmac-sha256", "suspended active compromised")[0].key
	moved.Move.Source = "source"
	p.hmacKeys[originOf(moved)] = moved
	plan := func(name string) transitBackup {
		versions := keyWith(name, "aes-256-gcm", "suspended active active active")
		versions[0].key.Move.Source = "source"
		return decodeTransit(p.planKey(versions).file)
	}
	isMoved := func(b transitBackup) (got []bool) {
		for i, v := range b.Archive.Keys[1:] {
			got = append(got, string(v.HMACKey) == fmt.Sprintf("shop/k-hmac v%d", i+1))
			if !got[i] && (len(v.HMACKey) != 32 || bytes.Equal(v.HMACKey, make([]byte, 32))) {
				t.Errorf("version %d has the HMAC key %x", i+1, v.HMACKey)
			}
		}
		return got
	}
	if got := isMoved(plan("elsewhere/k")); slices.Contains(got, true) || p.leftOut {
		t.Errorf("a key of another folder has these moved HMAC keys: %v", got)
	}
	if b := plan("shop/k"); !slices.Equal(isMoved(b), []bool{true, true, false, false}) || !p.leftOut || !b.Policy.Exportable {
		t.Errorf("got %v, and %+v", isMoved(b), b.Policy)
	}
	if moved.Versions[1].Exportable = false; plan("shop/k").Policy.Exportable {
		t.Error("Vault would export an HMAC key that was not exportable")
	}
}

func TestTransitFilesNeverCollide(t *testing.T) {
	var keys []*transitKey
	long := strings.Repeat("n", 300)
	for _, name := range []string{"a", "A", "a.transit/b", "keys.json/c", "shop/d", "Shop/e", "shop/eu/f", "shop./g", long + "1", long + "2"} {
		keys = append(keys, newPlan().planKey(keyWith(name, "aes-256-gcm", "active")))
	}
	out := stored(t.TempDir())
	checked(0, writeEntries(string(out), nil, func(dir string, _ []*extractedVersion) error { return writeTransitFiles(dir, keys) }))
	var files []string
	for _, k := range keys {
		files = append(files, strings.Replace(k.versions[0].File, long[:maxStem], "n", 1))
		if got := decodeTransit(out.read(k.versions[0].File)).Policy; got.Name != filepath.Base(k.Name) {
			t.Errorf("%s is restored as %s", k.Name, got.Name)
		}
	}
	want := "a.transit A~2.transit a.transit~3/b.transit keys.json~2/c.transit shop/d.transit Shop~2/e.transit shop/eu/f.transit " +
		"shop.~3/g.transit n.transit n~2.transit"
	if got := strings.Join(files, " "); got != want {
		t.Errorf("got %s", got)
	}
}

func TestTheTransitFormatOfARelease(t *testing.T) {
	out, index := release7.wantWritten(t, exitWallet, `key "pki/root" is left out`, "--format", "transit", "--all")
	for _, v := range index {
		needsNoReason := v.Kind == "wallet" || strings.HasPrefix(v.State, "destroyed") || strings.HasPrefix(v.Name, "conclave/")
		if (v.File != "") == (v.LeftOut != "" || needsNoReason) {
			t.Errorf("%s has the file %q, and is left out because %q", v.Name, v.File, v.LeftOut)
		}
	}
	if mode := checked(os.Stat(out.path("life/used.transit"))).Mode(); mode != 0o600 {
		t.Errorf("the file has mode %v", mode)
	}
	release7.wantWritten(t, exitOK, "--for openbao or --for vault", "--format", "transit", "data", "hmac-sha256")
	release7.wantWritten(t, exitLeftOut, "algorithm ml-kem-768", "--format", "transit", "data", "ml-kem-768")
	release7.wantWritten(t, exitLeftOut, "--include-stopped compromised", "--format", "transit", "compromised")
	release7.wantWritten(t, exitOK, "although", "--format", "transit", "compromised", "--include-stopped", "compromised")
	wantRun(t, exitLeftOut, "is left out", release7.arguments("--format", "transit")...)
	wantRun(t, exitFailure, `no key "typo"`, release7.arguments("--format", "transit", "--include-stopped", "typo")...)
}

func TestTheProgramKnowsThisReleasesLevel(t *testing.T) {
	if offline.FeatureLevel != fsm.FeatureLevel {
		t.Errorf("teach package offline what level %d stores in a key's record, and raise its FeatureLevel", fsm.FeatureLevel)
	}
}
