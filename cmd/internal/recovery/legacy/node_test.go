package legacy_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
	"github.com/conclave-vault/conclave/fsm"
)

// printedKey is the part of the release's `key get` that follows from the stored state alone.
type printedKey struct {
	ID, Name, Algorithm, Class, Owner, Description, Purpose string

	Primary  fsm.Version `json:"primary_version"`
	Labels   map[string]string
	Created  time.Time `json:"created_at"`
	Versions []printedVersion
}

type printedVersion struct {
	State, Reason string
	Exportable    bool
	Activated     time.Time `json:"activated_at"`
	Changed       time.Time `json:"changed_at"`
	Compromised   time.Time `json:"compromised_at"`
	Destroy       time.Time `json:"destroy_at"`
	Activate      time.Time `json:"activate_at"`
	Deactivate    time.Time `json:"deactivate_at"`
	Exported      time.Time `json:"exported_at"`
}

func printed(k fsm.Key) printedKey {
	p := printedKey{
		ID: string(k.ID), Name: string(k.Name), Algorithm: k.Algorithm, Class: k.Class, Owner: string(k.Owner), Primary: k.Primary,
		Description: k.Meta().Description, Purpose: k.Meta().Purpose, Labels: map[string]string{}, Created: k.CreatedAt.Time(),
	}
	for _, l := range k.Labels {
		p.Labels[l.Name] = l.Value
	}
	for _, v := range k.Versions {
		var d fsm.Dates
		if v.Dates != nil {
			d = *v.Dates
		}
		p.Versions = append(p.Versions, printedVersion{
			v.State.String(), v.Reason, v.Exportable, v.ActivatedAt.Time(), v.ChangedAt.Time(), v.CompromisedAt.Time(), v.DestroyAt.Time(),
			d.ActivateAt.Time(), d.DeactivateAt.Time(), d.ExportedAt.Time(),
		})
	}
	return p
}

func contentOf(t testing.TB, path ...string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestANodeHoldsWhatTheReleasePrinted reads a node that has a snapshot and later entries.
func TestANodeHoldsWhatTheReleasePrinted(t *testing.T) {
	dir := legacytest.Unpack(t)
	n, err := legacy.ReadNode(filepath.Join(dir, "n1", "data"))
	if err != nil {
		t.Fatal(err)
	}
	var want, got []printedKey
	if err := json.Unmarshal(contentOf(t, dir, "said", "keys.json"), &want); err != nil || len(want) < 70 {
		t.Fatalf("%d keys: %v", len(want), err)
	}
	in := n.Inheritance
	for _, k := range in.Keys {
		got = append(got, printed(k))
	}
	slices.SortFunc(got, func(a, b printedKey) int { return strings.Compare(a.Name, b.Name) })
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-printed +read):\n%s", diff)
	}
	for _, name := range []fsm.KeyName{"early/limit-life", "late/limit-life", "late/limit-ahead", "late/limit-spent"} {
		id := in.Keys[slices.IndexFunc(in.Keys, func(k fsm.Key) bool { return k.Name == name })].ID
		if u := in.Uses[slices.IndexFunc(in.Uses, func(u fsm.Use) bool { return u.Key == id })]; u.Limited.Total().Operations != 3 {
			t.Errorf("%s was used three times: %+v", name, u.Limited)
		}
	}
	head := fmt.Sprintf("\n%d\n%s\n", in.Migration.Size, base64.StdEncoding.EncodeToString(in.Migration.Root[:]))
	if checkpoint := contentOf(t, dir, "said", "end.note"); !bytes.Contains(checkpoint, []byte(head)) || len(n.Unapplied) > 0 {
		t.Errorf("the log's head is %q, with %q unapplied, and the last checkpoint is:\n%s", head, n.Unapplied, checkpoint)
	}
	if err := fsm.VerifyRosterChain(in.Rosters); err != nil || len(in.Rosters) != 2 {
		t.Errorf("%d rosters: %v", len(in.Rosters), err)
	}
}

func largestFile(t testing.TB, pattern ...string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(pattern...))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: %v", pattern, err)
	}
	return slices.MaxFunc(files, func(a, b string) int { return len(contentOf(t, a)) - len(contentOf(t, b)) }) // the newest is the largest
}

// TestAnIncompleteNodeIsNotTakenForWhole: each of these would otherwise migrate an older state without a word.
func TestAnIncompleteNodeIsNotTakenForWhole(t *testing.T) {
	cut := func(path string, keep func(size int) int) error {
		return os.Truncate(path, int64(keep(len(contentOf(t, path)))))
	}
	for what, c := range map[string]struct {
		spoil func(data string) error
		says  string // empty: commands are unapplied
	}{
		"no snapshot": {func(data string) error { return os.RemoveAll(filepath.Join(data, "cluster", "snapshots")) }, "entry 1"},
		"no raft log": {func(data string) error { return os.Remove(filepath.Join(data, "cluster", "raft.db")) }, "raft.db"},
		"a cut snapshot": {func(data string) error {
			return cut(largestFile(t, data, "cluster", "snapshots", "*", "state.bin"), func(size int) int { return size - 1 })
		}, "checksum"},
		"a lifecycle log that ends before the snapshot": {func(data string) error {
			return cut(largestFile(t, data, "log", "*"), func(size int) int { return size / 4 })
		}, "does not match its raft"},
		"a lifecycle log that ends early": {func(data string) error {
			return cut(largestFile(t, data, "log", "*"), func(size int) int { return size - 2000 })
		}, ""},
	} {
		data := filepath.Join(legacytest.Unpack(t), "n1", "data")
		if err := c.spoil(data); err != nil {
			t.Fatal(err)
		}
		switch n, err := legacy.ReadNode(data); {
		case c.says == "" && (err != nil || len(n.Unapplied) == 0):
			t.Errorf("%s: no command is unapplied: %v", what, err)
		case c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)):
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := legacy.ReadNode(t.TempDir()); !errors.Is(err, legacy.ErrNotLegacy) {
		t.Errorf("an empty directory: %v", err)
	}
}

// FuzzState: no snapshot with a valid checksum, and no entry after it, makes the reader panic.
func FuzzState(f *testing.F) {
	snapshot := contentOf(f, largestFile(f, legacytest.Unpack(f), "n1", "data", "cluster", "snapshots", "*", "state.bin"))
	f.Add(snapshot[:len(snapshot)-sha256.Size], []byte{0x08, 66, 0x3a, 4, 0x0a, 2, 'n', '1'}, "key.destroy", "destroy-scheduled", uint32(1))
	f.Fuzz(func(t *testing.T, content, entry []byte, action, to string, version uint32) {
		sum := sha256.Sum256(content)
		s, err := legacy.ReadSnapshot(slices.Concat(content, sum[:]))
		if err != nil {
			return
		}
		event := fsm.Event{Action: fsm.Action(action), To: to, Version: fsm.Version(version)}
		if keys := s.Inheritance().Keys; len(keys) > 0 {
			event.SubjectID = string(keys[0].ID)
		}
		if s.Apply(1<<40, entry, []fsm.Event{event}) == nil && s.Inheritance().Applied != 1<<40 {
			t.Error("the entry does not count as applied")
		}
	})
}
