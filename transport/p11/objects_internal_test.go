package p11

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/smallstep/pkcs7"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAttributes(t *testing.T) {
	w := start(t, nil)
	w.create("r", "rsa-2048", "")
	w.create("e", "ecdsa-p256", "")
	p := w.open()
	r, e := p.one(ckoPrivateKey, "r@1"), p.one(ckoPrivateKey, "e@1")
	point, err := w.public("e", 1).(*ecdsa.PublicKey).Bytes()
	must(t, err)
	for object, want := range map[uint64]attributes{
		r:                          {ckaModulus: w.public("r", 1).(*rsa.PublicKey).N.Bytes(), ckaPublicExponent: {1, 0, 1}, ckaModulusBits: wire(2048)},
		e:                          {ckaSign: {1}, ckaSensitive: {1}, ckaExtractable: {0}, ckaNeverExtractable: {1}, ckaModifiable: {0}, ckaKeyType: wire(3)},
		p.one(ckoPublicKey, "e@1"): {ckaECPoint: append([]byte{4, 65}, point...), ckaECParams: {6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7}, ckaID: p.read(e, ckrOK, 20, ckaID)[ckaID]},
	} {
		for a, value := range want {
			if got := p.read(object, ckrOK, uint32(len(value)), a)[a]; !bytes.Equal(got, value) {
				t.Errorf("attribute %x of object %d is %x, want %x", a, object, got, value)
			}
		}
	}
	for _, a := range []attribute{ckaValue, 0x123, 0x124, 0x125, 0x126, 0x127, 0x128} {
		if got := p.read(r, ckrAttributeSensitive, 999, a, ckaLabel); len(got) != 1 || string(got[ckaLabel]) != "r@1" {
			t.Errorf("beside the sensitive attribute %x: %v", a, got)
		}
	}
	p.read(e, ckrAttributeSensitive, 999, ckaValue)
	p.read(e, ckrAttributeTypeInvalid, 999, ckaModulus)
	p.read(e, ckrBufferTooSmall, 2, ckaLabel)
	p.call(ckrObjectHandleInvalid, "C_GetAttributeValue", p.session, 99, uint32(0))

	if found := p.find(wire(ckaSign, true, uint32(1), byte(0xff)), wire(ckaKeyType, true, uint32(8), ckkRSA)); !slices.Equal(found, []uint64{r}) {
		t.Errorf("keys that sign with RSA: %v", found)
	}
	if found := p.find(wire(attribute(0x172), true, uint32(1), true), class(ckoPrivateKey)); len(found) != 0 {
		t.Errorf("by an attribute that no object has: %v", found)
	}
	p.call(ckrOperationNotInitialized, "C_FindObjects", p.session, uint32(1))
	p.call(ckrOK, "C_FindObjectsInit", p.session, uint32(0))
	p.call(ckrOperationActive, "C_FindObjectsInit", p.session, uint32(0))
}

// TestEveryAttributeCanBeSought: a search must know the form of each attribute that an object has.
func TestEveryAttributeCanBeSought(t *testing.T) {
	dir := t.TempDir()
	w := start(t, func(c *Config) { c.Certificates = dir })
	w.create("r", "rsa-2048", "")
	w.create("e", "ecdsa-p256", "")
	write(t, dir, "e.pem", issue(t, "e", w.public("e", 1), nil, vaulttest.NewKey(t), 0, 1))
	objects, err := w.token.catalog.objects(t.Context())
	if must(t, err); len(objects) != 5 {
		t.Fatalf("%d objects", len(objects))
	}
	for _, o := range objects {
		for a, value := range o.attributes {
			if a.isBytes() == (a.width() != 0) || a.width() != 0 && int(a.width()) != len(value) {
				t.Errorf("attribute %x has the width %d and the value %x", a, a.width(), value)
			}
		}
	}
}

func TestWhichKeysAreOffered(t *testing.T) {
	w := start(t, nil)
	for name, algorithm := range map[string]string{"a": "ecdsa-p256", "b": "ecdsa-p256", "old": "ecdsa-p256", "edwards": "ed25519", "secret": "aes-256-gcm"} {
		w.create(name, algorithm, "")
	}
	w.change("old", 0, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	_, err := w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "foreign", Algorithm: "ecdsa-p256"})
	must(t, err)
	if got := w.open().labels(ckoPrivateKey); got != "a@1 b@1" {
		t.Errorf("the token has %s", got)
	}
	for name, want := range map[string]kind.Kind{"b": "", "old": kind.KeyState, "edwards": kind.Unsupported, "secret": kind.Unsupported, "foreign": kind.Denied} {
		cfg := w.token.cfg
		cfg.Keys = []string{"b", name}
		token := New(cfg)
		labels, err := token.Labels(t.Context())
		if len(labels) != 1 || !strings.HasPrefix(labels[0], "b@1 (id ") || kind.Of(err) != want {
			t.Errorf("b and %s: %v, %v", name, labels, err)
		}
		for range 2 {
			_, err := token.catalog.objects(t.Context())
			must(t, err)
		}
	}
	if n := strings.Count(w.logged(), "left off the token"); n != 4 {
		t.Errorf("four troubles are logged %d times", n)
	}

	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		if list, lists := reply.(*vaultpb.ListKeysReply); lists {
			list.Items[0].Versions = slices.Repeat(list.Items[0].Versions, maxVersions)
		}
		return reply, err
	})
	if _, err := w.token.Labels(t.Context()); kind.Of(err) != kind.Limit {
		t.Errorf("with too many versions: %v", err)
	}
}

// issue makes a certificate that is valid between two days, counted from now. Without an issuer it is an authority's.
func issue(t testing.TB, name string, public crypto.PublicKey, issuer *x509.Certificate, by crypto.Signer, from, to int) *x509.Certificate {
	t.Helper()
	c := &x509.Certificate{
		SerialNumber: big.NewInt(200), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().AddDate(0, 0, from), NotAfter: time.Now().AddDate(0, 0, to),
		BasicConstraintsValid: true, IsCA: issuer == nil,
	}
	if issuer == nil {
		issuer = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer, public, by)
	must(t, err)
	c, err = x509.ParseCertificate(der)
	must(t, err)
	return c
}

func write(t *testing.T, dir, name string, chain ...*x509.Certificate) {
	var text []byte
	for _, c := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
}

func TestCertificates(t *testing.T) {
	dir := t.TempDir()
	w := start(t, func(c *Config) { c.Certificates = dir })
	w.create("k", "ecdsa-p256", "")
	p, public, rootKey, otherKey := w.open(), w.public("k", 1), vaulttest.NewKey(t), vaulttest.NewKey(t)
	root := issue(t, "root", rootKey.Public(), nil, rootKey, -9, 9)
	old, renewed := issue(t, "k", public, root, rootKey, -5, 1), issue(t, "k", public, root, rootKey, -1, 5)

	write(t, dir, "other.pem", issue(t, "k", otherKey.Public(), root, rootKey, -1, 9), issue(t, "root", otherKey.Public(), nil, otherKey, -9, 99))
	write(t, dir, "k.txt", old)
	if got := p.labels(ckoCertificate); got != "" {
		t.Errorf("without a certificate of its key the token has %s", got)
	}
	write(t, dir, "old.crt", old, root)
	first := p.one(ckoCertificate, "k@1")
	write(t, dir, "renewed.pem", renewed, root)
	write(t, dir, "a-future.pem", issue(t, "k", public, root, rootKey, 3, 8))
	write(t, dir, "empty.pem")
	write(t, dir, "huge.pem", slices.Repeat([]*x509.Certificate{root}, maxCertificateFile/len(root.Raw))...)
	must(t, syscall.Mkfifo(filepath.Join(dir, "pipe.pem"), 0o600))
	if got := p.labels(ckoCertificate); got != "k@1 CN=root" {
		t.Errorf("the token has %s", got)
	}
	id := p.read(p.one(ckoPrivateKey, "k@1"), ckrOK, 20, ckaID)[ckaID]
	byID, bySubject := p.find(class(ckoCertificate), has(ckaID, id)), p.find(has(ckaSubject, renewed.RawIssuer), has(ckaSerialNumber, []byte{2, 2, 0, 200}))
	for object, want := range map[uint64]*x509.Certificate{first: old, byID[0]: renewed, bySubject[0]: root} {
		if got := p.read(object, ckrOK, 9999, ckaValue)[ckaValue]; !bytes.Equal(got, want.Raw) || first == byID[0] {
			t.Errorf("object %d is not the certificate of %s until %v", object, want.Subject, want.NotAfter)
		}
	}
	w.says("empty.pem", "no PEM certificate")
	w.says("huge.pem", "larger than")
	w.says("pipe.pem", "no regular file")

	for _, name := range []string{"x.pem", "y.pem", "z.pem"} {
		write(t, dir, name, slices.Repeat([]*x509.Certificate{root}, maxCertificates/3)...)
	}
	p.one(ckoCertificate, "k@1")
	w.says("more than 1000")
}

func FuzzCertificatesNeverPanic(f *testing.F) {
	key := vaulttest.NewKey(f)
	f.Add(issue(f, "k", key.Public(), nil, key, 0, 1).Raw)
	f.Fuzz(func(_ *testing.T, der []byte) {
		_, _ = textfile.Certificates(der)
		_, _ = newVersion("k", nil, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
		if all, err := textfile.Certificates(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})); err == nil {
			certificateObjects([]*version{{info: all[0].RawSubjectPublicKeyInfo}}, all, time.Now())
		}
	})
}

func TestCertificateFilesAsCAsNameThem(t *testing.T) {
	key := vaulttest.NewKey(t)
	c := issue(t, "root", key.Public(), nil, key, -1, 1)
	bundle, err := pkcs7.DegenerateCertificate(c.Raw)
	must(t, err)
	for name, content := range map[string][]byte{"a.cer": c.Raw, "A.CRT": c.Raw, "a.der": c.Raw, "a.p7b": bundle, "a.p7c": bundle} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		w := start(t, func(c *Config) { c.Certificates = dir })
		w.create("k", "ecdsa-p256", "")
		write(t, dir, "k.pem", issue(t, "k", w.public("k", 1), c, key, -1, 1))
		write(t, dir, "k.pem.old", c)
		if got := w.open().labels(ckoCertificate); got != "k@1 CN=root" {
			t.Errorf("with %s the token has %s", name, got)
		}
		w.says("k.pem.old")
	}
}

func TestTheChainPrefersACrossSignedIssuerAndHasNoLoop(t *testing.T) {
	oldKey, newKey, key := vaulttest.NewKey(t), vaulttest.NewKey(t), vaulttest.NewKey(t)
	oldRoot, newRoot := issue(t, "old", oldKey.Public(), nil, oldKey, -9, 9), issue(t, "new", newKey.Public(), nil, newKey, -9, 99)
	cross := func(root, by *x509.Certificate, byKey crypto.Signer, days int) *x509.Certificate {
		draft := *root
		draft.NotAfter = time.Now().AddDate(0, 0, days)
		der, err := x509.CreateCertificate(rand.Reader, &draft, by, root.PublicKey, byKey)
		must(t, err)
		c, err := x509.ParseCertificate(der)
		must(t, err)
		return c
	}
	forward, back, expired := cross(newRoot, oldRoot, oldKey, 5), cross(oldRoot, newRoot, newKey, 5), cross(newRoot, oldRoot, oldKey, -1)
	leaf, other := issue(t, "k", key.Public(), newRoot, newKey, -1, 1), issue(t, "j", vaulttest.NewKey(t).Public(), oldRoot, oldKey, -1, 1)
	for want, folder := range map[string][]*x509.Certificate{
		"k<new new<old old<old":       {leaf, newRoot, forward, oldRoot},
		"k<new new<new":               {leaf, expired, newRoot, oldRoot},
		"k<new j<old new<old old<old": {leaf, other, back, forward, newRoot, oldRoot},
		"k<new j<old new<old":         {leaf, other, back, forward},
	} {
		var got []string
		versions := []*version{{info: leaf.RawSubjectPublicKeyInfo}, {info: other.RawSubjectPublicKeyInfo}}
		for _, o := range certificateObjects(versions, folder, time.Now()) {
			c, err := x509.ParseCertificate(o.attributes[ckaValue])
			must(t, err)
			got = append(got, c.Subject.CommonName+"<"+c.Issuer.CommonName)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
