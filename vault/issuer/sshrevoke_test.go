package issuer_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// importedWorld has the imported SSH CA "ca", and the copy of its key with which it signed before.
type importedWorld struct {
	signingWorld
	former ssh.Signer
}

func startImported(t *testing.T, level uint32) importedWorld {
	w := importedWorld{signingWorld: startSigningAt(t, level)}
	key := vaulttest.NewKey(t)
	to, err := w.Keys.CreateImportKey(t.Context(), w.Admin, "ca", hsm.ECDSAP256, hsm.FormRSA)
	w.want(err, "")
	public, _ := x509.ParsePKIXPublicKey(to.PublicKey)
	private, _ := x509.MarshalPKCS8PrivateKey(key)
	wrapped, err := keywrap.WrapRSA(public.(*rsa.PublicKey), private)
	w.want(err, "")
	_, _, err = w.Keys.Import(t.Context(), w.Admin, vaulttest.Request(),
		vault.NewKey{Name: "ca", Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesSSH}, vault.Wrapped{ImportKey: to.ID, Bytes: wrapped})
	w.want(err, "")
	_, err = w.Issuers.Set(t.Context(), w.Admin, vaulttest.Request(), "ca", new("https://vault.example.com/ca/ca"), "")
	w.want(err, "")
	w.want(w.template("ca", sshStaff), "")
	w.former, err = ssh.NewSignerFromKey(key)
	w.want(err, "")
	return w
}

// earlier signs a certificate without an expiry, as ssh-keygen does by default.
func (w importedWorld) earlier(key string, serial uint64, id string) *ssh.Certificate {
	public, _, _, _, err := ssh.ParseAuthorizedKey([]byte(key))
	w.want(err, "")
	c := &ssh.Certificate{Key: public, Serial: serial, KeyId: id, CertType: ssh.UserCert, ValidBefore: ssh.CertTimeInfinity}
	c.ValidPrincipals = []string{"deploy"}
	w.want(c.SignCert(rand.Reader, w.former), "")
	return c
}

func (w importedWorld) revoke(c policy.Principal, r issuer.Revocation) (warning string, _ error) {
	r.Issuer = "ca"
	done, err := w.Issuers.Revoke(w.t.Context(), c, vaulttest.Request(), r)
	return done.Warning, err
}

func (w importedWorld) wantRevokes(c policy.Principal, r issuer.Revocation, warns string) {
	w.t.Helper()
	warning, err := w.revoke(c, r)
	if w.want(err, ""); !strings.Contains(warning, warns) {
		w.t.Errorf("the warning is %q, want %q", warning, warns)
	}
}

func (w importedWorld) wantAdmitted(want bool, all ...*ssh.Certificate) {
	w.t.Helper()
	entries, err := krl.Parse(w.fetch("ca", "-/revoked.krl"))
	w.want(err, "")
	for _, c := range all {
		trusted := strings.Contains(string(w.fetch("ca", "-/ca.pub")), strings.TrimSpace(lineOf(c.SignatureKey)))
		if got := trusted && !krl.NewList(entries).Revokes(c); got != want {
			w.t.Errorf("certificate %d of %q is admitted: %t", c.Serial, c.KeyId, got)
		}
	}
}

func lineOf(key ssh.PublicKey) string { return string(ssh.MarshalAuthorizedKey(key)) }

func byFile(c *ssh.Certificate, cause fsm.Cause) issuer.Revocation {
	return issuer.Revocation{Certificate: lineOf(c), Cause: cause}
}

func krlOf(entries ...krl.Entry) issuer.Revocation {
	return issuer.Revocation{KRL: append(krl.Header(1, time.Now(), ""), krl.Sections(entries...)...)}
}

func TestARevokedKeyIDDoesNotStopNewCertificates(t *testing.T) {
	w, key := startImported(t, fsm.FeatureLevel), sshNewKey(t)
	lost, other, present := w.earlier(sshNewKey(t), 0, "bob"), w.earlier(sshNewKey(t), 0, "eve"), w.sshParsed(w.ssh(w.bob, "ca", key))
	_, err := w.revoke(w.bob, byFile(lost, ""))
	w.want(err, policy.ErrDenied.Error())
	_, err = w.revoke(w.Admin, issuer.Revocation{Serial: "0", ImportedVersion: 1})
	w.want(err, "identifies none")
	w.wantRevokes(w.Admin, byFile(lost, ""), `key ID "bob"; that also revokes certificates that the cluster has issued (1)`)
	w.wantAdmitted(false, lost, present)
	if c, err := w.Issuers.Certificate(t.Context(), w.Admin, "ca", fmt.Sprintf("%x", present.Serial)); err != nil || !c.Revoked() {
		t.Errorf("a certificate that servers refuse is listed as valid: %v", err)
	}
	next, err := w.ssh(w.bob, "ca", key)
	if w.wantAdmitted(true, other, w.sshParsed(next, err)); !strings.Contains(next.Warning, `key ID "bob#2"`) {
		t.Errorf("the warning is %q", next.Warning)
	}
}

func TestWhoseReportBansAKey(t *testing.T) {
	w, key := startImported(t, fsm.FeatureLevel), sshNewKey(t)
	w.create("ca/hosts", fsm.IssuesSSH, "ed25519", sshStaff)
	old, renewed := w.earlier(key, 1, "old"), w.earlier(key, 2, "renewed")
	hers := w.sshParsed(w.ssh(w.eve, "ca", key))
	w.wantRevokes(w.eve, byFile(hers, fsm.CauseKeyCompromise), "")
	w.wantRevokes(w.Admin, byFile(hers, "privilege-withdrawn"), "")
	w.wantRevokes(w.Admin, issuer.Revocation{Serial: "1", ImportedVersion: 1, Cause: fsm.CauseKeyCompromise}, "does not know the key")
	for _, ca := range []fsm.KeyName{"ca", "ca/hosts"} {
		planted := w.sshParsed(w.ssh(w.eve, "ca", string(w.fetch(ca, "-/ca.pub"))))
		w.wantRevokes(w.Admin, byFile(planted, fsm.CauseKeyCompromise), "it is the key of a CA")
	}
	w.wantAdmitted(true, renewed, w.earlier(string(w.fetch("ca/hosts", "-/ca.pub")), 3, "hosts"))
	w.wantRevokes(w.Admin, byFile(old, fsm.CauseKeyCompromise), "servers also refuse the key SHA256:")
	w.wantAdmitted(false, renewed)
	_, err := w.ssh(w.bob, "ca", key)
	w.want(err, "generate another key")
}

func TestAnImportedSSHCAAtLevel6(t *testing.T) {
	w := startImported(t, fsm.UnrecordedLevel-1)
	zero, numbered := w.earlier(sshNewKey(t), 0, "a"), w.earlier(sshNewKey(t), 5, "b")
	const raise = "conclave level raise 7"
	_, err := w.revoke(w.Admin, byFile(zero, ""))
	w.want(err, raise)
	_, err = w.revoke(w.Admin, krlOf(krl.OfKey(zero.Key)))
	w.want(err, raise)
	w.wantRevokes(w.Admin, byFile(numbered, fsm.CauseKeyCompromise), raise)
	w.rotate(time.Time{})
	_, _, err = w.Keys.Change(t.Context(), w.Admin, vaulttest.Request(),
		fsm.ChangeKey{Name: "ca", Version: 1, Action: fsm.ActionDeactivate, Reason: "replaced"})
	w.want(err, raise)
	w.wantAdmitted(true, zero)
	w.wantAdmitted(false, numbered)
}

func TestAnIneffectiveRevocationIsReportedUntilItIsRepeated(t *testing.T) {
	w := startImported(t, fsm.FeatureLevel)
	zero := w.earlier(sshNewKey(t), 0, "laptop")
	w.Propose(fsm.RevokeIssued{
		Key: "ca", Version: 1, Serial: "0", NotAfter: fsm.Never, Subject: sha256.Sum256(zero.Key.Marshal()), Cause: "unspecified",
	})
	for _, want := range []int{1, 0} {
		i, err := w.Issuers.Get(t.Context(), w.Admin, "ca")
		w.want(err, "")
		if _, urgent := i.Warnings(); strings.Count(strings.Join(urgent, ""), "serial number 0") != want {
			t.Errorf("the warnings are %q", urgent)
		}
		w.wantRevokes(w.Admin, byFile(zero, ""), "")
	}
	w.wantAdmitted(false, zero)
}

func TestALargeKRLIsImportedInParts(t *testing.T) {
	w, key := startImported(t, fsm.FeatureLevel), sshNewKey(t)
	ca := w.former.PublicKey()
	var serials []uint64
	for n := range uint64(5000) {
		serials = append(serials, 2*n+1)
	}
	for range 2 {
		w.wantRevokes(w.Admin, krlOf(krl.OfSerials(ca, serials...)...), "")
		if parts := slices.Collect(w.Control.State().Issuers().KRLParts("ca")); len(parts) != 4 {
			t.Errorf("there are %d parts", len(parts))
		}
	}
	w.wantAdmitted(false, w.earlier(key, 1, ""), w.earlier(key, 5001, ""), w.earlier(key, 9999, ""))
	w.wantAdmitted(true, w.earlier(key, 5000, ""))

	all := krl.Entry{Kind: krl.Range, First: 1, Last: math.MaxUint64}
	_, err := w.revoke(w.bob, krlOf(krl.OfKeyID(ca, "eve")))
	w.want(err, policy.ErrDenied.Error())
	for says, r := range map[string]issuer.Revocation{
		"revokes version 1 of ca itself": krlOf(krl.OfKey(ca)), "of every CA": krlOf(all), "not an OpenSSH KRL": {KRL: []byte(key)},
		"cannot be combined": {KRL: krlOf().KRL, Serial: "1"},
	} {
		_, err := w.revoke(w.Admin, r)
		w.want(err, says)
	}
	all.CA = string(ca.Marshal())
	w.wantRevokes(w.Admin, krlOf(all), "")
	_, err = w.ssh(w.bob, "ca", key)
	w.want(err, "conclave key rotate ca")
	w.rotate(time.Time{})
	w.wantAdmitted(true, w.sshParsed(w.ssh(w.bob, "ca", key)))
}

func TestPrincipalsThatOpenSSHAccepts(t *testing.T) {
	w, key := startSigning(t), sshNewKey(t)
	w.create("ca", fsm.IssuesSSH, "ed25519", fsm.Template{Names: []string{`user:DOMAIN\*`, "user:*$", "user:role:*"}})
	w.create("ca/hosts", fsm.IssuesSSH, "ed25519", fsm.Template{Names: []string{"host:*.example.com", "host:_db.example.org."}})
	for ca, all := range map[fsm.KeyName][]string{
		"ca": {`DOMAIN\bob`, `DOMAIN\josé maría`, "build$", "role:ops/db"}, "ca/hosts": {"db_1.example.com", "_db.example.org."},
	} {
		for _, principal := range all {
			if got := w.sshParsed(w.ssh(w.bob, ca, key, principal)).ValidPrincipals; !slices.Equal(got, []string{principal}) {
				t.Errorf("%s became %q", principal, got)
			}
		}
	}
	for _, principal := range []string{`DOMAIN\a,root`, `DOMAIN\?`, "DOMAIN\\a\u2028b", "DOMAIN\\a\u202e", `DOMAIN\a `, "!a$"} {
		_, err := w.ssh(w.bob, "ca", key, principal)
		w.want(err, "not a valid account name")
	}
	_, err := w.ssh(w.bob, "ca", key, `OTHER\bob`)
	w.want(err, "does not allow you")
}
