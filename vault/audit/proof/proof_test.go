package proof_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed/property"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// book is a log with its tree, and the node that signs it.
type book struct {
	t       testing.TB
	ca      *pki.Authority
	roots   pki.Trusted
	cert    []byte
	key     *ecdsa.PrivateKey
	records [][]byte
	stored  []tlog.Hash
}

const cluster = "demo"

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newBook(t testing.TB, n int) *book {
	t.Helper()
	ca := vaulttest.NewAuthority(t, cluster)
	b := &book{t: t, ca: ca, roots: pki.Trusted{ca.Certificate}, key: newKey(t)}
	c, err := ca.IssueNode(pki.ID{Cluster: cluster, Role: "node", Name: "n1"}, b.key.Public(), nil, time.Now())
	must(t, err)
	b.cert = c.Raw
	for i := range n {
		b.add(fsm.Event{Index: uint64(i + 1), Time: fsm.Time(i), Actor: "spiffe://demo/user/bo", Action: "key.create", Subject: fmt.Sprintf("key/k%d", i%3), Reason: "<&>"})
	}
	return b
}

func (b *book) add(e fsm.Event) {
	e.Leaf = uint64(len(b.records))
	data := e.Encode()
	h, err := tlog.StoredHashes(int64(e.Leaf), data, b)
	must(b.t, err)
	b.records, b.stored = append(b.records, data), append(b.stored, h...)
}

func (b *book) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, x := range indexes {
		out[i] = b.stored[x]
	}
	return out, nil
}

func (b *book) root(size uint64) tlog.Hash {
	h, err := tlog.TreeHash(int64(size), b)
	must(b.t, err)
	return h
}

func (b *book) sign(size uint64) string {
	b.t.Helper()
	s, err := proof.NewSigner(proof.KeyName(cluster, "n1"), b.key)
	must(b.t, err)
	text, err := proof.Checkpoint{Cluster: cluster, Size: size, Root: b.root(size)}.Sign(s)
	must(b.t, err)
	return text
}

func (b *book) export() []byte {
	b.t.Helper()
	var out bytes.Buffer
	x, err := proof.NewExporterAt(&out, b.sign(uint64(len(b.records))), uint64(len(b.records)), [][]byte{b.cert}, proof.Floor{})
	must(b.t, err)
	for !x.Done() {
		must(b.t, x.Add(x.Next(), b.records[x.Next()], nil))
	}
	return out.Bytes()
}

// count signs how many events a key has.
func (b *book) count(key string) string {
	b.t.Helper()
	size, events := uint64(len(b.records)), uint64(0)
	for _, data := range b.records {
		if e, err := fsm.DecodeEvent(data); err == nil && e.Subject == "key/"+key {
			events++
		}
	}
	s, err := proof.NewSigner(proof.KeyName(cluster, "n1"), b.key)
	must(b.t, err)
	text, err := proof.Count{Checkpoint: proof.Checkpoint{Cluster: cluster, Size: size, Root: b.root(size)}, Key: key, Events: events}.Sign(s)
	must(b.t, err)
	return text
}

func (b *book) prove(key string) []byte { return b.proveWith(key, b.count(key)) }

func (b *book) proveWith(key, count string) []byte {
	b.t.Helper()
	var out bytes.Buffer
	size := int64(len(b.records))
	p, err := proof.NewProver(&out, key, b.sign(uint64(size)), count, [][]byte{b.cert}, 0)
	must(b.t, err)
	for i, data := range b.records {
		if e, err := fsm.DecodeEvent(data); err != nil || e.Subject != "key/"+key {
			continue
		}
		path, err := tlog.ProveRecord(size, int64(i), b)
		must(b.t, err)
		must(b.t, p.Add(uint64(i), data, path))
	}
	return out.Bytes()
}

func (b *book) trust() proof.Trust { return proof.Trust{Roots: b.roots} }

func TestExportVerifies(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 7, 8, 20} {
		b := newBook(t, n)
		file := b.export()
		for from := range n + 1 {
			r, err := proof.Verify(bytes.NewReader(file), b.sign(uint64(from)), b.trust())
			if err != nil || r.Events != uint64(n) || r.From != uint64(from) || r.Checkpoint.Root != b.root(uint64(n)) || r.Signers[0] != "demo/node/n1" {
				t.Fatalf("%d records from %d: %+v, %v", n, from, r, err)
			}
		}
		k, err := keyOf(b.cert, b.roots)
		must(t, err)
		if _, err := proof.Verify(bytes.NewReader(file), "", proof.Trust{Keys: proof.Keys{k}}); err != nil {
			t.Errorf("with the node's key alone: %v", err)
		}
	}
}

// TestEveryChangedByteIsFound: a change in a line is found at that line's leaf.
func TestEveryChangedByteIsFound(t *testing.T) {
	b := newBook(t, 5)
	for _, file := range [][]byte{b.export(), b.prove("k1")} {
		line := -1 // the header
		for i := range file {
			bad := bytes.Clone(file)
			bad[i] ^= 1
			_, err := proof.Verify(bytes.NewReader(bad), "", b.trust())
			var f *proof.Finding
			if !errors.As(err, &f) {
				t.Fatalf("byte %d (%q) changed: %v", i, file[i], err)
			}
			export := bytes.Contains(file[:60], []byte("lifecycle log"))
			if export && line >= 0 && (f.Leaf == nil || *f.Leaf != uint64(line)) {
				t.Fatalf("byte %d of leaf %d changed: %v", i, line, err)
			}
			if file[i] == '\n' {
				line++
			}
		}
	}
}

// TestASignatureHasOneForm: the last character of base64 has bits that mean nothing, and lenient decoders ignore them.
func TestASignatureHasOneForm(t *testing.T) {
	b := newBook(t, 1)
	k, err := keyOf(b.cert, b.roots)
	must(t, err)
	for {
		signed := b.sign(1)
		pad := strings.Count(signed[len(signed)-3:], "=")
		if pad == 0 { // the length of a signature varies: another one
			continue
		}
		const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
		at := len(signed) - 2 - pad // before the padding and the line's end
		other := signed[:at] + string(alphabet[strings.IndexByte(alphabet, signed[at])^1]) + signed[at+1:]
		if _, _, err := proof.Open(other, proof.Keys{k}); !errors.Is(err, proof.ErrSignature) {
			t.Errorf("a second form of a signature: %v", err)
		}
		return
	}
}

func TestACutFileIsFound(t *testing.T) {
	b := newBook(t, 4)
	file := b.export()
	lines := bytes.SplitAfter(file, []byte("\n"))
	for n := 1; n <= 4; n++ {
		_, err := proof.Verify(bytes.NewReader(bytes.Join(lines[:n], nil)), "", b.trust())
		var f *proof.Finding
		if !errors.As(err, &f) || f.Leaf == nil || *f.Leaf != uint64(n-1) {
			t.Errorf("%d lines: %v", n, err)
		}
	}
	for what, bad := range map[string][]byte{
		"nothing": nil, "no end": file[:len(file)-1], "more": append(bytes.Clone(file), "{}\n"...), "a list": []byte("[]\n"),
		"one line, too long": bytes.Repeat([]byte("a"), 3<<20),
	} {
		var f *proof.Finding
		if _, err := proof.Verify(bytes.NewReader(bad), "", b.trust()); !errors.As(err, &f) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestARewrittenLogIsFound: whoever holds the node's key can sign another log, but not one that continues what an auditor kept.
func TestARewrittenLogIsFound(t *testing.T) {
	b := newBook(t, 6)
	kept := b.sign(4)
	forged := newBook(t, 0)
	forged.key, forged.cert, forged.roots = b.key, b.cert, b.roots
	for i := range 6 {
		e, err := fsm.DecodeEvent(b.records[i])
		must(t, err)
		if i == 2 {
			e.Reason = "nothing happened"
		}
		forged.add(e)
	}
	if _, err := proof.Verify(bytes.NewReader(forged.export()), "", b.trust()); err != nil {
		t.Fatalf("by itself it verifies: %v", err)
	}
	for _, note := range []string{kept, b.sign(6)} {
		var f *proof.Finding
		if _, err := proof.Verify(bytes.NewReader(forged.export()), note, b.trust()); !errors.As(err, &f) || !strings.Contains(err.Error(), "rewritten") {
			t.Errorf("against what was kept: %v", err)
		}
	}
	short := newBook(t, 0)
	short.key, short.cert, short.roots = b.key, b.cert, b.roots
	var f *proof.Finding
	if _, err := proof.Verify(bytes.NewReader(short.export()), kept, b.trust()); !errors.As(err, &f) || f.Leaf == nil || *f.Leaf != 0 {
		t.Errorf("a truncated log: %v", err)
	}
}

// TestARecordRewrittenWithItsHash leaves only the root to find it.
func TestARecordRewrittenWithItsHash(t *testing.T) {
	b := newBook(t, 3)
	note := b.sign(3)
	e, err := fsm.DecodeEvent(b.records[1])
	must(t, err)
	e.Actor = "spiffe://demo/user/mallory"
	var out bytes.Buffer
	x, err := proof.NewExporterAt(&out, note, 3, [][]byte{b.cert}, proof.Floor{})
	must(t, err)
	must(t, x.Add(x.Next(), b.records[0], nil))
	must(t, x.Add(x.Next(), e.Encode(), nil))
	must(t, x.Add(x.Next(), b.records[2], nil))
	if _, err := proof.Verify(&out, "", b.trust()); err == nil || !strings.Contains(err.Error(), "root that was signed") {
		t.Error(err)
	}
	if err := x.Add(x.Next(), b.records[0], nil); err == nil {
		t.Error("a record is exported under another leaf")
	}
}

func TestProofVerifies(t *testing.T) {
	b := newBook(t, 11)
	r, err := proof.Verify(bytes.NewReader(b.prove("k2")), "", b.trust())
	if err != nil || r.Key != "k2" || r.Events != 3 || r.Last != time.UnixMilli(8).UTC() {
		t.Fatalf("%+v, %v", r, err)
	}
	file := b.prove("k0")
	lines := bytes.SplitAfter(file, []byte("\n"))
	other := bytes.SplitAfter(b.prove("k1"), []byte("\n"))
	for what, bad := range map[string][]byte{
		"another key's event": bytes.Join([][]byte{lines[0], other[1]}, nil), "out of order": bytes.Join([][]byte{lines[0], lines[2], lines[1]}, nil),
		"twice": bytes.Join([][]byte{lines[0], lines[1], lines[1]}, nil), "none": lines[0], "cut": file[:len(file)-5],
	} {
		var f *proof.Finding
		if _, err := proof.Verify(bytes.NewReader(bad), "", b.trust()); !errors.As(err, &f) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := proof.Verify(bytes.NewReader(file), b.sign(2), b.trust()); err == nil {
		t.Error("a proof of a key passes for one of consistency")
	}
}

// TestAProofIsWhole: an event that was taken out is missed, wherever it was, and so is the count.
func TestAProofIsWhole(t *testing.T) {
	b := newBook(t, 11)
	r, err := proof.Verify(bytes.NewReader(b.prove("k0")), "", b.trust())
	if err != nil || r.Events != 4 {
		t.Fatalf("a whole one: %+v, %v", r, err)
	}
	lines := bytes.SplitAfter(b.prove("k0"), []byte("\n"))
	for gone := 1; gone <= 4; gone++ {
		var f *proof.Finding
		cut := slices.Delete(slices.Clone(lines), gone, gone+1)
		if _, err := proof.Verify(bytes.NewReader(bytes.Join(cut, nil)), "", b.trust()); !errors.As(err, &f) || !strings.Contains(f.Reason, "some were removed") {
			t.Errorf("without event %d: %v", gone, err)
		}
	}
	earlier := newBook(t, 10) // of k0 it has as many events, but another tree
	earlier.key = b.key
	for what, count := range map[string]string{
		"none": "", "another key's": b.count("k1"), "another tree's": earlier.count("k0"), "a checkpoint": b.sign(11), "a stranger's": newBook(t, 11).count("k0"),
	} {
		if _, err := proof.Verify(bytes.NewReader(b.proveWith("k0", count)), "", b.trust()); err == nil {
			t.Errorf("the count is %s, and passes", what)
		}
	}
	k, err := keyOf(b.cert, b.roots)
	must(t, err)
	if _, _, err := proof.Open(b.count("k0"), proof.Keys{k}); !errors.Is(err, proof.ErrCheckpoint) {
		t.Errorf("a count passes for a checkpoint: %v", err)
	}
}

func TestWhoIsBelieved(t *testing.T) {
	b, stranger := newBook(t, 2), newBook(t, 2)
	file := b.export()
	if _, err := proof.Verify(bytes.NewReader(file), "", proof.Trust{}); !errors.Is(err, proof.ErrTrust) {
		t.Errorf("believing nobody: %v", err)
	}
	if _, err := proof.Verify(bytes.NewReader(file), "", stranger.trust()); err == nil {
		t.Error("another authority's nodes are believed")
	}
	k, err := keyOf(stranger.cert, stranger.roots)
	must(t, err)
	if _, err := proof.Verify(bytes.NewReader(file), "", proof.Trust{Keys: proof.Keys{k}}); err == nil {
		t.Error("a checkpoint of another key is believed")
	}
	good, err := keyOf(b.cert, b.roots)
	must(t, err)
	if _, _, err := proof.Open(stranger.sign(2), proof.Keys{good}); !errors.Is(err, proof.ErrSignature) {
		t.Errorf("a stranger's signature: %v", err)
	}
	if _, err := proof.Verify(bytes.NewReader(file), stranger.sign(1), b.trust()); !errors.Is(err, proof.ErrSignature) {
		t.Errorf("a stranger's earlier checkpoint: %v", err)
	}
	same := proof.Keys{good, good}
	if _, signers, err := proof.Open(b.sign(1), same); err != nil || len(signers) != 1 {
		t.Errorf("a key given twice: %v, %v", signers, err)
	}
	s, err := proof.NewSigner("other/node/n1", b.key)
	must(t, err)
	foreign, err := proof.NewKey("other/node/n1", b.key.Public())
	must(t, err)
	text, err := proof.Checkpoint{Cluster: cluster, Size: 1, Root: b.root(1)}.Sign(s)
	must(t, err)
	if _, _, err := proof.Open(text, proof.Keys{foreign}); !errors.Is(err, proof.ErrSignature) {
		t.Errorf("a node of another cluster: %v", err)
	}
}

func TestCheckpointHasOneForm(t *testing.T) {
	b := newBook(t, 1)
	k, err := proof.NewKey("demo/node/n1", b.key.Public())
	must(t, err)
	s, err := proof.NewSigner("demo/node/n1", b.key)
	must(t, err)
	root := b.root(1).String()
	for _, text := range []string{
		"demo/lifecycle-log\n01\n" + root + "\n", "demo/lifecycle-log\n1\n" + root + "\nmore\n", "demo/lifecycle-log\n-1\n" + root + "\n",
		"demo/other\n1\n" + root + "\n", "/lifecycle-log\n1\n" + root + "\n", "demo/lifecycle-log\n1\nAAAA\n", "demo/lifecycle-log\n99999999999999999999\n" + root + "\n",
	} {
		signed, err := note.Sign(&note.Note{Text: text}, s)
		must(t, err)
		if _, _, err := proof.Open(string(signed), proof.Keys{k}); !errors.Is(err, proof.ErrCheckpoint) {
			t.Errorf("%q: %v", text, err)
		}
	}
	for _, text := range []string{"", "no note", strings.Repeat("x", 1<<20)} {
		if _, _, err := proof.Open(text, proof.Keys{k}); !errors.Is(err, proof.ErrCheckpoint) {
			t.Errorf("%.20q: %v", text, err)
		}
	}
	good := b.sign(1)
	if _, _, err := proof.Open(strings.Replace(good, "\n1\n", "\n2\n", 1), proof.Keys{k}); !errors.Is(err, proof.ErrSignature) {
		t.Errorf("another size under the signature: %v", err)
	}
}

func TestKeysComeBack(t *testing.T) {
	b := newBook(t, 0)
	k, err := keyOf(b.cert, b.roots)
	must(t, err)
	keys, err := proof.ParseKeys([]byte("# nodes\n\n" + k.String() + "\n"))
	if err != nil || len(keys) != 1 || keys[0].String() != k.String() || keys.String() != "demo/node/n1" {
		t.Fatalf("%v, %v", keys, err)
	}
	if (proof.Keys{}).String() != "none" {
		t.Error("no keys have a name")
	}
	other, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	must(t, err)
	if _, err := proof.NewKey("demo/node/n1", other.Public()); !errors.Is(err, proof.ErrKey) {
		t.Errorf("P-384: %v", err)
	}
	if _, err := proof.NewSigner("a b", b.key); !errors.Is(err, proof.ErrKey) {
		t.Errorf("a name with a space: %v", err)
	}
	text := k.String()
	for _, bad := range []string{"x", "a+b", "a+b+c", strings.Replace(text, "demo", "dem0 ", 1), text[:len(text)-4], strings.Replace(text, "+", "+0", 1), strings.Repeat(text+"\n", 1025)} {
		if _, err := proof.ParseKeys([]byte(bad)); !errors.Is(err, proof.ErrKey) {
			t.Errorf("%.40q: %v", bad, err)
		}
	}
	stranger := vaulttest.NewAuthority(t, cluster)
	c, err := stranger.IssueNode(pki.ID{Cluster: cluster, Role: "user", Name: "bo"}, b.key.Public(), nil, time.Now())
	must(t, err)
	for _, der := range [][]byte{c.Raw, nil, b.cert} { // a user's, nothing, another authority's
		if _, err := keyOf(der, pki.Trusted{stranger.Certificate}); !errors.Is(err, proof.ErrKey) {
			t.Errorf("%d bytes: %v", len(der), err)
		}
	}
}

func keyOf(der []byte, trusted pki.Trusted) (proof.Key, error) {
	keys, err := proof.KeysOf([][]byte{der}, trusted)
	if err != nil {
		return proof.Key{}, err
	}
	return keys[0], nil
}

// TestAFormerAuthorityIsEnough: who knows it verifies what nodes of the next one signed, by the word between them.
func TestAFormerAuthorityIsEnough(t *testing.T) {
	b, next := newBook(t, 0), vaulttest.NewAuthority(t, cluster)
	word, err := b.ca.VouchFor(next.Certificate)
	must(t, err)
	node, err := next.IssueNode(pki.ID{Cluster: cluster, Role: "node", Name: "n2"}, newKey(t).Public(), nil, time.Now())
	must(t, err)
	third := vaulttest.NewAuthority(t, cluster)
	second, err := next.VouchFor(third.Certificate)
	must(t, err)
	later, err := third.IssueNode(pki.ID{Cluster: cluster, Role: "node", Name: "n2"}, newKey(t).Public(), nil, time.Now())
	must(t, err)
	for name, c := range map[string]struct {
		certificates [][]byte
		trusted      pki.Trusted
		ok           bool
	}{
		"with its word":          {[][]byte{node.Raw, word.Raw}, b.roots, true},
		"without":                {[][]byte{node.Raw}, b.roots, false},
		"who knows the next":     {[][]byte{node.Raw, word.Raw}, pki.Trusted{next.Certificate}, true},
		"who knows neither":      {[][]byte{node.Raw, word.Raw}, pki.Trusted{vaulttest.NewAuthority(t, cluster).Certificate}, false},
		"two words, the first":   {[][]byte{word.Raw, second.Raw, later.Raw}, b.roots, true},
		"two words, the second":  {[][]byte{word.Raw, second.Raw, later.Raw}, pki.Trusted{next.Certificate}, true},
		"two words, the third":   {[][]byte{word.Raw, second.Raw, later.Raw}, pki.Trusted{third.Certificate}, true},
		"a node of a former one": {[][]byte{word.Raw, second.Raw, node.Raw}, pki.Trusted{third.Certificate}, false},
		"a self-made word":       {[][]byte{node.Raw, next.Certificate.Raw}, b.roots, false},
		"a node as authority":    {[][]byte{node.Raw, b.cert}, b.roots, false},
	} {
		if keys, err := proof.KeysOf(c.certificates, c.trusted); (err == nil) != c.ok || c.ok && len(keys) != 1 {
			t.Errorf("%s: %v, %v", name, keys, err)
		}
	}
}

// TestStretch: what is proven is exactly that stretch of exactly that tree.
func TestStretch(t *testing.T) {
	b := newBook(t, 70)
	leaves := make([]tlog.Hash, len(b.records))
	for i, r := range b.records {
		leaves[i] = tlog.RecordHash(r)
	}
	property.Check(t, func(rt *rapid.T) {
		size := rapid.Uint64Range(0, 70).Draw(rt, "size")
		to := rapid.Uint64Range(0, size).Draw(rt, "to")
		from := rapid.Uint64Range(0, to).Draw(rt, "from")
		p, err := proof.ProveStretch(from, to, size, b)
		if err != nil {
			rt.Fatal(err)
		}
		root := b.root(size)
		if err := p.Check(leaves[from:to], root); err != nil {
			rt.Fatalf("[%d, %d) of %d: %v", from, to, size, err)
		}
		if size == 0 {
			return
		}
		bad := p
		switch rapid.IntRange(0, 4).Draw(rt, "harm") {
		case 0:
			bad.Before = append(bad.Before[:len(bad.Before):len(bad.Before)], tlog.Hash{})
		case 1:
			bad.Size = to - 1 // wraps for 0
		case 2:
			bad.From = 80
		case 3:
			root[3] ^= 1
		case 4:
			if from == to {
				return
			}
			other := append([]tlog.Hash{}, leaves[from:to]...)
			other[rapid.IntRange(0, len(other)-1).Draw(rt, "which")][0] ^= 1
			if err := p.Check(other, root); !errors.Is(err, proof.ErrProof) {
				rt.Fatalf("another leaf: %v", err)
			}
			return
		}
		if err := bad.Check(leaves[from:to], root); !errors.Is(err, proof.ErrProof) {
			rt.Fatalf("%+v: %v", bad, err)
		}
	})
	if _, err := proof.ProveStretch(3, 2, 5, b); !errors.Is(err, proof.ErrProof) {
		t.Error(err)
	}
}

func FuzzVerifyNeverPanics(f *testing.F) {
	b := newBook(f, 3)
	f.Add(b.export(), b.sign(2))
	f.Add(b.prove("k0"), "")
	f.Fuzz(func(t *testing.T, file []byte, from string) {
		r, err := proof.Verify(bytes.NewReader(file), from, b.trust())
		if err == nil && (r.Checkpoint.Cluster != cluster || len(r.Signers) == 0) {
			t.Fatalf("believed without a signature: %+v", r)
		}
	})
}

func FuzzParseKeysNeverPanics(f *testing.F) {
	b := newBook(f, 0)
	k, err := keyOf(b.cert, b.roots)
	must(f, err)
	f.Add([]byte(k.String()))
	f.Fuzz(func(t *testing.T, data []byte) {
		keys, err := proof.ParseKeys(data)
		for _, k := range keys {
			if again, err := proof.ParseKey(k.String()); err != nil || again.String() != k.String() {
				t.Fatalf("%s: %v", k, err)
			}
		}
		if err != nil && !errors.Is(err, proof.ErrKey) {
			t.Fatal(err)
		}
	})
}

// TestAFormerNodesCheckpoint: another has its name and signs the log now, which says whose key the earlier checkpoint is signed with.
func TestAFormerNodesCheckpoint(t *testing.T) {
	certify := func(b *book, key *ecdsa.PrivateKey) {
		spki, err := x509.MarshalPKIXPublicKey(key.Public())
		must(t, err)
		b.add(fsm.Event{Action: "node.certify", Subject: "node/n1", Detail: "certificate=sha256:00 key=" + base64.StdEncoding.EncodeToString(spki)})
	}
	replaced := func(b *book, detail string) (kept string) {
		former := *b
		former.key = newKey(t)
		certify(b, former.key)
		b.add(fsm.Event{Action: "key.create", Subject: "key/a"})
		former.records, former.stored = b.records, b.stored
		kept = former.sign(2)
		b.add(fsm.Event{Action: "node.remove", Subject: "node/n1", Detail: detail})
		certify(b, b.key)
		return kept
	}
	for name, c := range map[string]struct {
		detail string
		named  int
		other  error // against another log that names the same nodes
	}{"removed": {"", 2, nil}, "stolen": {"stolen", 1, proof.ErrSignature}} {
		b := newBook(t, 0)
		kept := replaced(b, c.detail)
		r, err := proof.Verify(bytes.NewReader(b.export()), kept, b.trust())
		if err != nil || r.From != 2 || len(r.Nodes) != c.named {
			t.Errorf("%s: from %d, %v, %v", name, r.From, r.Nodes, err)
		}
		silent := newBook(t, 4)
		if _, err := proof.Verify(bytes.NewReader(silent.export()), kept, silent.trust()); !errors.Is(err, proof.ErrSignature) {
			t.Errorf("%s: a log that does not name the node: %v", name, err)
		}
		forged := newBook(t, 0)
		forged.key, forged.cert, forged.roots = b.key, b.cert, b.roots
		for i, data := range b.records {
			e, err := fsm.DecodeEvent(data)
			must(t, err)
			if i == 1 {
				e.Reason = "nothing happened"
			}
			forged.add(e)
		}
		_, err = proof.Verify(bytes.NewReader(forged.export()), kept, b.trust())
		var f *proof.Finding
		if c.other != nil && !errors.Is(err, c.other) || c.other == nil && !errors.As(err, &f) {
			t.Errorf("%s: a rewritten log: %v", name, err)
		}
	}
}

// TestKeysOutliveTheAuthority: who knows only the next authority, and the nodes' keys, verifies what was exported under the former one.
func TestKeysOutliveTheAuthority(t *testing.T) {
	b := newBook(t, 3)
	k, err := keyOf(b.cert, b.roots)
	must(t, err)
	next := pki.Trusted{vaulttest.NewAuthority(t, cluster).Certificate}
	var f *proof.Finding
	if _, err := proof.Verify(bytes.NewReader(b.export()), "", proof.Trust{Roots: next}); !errors.As(err, &f) || !strings.Contains(err.Error(), "--keys") {
		t.Errorf("without keys: %v", err)
	}
	if _, err := proof.Verify(bytes.NewReader(b.export()), "", proof.Trust{Roots: next, Keys: proof.Keys{k}}); err != nil {
		t.Errorf("with them: %v", err)
	}
	other, err := proof.NewKey("demo/node/n1", newKey(t).Public())
	must(t, err)
	if _, err := proof.Verify(bytes.NewReader(b.export()), "", proof.Trust{Roots: next, Keys: proof.Keys{other}}); !errors.As(err, &f) {
		t.Errorf("with another node's: %v", err)
	}
}
