package transit_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// importRoot gives the cluster an imported root. Its key signs nothing in these tests, so it has no real material.
func (w *world) importRoot(name fsm.KeyName) {
	key := vaulttest.NewKey(w.t)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	w.must(nil, err)
	const id = "00000000-0000-4000-8000-000000000001"
	w.Propose(fsm.ImportKey{ImportKey: "n1/" + id, Key: fsm.CreateKey{
		ID: id, Name: name, Algorithm: string(hsm.ECDSAP256), Issues: fsm.IssuesX509,
		Material: fsm.Material{Generation: 1, PublicKey: public, Blob: []byte(id), MAC: make([]byte, 32)},
	}})
	root := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Old Root"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	w.must(nil, err)
	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	w.must(w.admin.SetIssuer(w.t.Context(), &vaultpb.SetIssuerRequest{Name: string(name), Chain: string(chain)}))
}

func TestASerialFromBeforeTheImportIsRevoked(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.importRoot("pki/old")
	w.must(w.admin.SetTemplate(t.Context(), &vaultpb.SetTemplateRequest{
		Name: "pki/old", Template: &vaultpb.Template{Name: "web", Names: []string{"dns:*.example.com"}, Usages: []string{"server"}},
	}))
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{
		Add: []*vaultpb.Grant{{Who: "user", Actions: []string{"issue"}, Path: "pki/old"}},
	}))
	web, _ := w.Node("n1").Control.State().Issuers().Of("pki/old").Template("web")
	for _, serial := range []string{"abcd", "abce"} { // the second makes the state forget the first
		w.Propose(fsm.Issue{Template: web.Revision, Issued: fsm.Issued{
			Key: "pki/old", Version: 1, Serial: serial, Template: "web", Names: []string{"dns:a.example.com"},
			NotAfter: fsm.TimeOf(time.Now().Add(-time.Hour)), Certificate: []byte("expired"),
		}})
	}
	for _, who := range []string{"user", "owner"} {
		w.expect(200, "abcd has already expired", who, "PUT", "pki/old/revoke", `{"serial_number": "ab:cd"}`)
	}

	const earlier = `{"serial_number": "12:34"}`
	w.expect(403, "", "user", "PUT", "pki/old/revoke", earlier)
	w.expect(404, "", "owner", "LIST", "pki/old/certs/revoked", "")
	for range 2 {
		if got := w.expect(200, "", "owner", "PUT", "pki/old/revoke", earlier); got["state"] != "revoked" {
			t.Errorf("the answer is %v", got)
		}
	}
	if got := w.expect(200, "", "owner", "LIST", "pki/old/certs/revoked", ""); fmt.Sprint(got["keys"]) != "[12:34]" {
		t.Errorf("the revoked certificates are %v", got)
	}
}

func TestAnSSHSerialIsHexadecimal(t *testing.T) {
	t.Parallel()
	w := start(t)
	public, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	w.must(nil, err)
	const id = "00000000-0000-4000-8000-000000000001"
	w.Propose(fsm.ImportKey{ImportKey: "n1/" + id, Key: fsm.CreateKey{
		ID: id, Name: "old", Algorithm: string(hsm.ECDSAP256), Issues: fsm.IssuesSSH,
		Material: fsm.Material{Generation: 1, PublicKey: public, Blob: []byte(id), MAC: make([]byte, 32)},
	}})
	issued := w.expect(200, "", "user", "PUT", "ssh/sign/staff", fmt.Sprintf(`{"public_key": %q}`, w.sshCA()))
	for _, c := range []struct{ mount, serial string }{{"old", "10"}, {"ssh", fmt.Sprint(issued["serial_number"])}} {
		got := w.expect(200, "", "owner", "PUT", c.mount+"/revoke", fmt.Sprintf(`{"serial_number": %q}`, c.serial))
		if got["state"] != "revoked" {
			t.Errorf("%s: the answer is %v", c.mount, got)
		}
		listed := w.expect(200, "", "owner", "LIST", c.mount+"/certs/revoked", "")
		if strings.ReplaceAll(fmt.Sprint(listed["keys"]), ":", "") != "["+c.serial+"]" {
			t.Errorf("%s: the revoked certificates are %v", c.mount, listed)
		}
	}
	if w.Node("n1").Control.State().Issuers().Issued("old", "16") == nil {
		t.Error("the serial number 0x10 is not revoked")
	}
}
