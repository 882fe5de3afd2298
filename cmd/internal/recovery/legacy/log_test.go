package legacy_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// history is an unpacked cluster of the release.
type history struct {
	testing.TB
	dir string
}

func newHistory(t testing.TB) history { return history{t, legacytest.Unpack(t)} }

func (h history) ok(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h history) path(name string) string { return filepath.Join(h.dir, name) }

func (h history) file(name string) []byte {
	h.Helper()
	b, err := os.ReadFile(h.path(name))
	h.ok(err)
	return b
}

func (h history) put(name string, content []byte) {
	h.Helper()
	h.ok(os.WriteFile(h.path(name), content, 0o600))
}

// leaves returns what Leaves yields for n1, up to its error.
func (h history) leaves() (all [][]byte, _ error) {
	for leaf, err := range legacy.Leaves(h.path("n1/data")) {
		if err != nil {
			return all, err
		}
		all = append(all, leaf)
	}
	return all, nil
}

func (h history) events() (all []fsm.Event) {
	h.Helper()
	leaves, err := h.leaves()
	h.ok(err)
	for _, leaf := range leaves {
		e, err := legacy.DecodeEvent(leaf)
		h.ok(err)
		all = append(all, e)
	}
	return all
}

func (h history) trust() proof.Trust {
	h.Helper()
	roots, err := pki.ParseTrusted(h.file("identities/ca.crt"))
	h.ok(err)
	return proof.Trust{Roots: roots, Former: legacy.EventLayout()}
}

func (h history) checkpoint(name string) proof.Checkpoint {
	h.Helper()
	c, err := proof.Claimed(string(h.file(name)))
	h.ok(err)
	return c
}

func treeOf(leaves [][]byte) (tree fsm.Frontier) {
	for _, leaf := range leaves {
		tree.AppendHash(tlog.RecordHash(leaf))
	}
	return tree
}

const (
	firstSegment = "n1/data/log/00000000000000000000.seg"
	journalMagic = "conclave journal 1\n"
)

func TestLeavesGiveTheSignedRoots(t *testing.T) {
	h := newHistory(t)
	leaves, err := h.leaves()
	h.ok(err)
	for _, name := range []string{"said/middle.note", "said/end.note"} {
		if c := h.checkpoint(name); c.Size > uint64(len(leaves)) || treeOf(leaves[:c.Size]).Root() != c.Root {
			t.Errorf("%d leaves do not give the root of %s", len(leaves), name)
		}
	}
}

func TestLeavesOfAnImperfectJournal(t *testing.T) {
	h := newHistory(t)
	intact := h.file(firstSegment)
	leaves, err := h.leaves()
	h.ok(err)
	part := func(from, to int) []byte {
		b := segment.Header(journalMagic, uint64(from))
		for i := from; i < to; i++ {
			b = segment.Append(b, segment.Record{Number: uint64(i), Data: leaves[i], Hash: tlog.RecordHash(leaves[i])})
		}
		return b
	}
	flipped := func(at int) []byte {
		b := slices.Clone(intact)
		b[at] ^= 1
		return b
	}
	all, tenth := len(leaves), len(part(0, 10))
	for name, c := range map[string]struct {
		files   map[string][]byte
		leaves  int
		damaged bool
	}{
		"two segments":             {map[string][]byte{segment.Name(0, 0): part(0, 10), segment.Name(10, 0): part(10, all)}, all, false},
		"a torn end":               {map[string][]byte{segment.Name(0, 0): intact[:len(intact)-1]}, all - 1, false},
		"a torn record, repeated":  {map[string][]byte{segment.Name(0, 0): intact[:tenth+5], segment.Name(10, 0): part(10, all)}, all, false},
		"a repaired record":        {map[string][]byte{segment.Name(0, 0): flipped(tenth + 30), segment.Name(10, 0): part(10, 11)}, all, false},
		"a repaired segment":       {map[string][]byte{segment.Name(0, 0): flipped(tenth), segment.Name(0, 1): intact}, all, false},
		"a gap":                    {map[string][]byte{segment.Name(0, 0): part(0, 10), segment.Name(11, 0): part(11, all)}, 10, true},
		"no beginning":             {map[string][]byte{segment.Name(10, 0): part(10, all)}, 0, true},
		"a changed leaf":           {map[string][]byte{segment.Name(0, 0): flipped(tenth + 30)}, 10, true},
		"a changed record header":  {map[string][]byte{segment.Name(0, 0): flipped(tenth)}, 10, true},
		"a changed segment header": {map[string][]byte{segment.Name(0, 0): flipped(0)}, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := history{t, t.TempDir()}
			h.ok(os.MkdirAll(h.path("n1/data/log"), 0o700))
			for file, content := range c.files {
				h.put("n1/data/log/"+file, content)
			}
			got, err := h.leaves()
			d, damaged := errors.AsType[*segment.Damage](err)
			if damaged != c.damaged || damaged != (err != nil) || damaged && d.Number != uint64(c.leaves) {
				t.Errorf("error: %v", err)
			}
			if !slices.EqualFunc(got, leaves[:c.leaves], bytes.Equal) {
				t.Errorf("got %d leaves, want the first %d", len(got), c.leaves)
			}
		})
	}
	if _, err := (history{t, t.TempDir()}).leaves(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a directory without a journal: %v", err)
	}
}

func FuzzEventLayoutsAreDisjoint(f *testing.F) {
	for _, e := range []fsm.Event{{}, {Action: "key.create", Detail: "class=low"}, {Command: make([]byte, 4)}, {Command: make([]byte, 9)}} {
		leaf := e.Encode()
		f.Add(leaf)
		f.Add(leaf[:len(leaf)-4])
	}
	f.Fuzz(func(t *testing.T, leaf []byte) {
		e, err := legacy.DecodeEvent(leaf)
		if err != nil {
			return
		}
		if again, ok := legacy.EncodeEvent(e); !ok || !bytes.Equal(again, leaf) {
			t.Errorf("%x is encoded as %x", leaf, again)
		}
		if _, err := fsm.DecodeEvent(leaf); err == nil {
			t.Errorf("%x is a leaf in both layouts", leaf)
		}
	})
}

func TestEveryOldActionIsKnown(t *testing.T) {
	for _, e := range newHistory(t).events() {
		if e.Action.Deed().Action == "" && !slices.Contains(legacy.RetiredActions(), string(e.Action)) {
			t.Errorf("leaf %d: action %s is neither current nor retired", e.Leaf, e.Action)
		}
		if !fsm.IsSubject(e.Subject) {
			t.Errorf("leaf %d: no filter can name the subject %s", e.Leaf, e.Subject)
		}
	}
}

func TestNoByteOfAnOldProofCanChange(t *testing.T) {
	h := newHistory(t)
	intact, trust := h.file("said/history/late_compromised.proof.jsonl"), h.trust()
	if report, err := proof.Verify(bytes.NewReader(intact), "", trust); err != nil || !report.Former || !report.Uncounted {
		t.Fatalf("the intact proof: %+v, %v", report, err)
	}
	for at := 0; at < len(intact); at += 23 {
		changed := slices.Clone(intact)
		changed[at] ^= 1
		if _, err := proof.Verify(bytes.NewReader(changed), "", trust); !errors.As(err, new(*proof.Finding)) {
			t.Errorf("byte %d changed: %v", at, err)
		}
	}
	widened := bytes.Replace(intact, []byte("]}\n"), []byte(`],"first_leaf":1}`+"\n"), 1)
	if _, err := proof.Verify(bytes.NewReader(widened), "", trust); !errors.As(err, new(*proof.Finding)) {
		t.Errorf("a field of a later release: %v", err)
	}
}

func TestWithoutTheLayoutAnOldExportIsNamed(t *testing.T) {
	h := newHistory(t)
	_, err := proof.Verify(bytes.NewReader(h.file("said/log.jsonl")), "", proof.Trust{Roots: h.trust().Roots})
	if !errors.Is(err, proof.ErrFormer) || errors.As(err, new(*proof.Finding)) {
		t.Errorf("got %v", err)
	}
}

// export writes events in today's layout, from a floor on, and returns the key of the new node that signed the checkpoint.
func (h history) export(events []fsm.Event, floor int) ([]byte, proof.Key) {
	h.Helper()
	var leaves [][]byte
	for i, e := range events {
		e.Leaf = uint64(i)
		leaves = append(leaves, e.Encode())
	}
	cluster := h.checkpoint("said/end.note").Cluster
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	h.ok(err)
	key, err := proof.NewKey(proof.KeyName(cluster, "n1"), private.Public())
	h.ok(err)
	signer, err := proof.NewSigner(key.Name, private)
	h.ok(err)
	note, err := proof.Checkpoint{Cluster: cluster, Size: uint64(len(leaves)), Root: treeOf(leaves).Root()}.Sign(signer)
	h.ok(err)
	begin := proof.Floor{Leaf: uint64(floor)}
	if floor > 0 { // a power of two, so the frontier is one hash
		begin.Frontier = []tlog.Hash{treeOf(leaves[:floor]).Root()}
	}
	var out bytes.Buffer
	x, err := proof.NewExporterAt(&out, note, uint64(len(leaves)), nil, begin)
	h.ok(err)
	for i := floor; i < len(leaves); i++ {
		h.ok(x.Add(uint64(i), leaves[i], nil))
	}
	return out.Bytes(), key
}

func TestAMigratedLogContinuesOldCheckpoints(t *testing.T) {
	h := newHistory(t)
	oldKeys, err := proof.ParseKeys(h.file("said/log.keys"))
	h.ok(err)
	migrated := append(h.events(),
		fsm.Event{Action: fsm.ActionMigrate, Subject: "cluster"},
		fsm.Event{Action: fsm.ActionOf(fsm.RaiseFloor{}), Subject: "cluster", To: "16", Detail: "epoch=1"})
	verify := func(events []fsm.Event, floor int, note string, keys proof.Keys) (proof.Report, error) {
		export, key := h.export(events, floor)
		trust := proof.Trust{Keys: append(slices.Clone(keys), key), Former: legacy.EventLayout()}
		return proof.Verify(bytes.NewReader(export), string(h.file(note)), trust)
	}
	for _, note := range []string{"said/middle.note", "said/end.note"} {
		report, err := verify(migrated, 0, note, oldKeys)
		if err != nil || report.Former || !report.FormerFrom || report.From != h.checkpoint(note).Size {
			t.Errorf("%s: %+v, %v", note, report, err)
		}
	}
	for name, change := range map[string]func(*fsm.Event){
		"another reason": func(e *fsm.Event) { e.Reason = "rewritten" },
		"a command":      func(e *fsm.Event) { e.Command = []byte{1} },
	} {
		rewritten := slices.Clone(migrated)
		change(&rewritten[100])
		if _, err := verify(rewritten, 0, "said/middle.note", oldKeys); !errors.As(err, new(*proof.Finding)) {
			t.Errorf("an old event with %s: %v", name, err)
		}
	}
	if _, err := verify(migrated, 0, "said/end.note", nil); !errors.Is(err, proof.ErrSignature) || !strings.Contains(err.Error(), "--keys") {
		t.Errorf("without the old nodes' keys: %v", err)
	}
	if _, err := verify(migrated, 16, "said/end.note", oldKeys); !errors.Is(err, proof.ErrArchived) {
		t.Errorf("a log that begins at a floor: %v", err)
	}
}
