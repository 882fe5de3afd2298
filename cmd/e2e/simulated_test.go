package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// simulated builds SoftHSM with modes of manners.c.
func simulated(t *testing.T, modes ...string) string {
	t.Helper()
	module := filepath.Join(t.TempDir(), "manners.so")
	args := []string{"-shared", "-fPIC", fmt.Sprintf("-DREAL=%q", softHSM(t)), "-o", module}
	for _, mode := range modes {
		args = append(args, "-D"+mode)
	}
	source := filepath.Join("..", "..", "hsm", "pkcs11", "testdata", "manners.c")
	if out, err := exec.Command("cc", append(args, source, "-ldl")...).CombinedOutput(); err != nil {
		t.Fatalf("building the module: %v\n%s", err, out)
	}
	return module
}

// Together, these devices have every mode that a node can work with.
var (
	longIVDevice = []string{"IV_APPENDED=16", "SENSITIVE_DERIVED", "KEY_WRAP=0x80000171", "NO_PLAIN_SECRETS", "OBJECTS=20"}
	strictDevice = []string{
		"IV_IN_PARAMETERS", "ONLY_12_BYTE_IVS", "GCM_LIMIT=16000", "NO_ECDH", "STRICT_PUBLIC_KEYS", "NO_DATA_OBJECTS", "KEY_WRAP=0x8000216F",
	}
	smallDevice = []string{"IV_APPENDED=12", "OBJECTS=20", "NO_RSA_WRAP"}
)

// onDevices configures one node for each list of modes. An empty list stands for the embedded token.
func onDevices(t *testing.T, devices ...[]string) *ownCluster {
	t.Helper()
	c := unplanned(t)
	for _, modes := range devices {
		if n := c.plan(t, "peers", func(*nodeConfig) {}); modes != nil {
			c.equip(t, n, simulated(t, modes...))
		}
	}
	return c
}

// overfill uses more keys than the devices of two nodes have room for. The second node has set hsm.cache_keys.
func (c *ownCluster) overfill(t *testing.T, evicting, limited *member) {
	t.Helper()
	const keys = 20
	message := file(t, []byte("m"))
	for i := range keys + 1 { // the last round uses an evicted key
		name := fmt.Sprint("mac", i%keys)
		if i < keys {
			c.admin.at(evicting.api).ok(t, "key", "create", name, "--algorithm", "hmac-sha256")
		}
		mac := func(n *member) string { return c.admin.at(n.api).field(t, "mac", "mac", name, "--in", message) }
		if mac(evicting) != mac(limited) {
			t.Errorf("the nodes disagree on %s", name)
		}
	}
	for _, n := range []*member{evicting, limited} {
		log := string(read(t, filepath.Join(n.dir, "server.log")))
		full, lost := strings.Contains(log, "the device is full"), strings.Contains(log, "the token is lost")
		if lost || full != (n == evicting) {
			t.Errorf("the device of %s was full: %t, lost: %t", n.id, full, lost)
		}
	}
}

// TestAClusterOfSimulatedDevices has each device join, unseal, rotate the master and restart, and exchanges ciphertexts between all nodes.
func TestAClusterOfSimulatedDevices(t *testing.T) {
	t.Parallel()
	c := onDevices(t, nil, longIVDevice, strictDevice, smallDevice)
	embedded, longIV, strict, small := c.nodes[0], c.nodes[1], c.nodes[2], c.nodes[3]
	limited := bytes.Replace(read(t, longIV.config()), []byte("\nhsm:\n"), []byte("\nhsm:\n    cache_keys: 2\n"), 1)
	if err := os.WriteFile(longIV.config(), limited, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes[1:] {
		c.admin.ok(t, "hsm", "probe", "--config", n.config())
	}
	c.form(t)
	c.admin.ok(t, "key", "create", "box", "--algorithm", "aes-256-gcm")
	c.admin.refuses(t, 2, "CKR_KEY_NOT_WRAPPABLE", "key", "create", "rsa", "--algorithm", "rsa-3072")
	c.admin.refuses(t, 2, "CKM_ECDH1_DERIVE", "key", "create", "ecdh", "--algorithm", "ecdh-p256")
	encrypt := func(n *member, message []byte, flags ...string) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), "sealed")
		c.admin.at(n.api).ok(t, append([]string{"encrypt", "box", "--in", file(t, message), "--out", path}, flags...)...)
		return path
	}
	opens := func(path string, message []byte, addresses ...string) {
		t.Helper()
		if o := c.admin.at(addresses...).revealing().ok(t, "decrypt", "box", "--in", path); !strings.Contains(o.out, string(message)) {
			t.Errorf("%v decrypted %.40q", addresses, o.out)
		}
	}
	opensElsewhere := func(path string, message []byte, rule string) {
		t.Helper()
		if o := c.admin.at(strict.api).run(t, "decrypt", "box", "--in", path, "--timeout", "3s"); o.code != 6 || o.has(rule) != nil {
			t.Errorf("want %q: %s", rule, o)
		}
		opens(path, message, strict.api, embedded.api)
	}
	short, large, sealed := []byte("pay 5 euros"), bytes.Repeat([]byte("large"), 4000), map[*member]string{}
	for _, n := range c.nodes {
		sealed[n] = encrypt(n, short)
		if format := read(t, sealed[n])[0]; (format == 2) != (n == longIV) {
			t.Errorf("%s wrote format %d", n.id, format)
		}
	}
	c.admin.at(strict.api).refuses(t, 2, "at most 16000 bytes", "encrypt", "box", "--in", file(t, large))
	opens(encrypt(strict, large, "--envelope"), large, strict.api)
	opens(encrypt(longIV, large, "--envelope"), large, small.api)
	opensElsewhere(encrypt(embedded, large), large, "at most 16000 bytes")
	c.overfill(t, small, longIV)

	var rotations [][]string
	for _, name := range custodians {
		rotations = append(rotations, []string{"ceremony", "rotate-master", "--identity", c.custodian(name)})
	}
	rotations[0] = append(rotations[0], "--reason", "a test")
	life{T: t, ownCluster: c}.together(rotations...)
	c.serving(t, time.Minute)
	c.restart(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	for from, path := range sealed {
		for _, to := range c.nodes {
			if from == longIV && to == strict {
				opensElsewhere(path, short, "does not accept the 16-byte IV")
			} else {
				opens(path, short, to.api)
			}
		}
	}
	c.equalDigests(t)
}

func TestSimulatedDevicesInitialiseACluster(t *testing.T) {
	t.Parallel()
	for name, modes := range map[string][]string{"long IV": longIVDevice, "strict": strictDevice, "small": smallDevice} {
		t.Run(name, func(t *testing.T) {
			c := dev(t, "--nodes", "1", "--hsm", "softhsm", "--softhsm-module", simulated(t, modes...))
			c.admin.ok(t, "key", "create", "signer", "--algorithm", "ecdsa-p256")
			c.admin.ok(t, "sign", "signer", "--in", file(t, []byte("m")))
		})
	}
}

func TestProbeReport(t *testing.T) {
	t.Parallel()
	c := onDevices(t, []string{"NO_PRIVATE_WRAP"}, strictDevice, []string{"UNKNOWN_ATTRIBUTE=0x40000212"})
	serial := c.admin.field(t, "serial", "hsm", "probe", "--config", c.nodes[1].config())
	for i, want := range []string{"cannot hold the cluster's CA key", `"exchange_key":"software"`, "refuses CKA_UNWRAP_TEMPLATE"} {
		n, passes := c.nodes[i], i == 1
		o := c.admin.run(t, manualtest.Says(t, "devices.md", "hsm probe --report", "n1.yaml", n.config())...)
		var report struct{ Passed bool }
		if o.decode(t, &report); report.Passed != passes || (o.code == 0) != passes || !strings.Contains(o.out, want) {
			t.Errorf("want %q: %s", want, o)
		}
		for _, private := range []string{serial, c.dir, "token of " + n.id, "the pin of"} {
			if strings.Contains(o.out, private) {
				t.Errorf("the report contains %q", private)
			}
		}
		if !passes && !strings.Contains(o.errors, "sealed-keystore") {
			t.Errorf("the next level is not recommended: %s", o)
		}
	}
	c.admin.refuses(t, 1, "cannot hold the cluster's CA key", "init", "--config", c.nodes[0].config(), "--out", c.secrets)
}
