package issuer_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// signingWorld is one node with published issuers of SSH certificates or tokens, which bob and eve may use by the template t.
type signingWorld struct {
	*vaulttest.Cluster
	*vaulttest.Node
	t        testing.TB
	bob, eve policy.Principal
}

func startSigning(t testing.TB) signingWorld { return startSigningAt(t, fsm.FeatureLevel) }

func startSigningAt(t testing.TB, level uint32) signingWorld {
	c := vaulttest.StartAtLevel(t, level)
	w := signingWorld{c, c.Node("n1"), t, c.Client(fsm.RoleUser, "bob"), c.Client(fsm.RoleUser, "eve")}
	for _, who := range []fsm.Who{"bob", "eve"} {
		c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: who, Actions: []string{string(fsm.OpIssue)}, Scope: "ca", Context: []fsm.Label{{Name: fsm.TemplateContext, Value: "t"}}}}}})
	}
	return w
}

// want fails unless an error says something; with no words, unless there is none.
func (w signingWorld) want(err error, says string) {
	w.t.Helper()
	if (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
		w.t.Fatalf("got %v, want %q", err, says)
	}
}

func (w signingWorld) create(name fsm.KeyName, kind fsm.Issues, algorithm hsm.Algorithm, t fsm.Template) {
	w.t.Helper()
	_, _, err := w.Keys.Create(w.t.Context(), w.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: algorithm, Issues: kind})
	w.want(err, "")
	_, err = w.Issuers.Set(w.t.Context(), w.Admin, vaulttest.Request(), name, new("https://vault.example.com/ca/"+string(name)), "")
	w.want(err, "")
	w.want(w.template(name, t), "")
}

func (w signingWorld) template(name fsm.KeyName, t fsm.Template) error {
	if t.Name == "" {
		t.Name = "t"
	}
	_, err := w.Issuers.SetTemplate(w.t.Context(), w.Admin, vaulttest.Request(), name, t)
	return err
}

func (w signingWorld) fetch(name fsm.KeyName, file string) []byte {
	w.t.Helper()
	d, err := w.Issuers.Published(w.t.Context(), nil, name, file, nil)
	w.want(err, "")
	return d.Body
}

func (w signingWorld) rotate(at time.Time) {
	w.t.Helper()
	_, _, err := w.Keys.Rotate(w.t.Context(), w.Admin, vaulttest.Request(), "ca", at, false)
	w.want(err, "")
}

func (w signingWorld) change(a fsm.Action, v fsm.Version) {
	w.t.Helper()
	_, _, err := w.Keys.Order(w.t.Context(), w.Admin, vaulttest.Request(), "ca", fsm.ChangeKey{Name: "ca", Version: v, Action: a, Reason: "test"})
	w.want(err, "")
}

func (w signingWorld) ssh(c policy.Principal, name fsm.KeyName, key string, principals ...string) (issuer.Certificate, error) {
	return w.Issuers.IssueSSH(w.t.Context(), c, vaulttest.Request(), issuer.Order{Issuer: name, Template: "t", Names: principals}, key)
}

func (w signingWorld) sshParsed(c issuer.Certificate, err error) *ssh.Certificate {
	w.t.Helper()
	w.want(err, "")
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(c.Text))
	w.want(err, "")
	return key.(*ssh.Certificate)
}

func sshPublic(t testing.TB, public any) string {
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return string(ssh.MarshalAuthorizedKey(key))
}

func sshNewKey(t testing.TB) string { return sshPublic(t, &vaulttest.NewKey(t).PublicKey) }

func sshFIDOKey(t testing.TB) string {
	public, _, _ := ed25519.GenerateKey(rand.Reader)
	key, err := ssh.ParsePublicKey(ssh.Marshal(struct{ Type, Key, Application string }{ssh.KeyAlgoSKED25519, string(public), "ssh:"}))
	if err != nil {
		t.Fatal(err)
	}
	return string(ssh.MarshalAuthorizedKey(key))
}

var sshStaff = fsm.Template{Names: []string{"user:{user}", "user:deploy", "user:test-*"}, Usages: []string{"permit-pty"}, Fixed: []fsm.Label{{Name: "force-command", Value: "date"}}}

func TestSSHCertificatesSayWhatTheTemplateDoes(t *testing.T) {
	w, key := startSigning(t), sshNewKey(t)
	for algorithm, format := range map[hsm.Algorithm]string{"ecdsa-p256": ssh.KeyAlgoECDSA256, "ecdsa-p384": ssh.KeyAlgoECDSA384, "ed25519": ssh.KeyAlgoED25519, "rsa-2048": ssh.KeyAlgoRSASHA512} {
		name := fsm.KeyName("ca/" + algorithm)
		w.create(name, fsm.IssuesSSH, algorithm, sshStaff)
		c := w.sshParsed(w.ssh(w.bob, name, key))
		w.want((&ssh.CertChecker{SupportedCriticalOptions: []string{"force-command"}}).CheckCert("bob", c), "")
		got := []any{c.CertType, c.KeyId, c.ValidPrincipals, c.Extensions, c.CriticalOptions, c.Signature.Format, time.Duration(c.ValidBefore-c.ValidAfter) * time.Second}
		want := []any{uint32(ssh.UserCert), "bob", []string{"bob", "deploy"}, map[string]string{"permit-pty": ""}, map[string]string{"force-command": "date"}, format, 8*time.Hour + time.Minute}
		if diff := cmp.Diff(want, got); diff != "" || !bytes.HasPrefix(w.fetch(name, "-/ca.pub"), bytes.TrimSpace(ssh.MarshalAuthorizedKey(c.SignatureKey))) {
			t.Errorf("%s: another key, or: %s", algorithm, diff)
		}
	}
	w.create("ca", fsm.IssuesSSH, "ed25519", fsm.Template{Names: []string{"host:*.example.com", "ip:10.0.0.0/8"}})
	if c := w.sshParsed(w.ssh(w.bob, "ca", key, "10.1.2.3", "WEB.example.com")); c.CertType != ssh.HostCert || fmt.Sprint(c.ValidPrincipals) != "[web.example.com 10.1.2.3]" {
		t.Errorf("of a host: %+v", c)
	}
	for principal, says := range map[string]string{"*.example.com": "not the name of a single host",
		"root": "does not allow you host:root", "11.0.0.1": "does not allow", "": "not a valid host name"} {
		_, err := w.ssh(w.bob, "ca", key, principal)
		w.want(err, says)
	}
	_, err := w.ssh(w.bob, "ca", key)
	w.want(err, "specify the principals")
}

func TestSSHRefusals(t *testing.T) {
	w, key := startSigning(t), sshNewKey(t)
	w.create("ca", fsm.IssuesSSH, "ed25519", sshStaff)
	users, set := []string{"user:a"}, func(name, value string) []fsm.Label { return []fsm.Label{{Name: name, Value: value}} }
	for says, template := range map[string]fsm.Template{
		"either for users":       {Names: []string{"user:a", "ip:10.0.0.0/8"}},
		"not a valid pattern":    {Names: []string{"dns:a"}},
		"cannot have extensions": {Names: []string{"host:a"}, Usages: []string{"permit-pty"}},
		"not a usage":            {Names: users, Usages: []string{"permit-tty"}},
		"not an option":          {Names: users, Fixed: set("force-command", "")},
		"not a network":          {Names: users, Fixed: set("source-address", "10.0.0.0/8,")},
		"set twice":              {Names: users, Fixed: append(set("force-command", "a"), set("force-command", "b")...)},
		"apply only to X.509":    {Names: users, Wildcards: true},
		"no name can match t":    {Names: []string{"user:a,b"}},
	} {
		w.want(w.template("ca", template), says)
	}
	for principal, says := range map[string]string{"eve": "does not allow you",
		"test-a,root": "not a valid account name", "test-*": "not a valid account name", "test-a": ""} {
		_, err := w.ssh(w.bob, "ca", key, principal)
		w.want(err, says)
	}
	weak, err := rsa.GenerateKey(rand.Reader, 1024)
	w.want(err, "")
	certified, err := w.ssh(w.bob, "ca", key)
	w.want(err, "")
	for text, says := range map[string]string{sshPublic(t, &weak.PublicKey): "too weak", certified.Text: "is a certificate", key + key: "one line", "no-pty " + key: "one line", "": "one line"} {
		_, err := w.ssh(w.bob, "ca", text)
		w.want(err, says)
	}
	w.want(w.template("ca", fsm.Template{Name: "admins", Names: []string{"user:root"}}), "")
	_, err = w.Issuers.IssueSSH(t.Context(), w.bob, vaulttest.Request(), issuer.Order{Issuer: "ca", Template: "admins"}, key)
	w.want(err, policy.ErrDenied.Error())

	w.want(w.template("ca", fsm.Template{Names: users, Fixed: set("verify-required", "yes")}), "")
	_, err = w.ssh(w.bob, "ca", key)
	w.want(err, "for FIDO keys")
	if c := w.sshParsed(w.ssh(w.bob, "ca", sshFIDOKey(t))); c.Type() != ssh.CertAlgoSKED25519v01 || !cmp.Equal(c.CriticalOptions, map[string]string{"verify-required": ""}) {
		t.Errorf("of a FIDO key: %+v", c)
	}
	_, err = w.Issuers.Set(t.Context(), w.Admin, vaulttest.Request(), "ca", new("http://vault.example.com/ca/ca"), "")
	w.want(err, "https://")
}

// TestSSHTheftIsReportedForOneselfOnly: eve has bob's public key, as everybody does.
func TestSSHTheftIsReportedForOneselfOnly(t *testing.T) {
	w, key := startSigning(t), sshNewKey(t)
	w.create("ca", fsm.IssuesSSH, "ed25519", sshStaff)
	hers, err := w.ssh(w.eve, "ca", key)
	w.want(err, "")
	forged := w.sshParsed(hers, nil)
	forged.Serial++
	_, err = w.Issuers.Revoke(t.Context(), w.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Certificate: string(ssh.MarshalAuthorizedKey(forged))})
	w.want(err, "did not sign")
	_, err = w.Issuers.Revoke(t.Context(), w.eve, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Certificate: hers.Text, Cause: fsm.CauseKeyCompromise})
	w.want(err, "")
	_, err = w.ssh(w.eve, "ca", key)
	w.want(err, "was compromised")
	his, krl := w.sshParsed(w.ssh(w.bob, "ca", key)), w.fetch("ca", "-/revoked.krl")
	if !bytes.Contains(krl, binary.BigEndian.AppendUint64(nil, forged.Serial-1)) || bytes.Contains(krl, binary.BigEndian.AppendUint64(nil, his.Serial)) {
		t.Errorf("the list is %x", krl)
	}
}

func TestSSHVersionsThatServersTrust(t *testing.T) {
	w := startSigning(t)
	w.create("ca", fsm.IssuesSSH, "ed25519", sshStaff)
	trusted := func(want string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(string(w.fetch("ca", "-/known_hosts"))) {
			got = append(got, strings.Fields(line)[4])
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("trusted are %q, want %q", got, want)
		}
	}
	old, err := w.ssh(w.bob, "ca", sshNewKey(t))
	w.want(err, "")
	w.rotate(time.Time{})
	w.rotate(time.Now().Add(time.Hour))
	w.change(fsm.ActionDeactivate, 1)
	trusted("ca@1 ca@2 ca@3")
	w.change(fsm.ActionSuspend, 0)
	trusted("")
	w.change(fsm.ActionResume, 0)
	trusted("ca@1 ca@2 ca@3")
	_, err = w.Issuers.Revoke(t.Context(), w.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Serial: old.Serial})
	w.want(err, "")
	trusted("ca@2 ca@3")
	w.change(fsm.ActionCompromise, 2)
	trusted("ca@3")
}

// FuzzSSHLines: whatever is sent as a key or a certificate, what is issued can be read, and only what was issued is revoked.
func FuzzSSHLines(f *testing.F) {
	w := startSigning(f)
	w.create("ca", fsm.IssuesSSH, "ed25519", sshStaff)
	own, err := w.ssh(w.bob, "ca", sshNewKey(f))
	w.want(err, "")
	f.Add(own.Text, "bob")
	f.Add(sshNewKey(f), "test-a")
	f.Add(sshFIDOKey(f), "deploy")
	f.Fuzz(func(t *testing.T, line, principal string) {
		w := w
		w.t = t
		if c, err := w.ssh(w.bob, "ca", line, principal); err == nil {
			if got := w.sshParsed(c, nil).ValidPrincipals; len(got) != 1 || got[0] != "bob" && got[0] != "deploy" && !strings.HasPrefix(got[0], "test-") || strings.ContainsAny(got[0], ",* \n") {
				t.Errorf("it is for %q", got)
			}
		}
		if c, err := w.Issuers.Revoke(t.Context(), w.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Certificate: line}); err == nil && c.Text == "" {
			t.Errorf("%s was never issued, and is revoked", c.Serial)
		}
	})
}

// TestAHoldersWordStaysHisOwn, also when an officer revokes the same certificate for another cause.
func TestAHoldersWordStaysHisOwn(t *testing.T) {
	w, key := startSigning(t), sshNewKey(t)
	w.create("ca", fsm.IssuesSSH, "ed25519", sshStaff)
	his := w.sshParsed(w.ssh(w.bob, "ca", key))
	hers, err := w.ssh(w.eve, "ca", key)
	w.want(err, "")
	_, err = w.Issuers.Revoke(t.Context(), w.eve, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Serial: hers.Serial, Cause: fsm.CauseKeyCompromise})
	w.want(err, "")
	_, err = w.Issuers.Revoke(t.Context(), w.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Serial: hers.Serial, Cause: "privilege-withdrawn"})
	w.want(err, "")
	if bytes.Contains(w.fetch("ca", "-/revoked.krl"), binary.BigEndian.AppendUint64(nil, his.Serial)) {
		t.Error("bob's certificate is revoked, on eve's word")
	}
}
