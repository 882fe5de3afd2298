package e2e_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// fuseMount shows the directory local at dir. It hangs like a hard NFS mount while its daemon is paused.
// The daemon dies with the test's process, which aborts every call, so even a killed test leaves nothing that hangs.
type fuseMount struct {
	local, dir string
	daemon     *harness.Process
}

func mountFUSE(t *testing.T) *fuseMount {
	t.Helper()
	m := &fuseMount{local: t.TempDir(), dir: t.TempDir()}
	key := vaulttest.NewKey(t)
	template := &x509.Certificate{DNSNames: []string{"a.test", "b.test"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	cert, errCert := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, errKey := x509.MarshalPKCS8PrivateKey(key)
	err := errors.Join(errCert, errKey, os.Mkdir(m.local+"/backups", 0o700), os.Mkdir(m.local+"/archive", 0o700),
		os.WriteFile(m.local+"/cert", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(m.local+"/key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	if err == nil {
		m.daemon, err = harness.Start(exec.Command("bindfs", "-f", "-o", "attr_timeout=0,entry_timeout=0", m.local, m.dir))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		m.daemon.Kill()
		if err := syscall.Unmount(m.dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmounting: %v\n%s", err, m.daemon.Output())
		}
	})
	eventually(t, time.Minute, "bindfs has mounted", func() error {
		_, err := os.Stat(m.dir + "/cert")
		return err
	})
	return m
}

// hang pauses the daemon at a moment when the nodes have no file open on the mount. The kernel would not let such a node exit.
func (m *fuseMount) hang(t *testing.T, nodes ...*member) {
	t.Helper()
	eventually(t, time.Minute, "the mount is idle", func() error {
		for _, n := range nodes {
			defer n.pause(t)()
			pid, _ := n.pid() // pause has checked it
			open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
			for _, fd := range open {
				if target, _ := os.Readlink(fd); strings.HasPrefix(target, m.dir) {
					return fmt.Errorf("%s is open", target)
				}
			}
		}
		err := m.daemon.Signal(syscall.SIGSTOP)
		eventually(t, time.Minute, "bindfs is paused", func() error { return harness.Paused(m.daemon.Pid()) })
		return err
	})
}

// expand replaces MOUNT, LOCAL, and NOBODY, which is a loopback address without a listener.
func (m *fuseMount) expand(t *testing.T, settings string) []byte {
	t.Helper()
	return []byte(strings.NewReplacer("MOUNT", m.dir, "LOCAL", m.local, "NOBODY", free(t, 1)[0]).Replace(settings))
}

// reports checks that a text says of each name that it hangs.
func (m *fuseMount) reports(text string, names ...string) (err error) {
	text = strings.Join(strings.Fields(text), " ")
	for _, name := range names {
		if !strings.Contains(text, filepath.Join(m.dir, name)+" does not answer") {
			err = errors.Join(err, fmt.Errorf("%s is not reported", filepath.Join(m.dir, name)))
		}
	}
	if err != nil {
		return fmt.Errorf("%w in: %s", err, text)
	}
	return nil
}

func TestHungMounts(t *testing.T) {
	if _, err := exec.LookPath("bindfs"); err != nil || testing.Short() || syscall.Access("/dev/fuse", 0) != nil || os.Geteuid() != 0 {
		t.Skip("this is slow, and needs root, /dev/fuse and bindfs")
	}
	t.Run("running", mountHangsUnderACluster)
	t.Run("starting", mountHangsAtTheStart)
}

// mountedSettings are those of three nodes. Each receiver has one file on the mount, so that no file hides another.
var mountedSettings = []string{`
backup: {every: 24h, directory: MOUNT/backups}
archive: {every: 1s, directory: MOUNT/archive}
files: [{name: f, directory: MOUNT}]
host_certificates:
  - {host: a.test, cert: MOUNT/cert, key: LOCAL/key}
  - {host: b.test, cert: LOCAL/cert, key: MOUNT/key}
`, `
backup: {every: 1m, command: [MOUNT/save, "{name}"]}
archive: {every: 1s, write: [MOUNT/write, "{name}"], read: ["false", "{name}"]}
syslog:
  - {name: s1, address: "NOBODY", ca: MOUNT/s.ca}
  - {name: s2, address: "NOBODY", ca: LOCAL/cert, cert: MOUNT/s.cert, key: LOCAL/key}
  - {name: s3, address: "NOBODY", ca: LOCAL/cert, cert: LOCAL/cert, key: MOUNT/s.key}
`, `
archive: {every: 1s, write: ["true", "{name}"], read: [MOUNT/read, "{name}"]}
webhooks:
  - {name: w1, url_file: MOUNT/w.url}
  - {name: w2, url: "https://NOBODY", token_file: MOUNT/w.token}
  - {name: w3, url: "https://NOBODY", ca: MOUNT/w.ca}
  - {name: w4, url: "https://NOBODY", cert: MOUNT/w.cert, key: LOCAL/key}
  - {name: w5, url: "https://NOBODY", cert: LOCAL/cert, key: MOUNT/w.key}
  - {name: w6, url: "https://NOBODY", proxy_file: MOUNT/w.proxy}
`}

func mountHangsUnderACluster(t *testing.T) {
	t.Parallel()
	c := unfounded(t, "peers")
	m := mountFUSE(t)
	for i, n := range c.nodes {
		settings := bytes.Replace(read(t, n.config()), []byte("backup: none\n"), nil, 1)
		if err := os.WriteFile(n.config(), append(settings, m.expand(t, mountedSettings[i])...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.form(t)
	first := c.nodes[0]
	if err := c.servers[first.id].Await(t.Context(), time.Minute, "backup saved"); err != nil {
		t.Fatal(err)
	}
	m.hang(t, c.nodes...)
	c.admin.ok(t, "key", "create", "unsaved", "--algorithm", "aes-256-gcm")
	certificates := []string{"cert or " + m.local + "/key", "key"}
	for i, names := range [][]string{
		{"backups", "archive"}, {"save", "write", "s.ca", "s.cert", "s.key"},
		{"read", "w.url", "w.token", "w.ca", "w.cert", "w.key", "w.proxy"},
	} {
		doctor := c.admin.run(t, "doctor", "--config", c.nodes[i].config(), "-o", "json").out
		err := m.reports(doctor, names...)
		if i == 0 {
			err = errors.Join(err, m.reports(doctor, append(certificates, ".")...))
		}
		if err != nil {
			t.Errorf("doctor: %v", err)
		}
		eventually(t, 3*time.Minute, "the status names the paths", func() error {
			return m.reports(c.admin.run(t, "status", "-o", "json").out, names...)
		})
	}
	eventually(t, 2*time.Minute, "the first node reports the rest", func() error {
		log := c.servers[first.id].Output()
		if !strings.Contains(log, `"alert":"keys-not-backed-up"`) {
			return errors.New("keys-not-backed-up is not raised")
		}
		return errors.Join(m.reports(log, certificates...), m.reports(c.admin.run(t, "status", "-o", "json").out, "m1-f.log"))
	})

	if err := m.daemon.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := c.servers[first.id].Await(t.Context(), 2*time.Minute, `"alert cleared","node":"m1","alert":"keys-not-backed-up"`); err != nil {
		t.Fatal(err)
	}

	m.hang(t, c.nodes...)
	c.admin.ok(t, "key", "create", "last", "--algorithm", "aes-256-gcm")
	for _, n := range c.nodes {
		c.stop(t, n)
	}
}

func mountHangsAtTheStart(t *testing.T) {
	t.Parallel()
	const pin, join = "hsm: {pin: {file: pin}}\n", "join: {token_file: token}\n"
	for name, settings := range map[string]string{
		"pin":    join + "hsm: {pin: {file: MOUNT/pin}}",
		"token":  pin + "join: {token_file: MOUNT/token}",
		"traces": pin + join + `traces: {endpoint: "https://NOBODY/v1/traces", ca_file: MOUNT/traces}`,
		"device": join + "hsm: {pin: {file: pin}, soft: {sealed_by: {pkcs11: " +
			"{module: " + softHSM(t) + ", token: t, key: k, pin_file: MOUNT/device}}}}",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := unplanned(t)
			m := mountFUSE(t)
			m.hang(t)
			addrs := free(t, 2)
			head := fmt.Sprintf("node: n1\ndata_dir: data\napi: {bind: %q}\ncluster: {bind: %q}\n", addrs[0], addrs[1])
			config := c.secret(t, "node.yaml", head+string(m.expand(t, settings)))
			for _, command := range []string{"doctor", "server"} {
				o := c.admin.run(t, command, "--config", config)
				if err := m.reports(o.out+o.errors, name); err != nil || o.code == 0 {
					t.Errorf("%s: exit %d: %v", command, o.code, err)
				}
			}
		})
	}
}
