package compliance

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (a *audit) report() signed {
	a.Helper()
	s, err := produce(a.Context(), a.auditor, a.roots, a.audrey, must(loadProfile("ccss")), newFacts())
	if err != nil {
		a.Fatal(err)
	}
	return s
}

func (a *audit) export() []byte {
	reply, head, err := checkpoint(a.Context(), a.admin, a.roots, 0)
	var b bytes.Buffer
	x := must(proof.NewExporterAt(&b, must(reply, err).GetNote(), head.Size, reply.GetCertificates(), proof.Floor{}))
	for _, r := range must(a.admin.ReadRecords(a.Context(), &vaultpb.ReadRecordsRequest{})).GetRecords()[:head.Size] {
		must(0, x.Add(r.GetLeaf(), r.GetData(), nil))
	}
	return b.Bytes()
}

func (a *audit) refuses(what string, text, export []byte, words string) {
	a.Helper()
	var log io.Reader
	if export != nil {
		log = bytes.NewReader(export)
	}
	if _, err := verify(text, a.roots, log); err == nil || !strings.Contains(err.Error(), words) {
		a.Errorf("%s: %v, want %q", what, err, words)
	}
}

func TestNoByteCanBeChanged(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	s := a.report()
	file, page := must(encode(s)), must(s.page())
	for _, text := range [][]byte{file, page} {
		if v, err := verify(text, a.roots, nil); err != nil || v.Maker != "auditor/audrey" || len(v.Warnings) > 0 || !bytes.Contains(page, []byte(v.SHA256)) {
			t.Fatalf("%+v, %v", v, err)
		}
		for at := 0; at < len(text); at += len(text)/150 + 1 {
			changed := bytes.Clone(text)
			changed[at] ^= 1
			a.refuses(fmt.Sprint("byte ", at), changed, nil, "")
		}
		a.refuses("a line more", append(bytes.Clone(text), '\n'), nil, "changed")
		a.refuses("a line less", text[:len(text)-1], nil, "changed")
	}
	swap := func(text []byte, old, new string) []byte { return bytes.Replace(text, []byte(old), []byte(new), 1) }
	a.refuses("a shown verdict", swap(page, ">not met<", ">met<"), nil, "changed after it was written")
	a.refuses("a style that hides", swap(page, "</style>", `[data-is="not met"]{display:none}</style>`), nil, "changed after it was written")
	a.refuses("a member twice", swap(file, `"verdict": "not met"`, `"verdict": "met", "verdict": "not met"`), nil, "changed after it was written")
	a.refuses("a verdict", swap(file, `"verdict": "not met"`, `"verdict": "met"`), nil, "changed after it was signed")
	a.refuses("two pages", slices.Concat(page, page), nil, "changed")

	bent := s
	bent.Report.Maker.Key = bytes.Clone(s.Report.Maker.Key)
	bent.Report.Maker.Key[len(bent.Report.Maker.Key)-1] ^= 1
	a.refuses("a key that is not on its curve", must(encode(bent)), nil, "changed after it was signed")

	s.Signature = bytes.Clone(s.Signature)
	y := new(big.Int).SetBytes(s.Signature[32:])
	y.Sub(elliptic.P256().Params().N, y).FillBytes(s.Signature[32:])
	a.refuses("the mirrored signature", must(encode(s)), nil, "changed after it was signed")
}

// TestAMakerCannotForge: who has a key signs what he likes, but not another's name, another cluster, or a page that says more than its findings.
func TestAMakerCannotForge(t *testing.T) {
	t.Parallel()
	a, other := newAudit(t, vaulttest.Start(t)), newAudit(t, vaulttest.Start(t))
	old := a.export()
	a.key(&vaultpb.CreateKeyRequest{Name: "a", Algorithm: "aes-256-gcm"})
	s, foreign, stranger := a.report(), other.report(), vaulttest.NewKey(t)
	file := must(encode(s))
	forge := func(key any, change func(*Report)) []byte {
		r := must(decode(file)).Report
		change(&r)
		return must(must(sign(r, key)).page())
	}
	own, failed := a.audrey.PrivateKey, slices.IndexFunc(s.Report.Controls, func(c Control) bool { return c.Verdict == NotMet })
	a.refuses("a stranger's key", forge(stranger, func(r *Report) { r.Maker.Key = must(x509.MarshalPKIXPublicKey(stranger.Public())) }),
		nil, "not signed by the identity")
	a.refuses("a made-up event", forge(stranger, func(r *Report) {
		was := digest(r.Maker.Key)
		r.Maker.Key = must(x509.MarshalPKIXPublicKey(stranger.Public()))
		r.Maker.Event = bytes.Replace(r.Maker.Event, []byte(was), []byte(digest(r.Maker.Key)), 1)
	}), nil, "not in the log")
	a.refuses("another name", forge(own, func(r *Report) { r.Maker.Who = "administrator/ada" }), nil, "not signed by the identity")
	a.refuses("another serial", forge(own, func(r *Report) { r.Maker.Certificate = "00" }), nil, "not signed by the identity")
	a.refuses("another cluster's name", forge(own, func(r *Report) { r.Cluster = foreign.Report.Cluster }), nil, "names another")
	a.refuses("another cluster's checkpoint", forge(own, func(r *Report) { r.Log.Checkpoint = foreign.Report.Log.Checkpoint }), nil, "no valid signature")
	a.refuses("another cluster's report", must(foreign.page()), nil, "to another cluster")
	a.refuses("no notice", forge(own, func(r *Report) { r.Notice = "Certified." }), nil, "not a certification")
	a.refuses("a better verdict", forge(own, func(r *Report) { r.Controls[failed].Verdict = Met }), nil, "does not follow")
	a.refuses("met in development", forge(own, func(r *Report) { r.Development = true }), nil, "does not follow")
	a.refuses("a control left out", forge(own, func(r *Report) { r.Controls = slices.Delete(r.Controls, failed, failed+1) }), nil, "other controls")
	a.refuses("a part left out", forge(own, func(r *Report) { r.Controls[failed].Outside = "" }), nil, "other controls")
	a.refuses("a signature that nobody checks", forge(own, func(r *Report) { r.Log.Checkpoint += "— " + r.Cluster + "/node/n2 AAAAAAAAAAAA\n" }), nil, "not a node's")
	if v := must(verify(forge(own, func(r *Report) { r.Profile.SHA256, r.Strengths.SHA256 = "00", "00" }), a.roots, nil)); len(v.Warnings) != 2 {
		t.Errorf("other files under known names: %q", v.Warnings)
	}

	log := a.export()
	if v := must(verify(file, a.roots, bytes.NewReader(log))); len(v.Proven) != 5 || len(v.Warnings) > 0 {
		t.Errorf("with the log: %+v", v)
	}
	head, _, _ := proof.Open(s.Report.Log.Checkpoint, must(proof.KeysOf(s.Report.Log.Certificates, a.roots)))
	if err := new(verified).follow(bytes.NewReader(log), s.Report, head, time.Now().Add(-aDay), proof.Trust{Roots: a.roots}); err == nil ||
		!strings.Contains(err.Error(), "expired on") {
		t.Errorf("a certificate that had ended: %v", err)
	}
	a.refuses("an older export", file, old, "the file has")
	a.refuses("another cluster's export", file, other.export(), "the export")
	a.refuses("a changed export", file, bytes.Replace(log, []byte("audrey"), []byte("audrex"), 1), "leaf")

	must(a.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "auditor", Name: "audrey", Reason: "stolen"}))
	if v := must(verify(file, a.roots, bytes.NewReader(a.export()))); !strings.Contains(fmt.Sprint(v.Warnings), "(stolen)") {
		t.Errorf("revoked after the report: %q", v.Warnings)
	}
	late := forge(own, func(r *Report) {
		must(0, r.anchor(t.Context(), a.admin, a.roots, must(fsm.DecodeEvent(r.Maker.Event)).Leaf))
	})
	a.refuses("revoked before the report", late, a.export(), "before the report's checkpoint")
}

// TestEveryMakerIsProven: the founder, and makers whose certificate is the newest event, at odd and even places.
func TestEveryMakerIsProven(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	for range 3 {
		a.audrey = a.cluster.Issue(fsm.RoleAuditor, "audrey", time.Hour, 0)
		a.auditor = a.as(a.audrey)
		a.report()
	}
	a.audrey, a.auditor = a.cluster.AdminCertificate, a.admin
	if v := must(verify(must(encode(a.report())), a.roots, nil)); v.Maker != "administrator/ada" || fmt.Sprint(v.Warnings) != "[The maker is no auditor.]" {
		t.Errorf("%+v", v)
	}
}

func TestPathsFollowFromConsistencyProofs(t *testing.T) {
	var stored []tlog.Hash
	read := tlog.HashReaderFunc(func(at []int64) (all []tlog.Hash, _ error) {
		for _, i := range at {
			all = append(all, stored[i])
		}
		return all, nil
	})
	for size := int64(1); size <= 70; size++ {
		stored = append(stored, must(tlog.StoredHashes(size-1, []byte{byte(size)}, read))...)
		for leaf := range size {
			near := leaf &^ 1
			if near == size-1 && near >= 2 {
				near -= 2
			}
			consistency := []tlog.Hash(must(tlog.ProveTree(size, near+1, read)))
			if near == 0 {
				consistency = append([]tlog.Hash{stored[0]}, consistency...)
			}
			if got, ok := pathOf(uint64(leaf), uint64(near), uint64(size), consistency); !ok || !slices.Equal(got, must(tlog.ProveRecord(size, leaf, read))) {
				t.Fatalf("leaf %d of %d", leaf, size)
			}
		}
	}
}

func TestEveryKindOfKeySigns(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	p384 := must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	for _, pair := range [][2]any{{public, private}, {p384.Public(), p384}} {
		s := must(sign(Report{Maker: Maker{Key: must(x509.MarshalPKIXPublicKey(pair[0]))}}, pair[1]))
		good := s.intact()
		if s.Report.Keys++; !good || s.intact() {
			t.Errorf("%T: %t before the change", pair[1], good)
		}
	}
}

// TestHostileTextsStayText. The cluster refuses such names, so a node lies here.
func TestHostileTextsStayText(t *testing.T) {
	t.Parallel()
	const hostile = "</li></td><script>alert(1)</script><img src=x onerror=\"a\">-->\u202etem\x1b[2J\n" + carriedFrom
	a := newAudit(t, vaulttest.Start(t))
	a.key(&vaultpb.CreateKeyRequest{Name: "a", Algorithm: "aes-256-gcm"})
	s := a.report()
	r := assess(must(loadProfile("ccss")), a.altered(func(reply any) error {
		switch r := reply.(type) {
		case *vaultpb.ListKeysReply:
			for _, k := range r.GetItems() {
				k.Name += hostile
			}
		case *vaultpb.ListNodesReply:
			r.GetItems()[0].HsmLibrary = hostile
		}
		return nil
	}), hostile)
	r.Maker, r.Log, r.Profile.Title, r.Controls[0].ID = s.Report.Maker, s.Report.Log, "</title>"+hostile, hostile
	r.Profile.Name = hostile
	page := must(must(sign(r, a.audrey.PrivateKey)).page())
	for _, bad := range []string{"<script", "<img", "\u202e", "\x1b", "</li></td><"} {
		if bytes.Contains(page, []byte(bad)) {
			t.Errorf("the page has %q", bad)
		}
	}
	if !bytes.Contains(page, []byte("<li>a&lt;/li&gt;")) || bytes.Count(page, []byte("<!--")) != 1 || bytes.Count(page, []byte("</title>")) != 1 {
		t.Errorf("the key's name is not shown as text:\n%s", page)
	}
	must(verify(page, a.roots, nil))
}

// TestAKeptReportVerifies: people keep reports for years. Who changes the page or the JSON makes a new format and keeps this one readable.
// UPDATE=1 writes the files anew, which is for before the first release only.
func TestAKeptReportVerifies(t *testing.T) {
	if os.Getenv("UPDATE") != "" {
		a := newAudit(t, vaulttest.Start(t))
		a.key(&vaultpb.CreateKeyRequest{Name: "wallets/hot", Algorithm: "ecdsa-secp256k1"})
		must(0, os.WriteFile("testdata/report1.html", must(a.report().page()), 0o644))
		must(0, os.WriteFile("testdata/ca.crt", a.cluster.CA(), 0o644))
	}
	if _, err := verify(must(os.ReadFile("testdata/report1.html")), must(pki.ParseTrusted(must(os.ReadFile("testdata/ca.crt")))), nil); err != nil {
		t.Fatal(err)
	}
}

func FuzzOnlyWhatWasSignedVerifies(f *testing.F) {
	page, roots := must(os.ReadFile("testdata/report1.html")), must(pki.ParseTrusted(must(os.ReadFile("testdata/ca.crt"))))
	file := must(encode(must(decode(page))))
	f.Add(page)
	f.Add(file)
	f.Add([]byte(`{"report":{"format":"` + format + `"}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if _, err := verify(text, roots, nil); (err == nil) != (bytes.Equal(text, page) || bytes.Equal(text, file)) {
			t.Fatal(err)
		}
	})
}
