package doctor

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func selfSigned(t *testing.T) (tls.Certificate, []byte) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, der
}

func TestNodeCertificate(t *testing.T) {
	c := healthy(t)
	is(t, c.nodeCertificate(), NotApplicable, "no cluster yet")
	c.membership(t, nil, time.Now(), nil)
	is(t, c.nodeCertificate(), OK, "spiffe://c1/node/n1", "valid until")

	c.membership(t, nil, time.Now().Add(-pki.NodeLife-time.Hour), nil)
	is(t, c.nodeCertificate(), Fail, "expired at")
	c.membership(t, nil, time.Now().Add(time.Hour), nil)
	is(t, c.nodeCertificate(), Fail, "not valid before")
	c.membership(t, nil, time.Now().Add(-pki.NodeLife+8*24*time.Hour), nil)
	is(t, c.nodeCertificate(), Warn, "8 days more")

	c.membership(t, nil, time.Now(), func(m *members.Membership) { m.ClusterID = "c2" })
	is(t, c.nodeCertificate(), Fail, "spiffe://c1/node/n1", "spiffe://c2/node/n1")
	c.cfg.Node = "n2"
	is(t, c.nodeCertificate(), Fail, "correct the node")
	c.cfg.Node = "n1"
	_, der := selfSigned(t)
	c.membership(t, nil, time.Now(), nil)
	c.shows(t, der)
	is(t, c.nodeCertificate(), Fail, "spiffe://")
	c.shows(t, []byte{1, 2})
	is(t, c.nodeCertificate(), Fail, "restart the node")
	must(t, os.Remove(filepath.Join(c.cfg.DataDir, datadir.CertificateFile)))
	is(t, c.nodeCertificate(), Warn, "it has no certificate yet", "conclave ceremony roster --admit")
	c.cfg.Witness = true
	is(t, c.nodeCertificate(), NotApplicable, "a witness")
	c.cfg.Witness = false

	must(t, os.WriteFile(filepath.Join(c.cfg.DataDir, "membership.json"), []byte("{"), 0o600))
	_, c.notMember = datadir.LoadMembership(c.cfg.DataDir)
	c.member = nil
	is(t, c.nodeCertificate(), Fail, "damaged")
	is(t, c.joinToken(), NotApplicable, "cannot determine")
}

func TestValidity(t *testing.T) {
	now := time.Now()
	for name, k := range map[string]struct {
		life, left time.Duration
		want       Status
	}{
		"new": {90 * 24 * time.Hour, 80 * 24 * time.Hour, OK}, "a month left": {90 * 24 * time.Hour, 29 * 24 * time.Hour, Warn},
		"short, new": {3 * time.Hour, 2 * time.Hour, OK}, "short, a third": {3 * time.Hour, 59 * time.Minute, Warn},
		"years left": {5 * 365 * 24 * time.Hour, 365 * 24 * time.Hour, OK}, "over": {time.Hour, 0, Fail}, "to come": {time.Hour, 2 * time.Hour, Fail},
	} {
		end := now.Add(k.left)
		if got, text := validity(&x509.Certificate{NotBefore: end.Add(-k.life), NotAfter: end}, now); got != k.want {
			t.Errorf("%s: %s (%s), want %s", name, got, text, k.want)
		}
	}
}

func TestClientCredentials(t *testing.T) {
	c := healthy(t)
	only := func() Result {
		t.Helper()
		all := c.clientCredentials()
		if len(all) != 1 {
			t.Fatalf("%+v", all)
		}
		return all[0]
	}
	is(t, only(), NotApplicable)
	dir, cluster := t.TempDir(), transporttest.Serve(t, vaulttest.Found(t))
	in := func(name string) string { return filepath.Join(dir, name) }
	c.caller = Credentials{Addresses: []string{"127.0.0.1:1"}, CA: in("ca"), Cert: in("cert")}
	must(t, os.WriteFile(c.caller.CA, cluster.CA(), 0o600))
	transporttest.Files(t, cluster.AdminCertificate, c.caller.Cert, in("key"))
	is(t, only(), Fail, "CONCLAVE_KEY not set")
	c.caller.Key = in("key")
	for _, r := range c.clientCredentials() {
		is(t, r, OK)
	}

	key := c.caller.Key
	c.caller.Key = filepath.Join(dir, "pipe")
	must(t, unix.Mkfifo(c.caller.Key, 0o600))
	is(t, only(), Fail, "not a regular file")
	if got := c.reach(t.Context()); len(got) != 1 || got[0].Status != NotApplicable {
		t.Errorf("with a pipe for a key: %+v", got)
	}
	c.caller.Key, c.unusable = key, false

	must(t, os.Chmod(c.caller.Key, 0o644))
	is(t, c.clientKey(), Fail, "0644", "chmod 600")
	must(t, os.Chmod(c.caller.Key, 0o600))
	strange, _ := selfSigned(t)
	transporttest.Files(t, strange, in("other"), c.caller.Key)
	is(t, c.clientKey(), Fail, "is not the key of")
	must(t, os.Remove(c.caller.Key))
	is(t, c.clientKey(), Fail, "no such file")

	show := func(since, life time.Duration) {
		key := vaulttest.NewKey(t)
		cert, err := pki.NewClient(pki.ID{Cluster: cluster.ID, Role: "user", Name: "ada"}, key.Public(), [16]byte{}, life, time.Now().Add(-since))
		must(t, err)
		transporttest.Files(t, vaulttest.Pair(cert, key), c.caller.Cert, in("other"))
	}
	show(2*time.Hour, time.Hour)
	is(t, c.clientCertificate(), Fail, "expired", "--role user --name ada")
	show(-time.Hour, time.Hour)
	is(t, c.clientCertificate(), Fail, "not valid before")
	show(time.Hour, time.Hour+time.Minute)
	is(t, c.clientCertificate(), Warn, "--role user --name ada")
	transporttest.Files(t, strange, c.caller.Cert, in("other"))
	is(t, c.clientCertificate(), Fail, "spiffe://")
	must(t, os.WriteFile(c.caller.Cert, []byte("nonsense"), 0o600))
	is(t, c.clientCertificate(), Fail, "no PEM certificate")
	must(t, os.Remove(c.caller.Cert))
	is(t, c.clientCertificate(), Fail, "no such file")

	ca, err := firstCertificate(cluster.CA())
	must(t, err)
	c.now = func() time.Time { return ca.NotAfter.Add(-time.Hour) }
	is(t, c.clientAuthority(), Warn, "conclave client-cert authority")
	c.now = time.Now

	c.membership(t, nil, time.Now(), nil)
	is(t, c.clientAuthority(), Warn, "different cluster")
	must(t, os.WriteFile(c.caller.CA, []byte("nonsense"), 0o600))
	is(t, c.clientAuthority(), Fail, "no PEM certificate")
	must(t, os.Remove(c.caller.CA))
	is(t, c.clientAuthority(), Fail, "no such file")
}

var cheap = soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 8, Threads: 1}}

func TestHSM(t *testing.T) {
	c := healthy(t)
	path := datadir.TokenPath(c.cfg.DataDir)
	is(t, checkHSM(t.Context(), c.cfg), NotApplicable, "no token yet")
	token, err := soft.Create(path, []byte("correct horse"), cheap)
	must(t, err)
	is(t, checkHSM(t.Context(), c.cfg), OK, "in use by a running node (pid ")
	serial, public := token.Info().Serial, token.Identity().Public()
	must(t, token.Close())
	is(t, checkHSM(t.Context(), c.cfg), OK, "conclave soft token", serial, "memory", "can: aes-128-gcm")

	c.membership(t, public, time.Now(), nil)
	is(t, checkHSM(t.Context(), c.cfg), OK, serial)
	c.membership(t, nil, time.Now(), nil)
	is(t, checkHSM(t.Context(), c.cfg), Fail, "is not the node's")

	pin := c.cfg.HSM.PIN.File
	must(t, os.WriteFile(pin, []byte("another one"), 0o600))
	is(t, checkHSM(t.Context(), c.cfg), Fail, "does not open the token")
	must(t, os.Remove(pin))
	is(t, checkHSM(t.Context(), c.cfg), Fail, "no such file")
	must(t, os.WriteFile(pin, []byte("correct horse"), 0o600))
	must(t, os.WriteFile(path, []byte("CNCLVSFT"), 0o600))
	is(t, checkHSM(t.Context(), c.cfg), Fail, "keystore")
	if os.Geteuid() == 0 {
		must(t, os.Remove(path+".lock"))
		must(t, os.Chown(path, 65534, 65534))
		is(t, checkHSM(t.Context(), c.cfg), NotApplicable, "user 65534")
		if _, err := os.Stat(path + ".lock"); err == nil {
			t.Error("a lock file was made that its owner cannot open")
		}
	}
	fd := 3
	c.cfg.HSM.PIN.File, c.cfg.HSM.PIN.FD = "", &fd
	is(t, checkHSM(t.Context(), c.cfg), NotApplicable, "unattended")
}

// lesser is a token that lacks something, as devices do.
type lesser struct{ hsm.Token }

func (l lesser) Capabilities() []hsm.Capability {
	rows := l.Token.Capabilities()
	rows[0].Can, rows[0].Missing = hsm.CanGenerate, "key wrap of aes-128-gcm: no mechanism"
	return rows
}

func TestHSMNamesWhatIsMissing(t *testing.T) {
	c := healthy(t)
	token, err := soft.Create(datadir.TokenPath(c.cfg.DataDir), []byte("correct horse"), cheap)
	must(t, err)
	defer token.Close()
	is(t, tokenResult(lesser{token}, c.cfg), Warn, "cannot: aes-128-gcm (key wrap of aes-128-gcm: no mechanism)")
}

func TestJoinToken(t *testing.T) {
	c := healthy(t)
	is(t, c.joinToken(), NotApplicable, "conclave init")
	path := filepath.Join(filepath.Dir(c.cfg.DataDir), "token")
	c.cfg.Join.TokenFile = path
	is(t, c.joinToken(), Fail, "no such file", "conclave node token n1")
	for node, want := range map[string]Status{"n1": OK, "n2": Fail} {
		token := members.JoinToken{ShownToken: members.ShownToken{
			Cluster: "c1", Node: fsm.NodeID(node), ID: "t", Secret: make([]byte, 32), Doors: []members.Door{{Addr: "192.0.2.1:7444", Key: make([]byte, 32)}},
		}}
		text, err := token.Reveal()
		must(t, err)
		must(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
		is(t, c.joinToken(), want, "for ")
	}
	must(t, os.WriteFile(path, []byte("conclave-join"), 0o600))
	is(t, c.joinToken(), Fail, "no join token")
	must(t, os.Chmod(path, 0o644))
	is(t, c.joinToken(), Fail, "0644")
}
