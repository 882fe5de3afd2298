package e2e_test

import (
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// lastCertificate is long enough to found a cluster and to open its genesis on a busy machine.
const lastCertificate = time.Minute

// TestNoAdministratorIsLeft: when the last certificate has ended nobody administers the cluster, and its sealed nodes take no master from whoever has
// their disks and PINs; but the custodians, who need no certificate, unseal it, and make an administrator.
func TestNoAdministratorIsLeft(t *testing.T) {
	t.Parallel()
	c := unfounded(t, "ceremony")
	c.nodes = c.nodes[:1]
	c.found(t, "--ttl", lastCertificate.String())
	again := []string{"init", "--again", "--config", c.nodes[0].config(), "--admin", "second", "--ttl", lastCertificate.String(), "--out", filepath.Join(c.dir, "again")}
	c.admin.refuses(t, 1, "must be stopped", again...)
	c.stop(t, c.nodes[0])
	for line := range strings.Lines(c.admin.ok(t, again...).out) { // before the genesis the founder's PIN is enough
		m := exportLine.FindStringSubmatch(strings.TrimSpace(line))
		c.admin = c.admin.with(m[1], m[2])
	}
	c.start(t, c.nodes[0])
	eventually(t, 20*time.Second, "the second administrator is known", func() error { return c.answers(t, 1) })
	c.genesis(t)
	ended := c.admin
	for _, name := range []string{"CONCLAVE_CERT", "CONCLAVE_KEY"} { // nobody has one from here on
		c.admin = c.admin.with(name, "")
	}
	c.stop(t, c.nodes[0])
	// From now on the founder's disk and PIN are a thief's as much as his, also if he goes round the command.
	again[5], again[9] = "third", filepath.Join(c.dir, "third")
	c.admin.refuses(t, 1, "ceremony appoint", again...)
	planted, _ := pem.Decode(read(t, filepath.Join(c.dir, "again", "second.crt")))
	if err := os.WriteFile(filepath.Join(c.nodes[0].data(), "administrator.crt"), planted.Bytes, 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(t, c.nodes[0])
	eventually(t, 20*time.Second, "the planted certificate is refused", func() error {
		if !strings.Contains(string(read(t, filepath.Join(c.nodes[0].dir, "server.log"))), "only the first node can make an administrator's certificate") {
			return errors.New("the log does not say so")
		}
		return nil
	})

	request := filepath.Join(c.secrets, "dora")
	var made struct {
		Key string `json:"key_sha256"`
	}
	c.admin.document(t, &made, "client-cert", "request", "--name", "dora", "--out", request)
	appoint := func(who string) []string {
		return append([]string{"ceremony", "appoint", "--request", request + ".csr", "--fingerprint", made.Key}, c.as(who)...)
	}
	eventually(t, 2*lastCertificate, "the certificate ends", func() error {
		if o := ended.run(t, "status", "--timeout", "5s"); o.code != 4 || !strings.Contains(o.errors, "your certificate expired on") {
			return errors.New(o.errors)
		}
		return nil
	})
	c.admin.refuses(t, 1, "as you gave it", append([]string{"ceremony", "appoint", "--request", request + ".csr", "--fingerprint", strings.Repeat("0", 64)}, c.as("alice")...)...)
	if phase := c.admin.field(t, "phase", appoint("alice")...); phase != "sign" {
		t.Errorf("after one of two signatures: %s", phase)
	}
	if _, err := os.Stat(request + ".crt"); err == nil {
		t.Error("one custodian made an administrator")
	}
	c.admin.ok(t, appoint("carol")...)
	dora := c.admin.with("CONCLAVE_CERT", request+".crt").with("CONCLAVE_KEY", request+".key")
	dora.ok(t, "client-cert", "issue", "--role", "user", "--name", "app", "--out", c.secrets)
	for _, who := range []string{"alice", "bob"} {
		c.admin.ok(t, append([]string{"unseal"}, c.as(who)...)...)
	}
	dora.ok(t, "key", "create", "pay", "--algorithm", "ed25519")
	app := c.admin.with("CONCLAVE_CERT", filepath.Join(c.secrets, "app.crt")).with("CONCLAVE_KEY", filepath.Join(c.secrets, "app.key"))
	app.refuses(t, 4, "needs the role administrator or custodian", "ceremony", "status")
	c.despiteCarol(t)
}

// despiteCarol: custodians appoint erin in a ceremony of their own while carol keeps another one open, as the page for it says.
func (c *ownCluster) despiteCarol(t *testing.T) {
	t.Helper()
	erin, eve := filepath.Join(c.secrets, "erin"), filepath.Join(c.secrets, "eve")
	var hers, made struct {
		Key string `json:"key_sha256"`
	}
	c.admin.document(t, &hers, "client-cert", "request", "--name", "eve", "--out", eve)
	c.admin.ok(t, append([]string{"ceremony", "appoint", "--request", eve + ".csr", "--fingerprint", hers.Key}, c.as("carol")...)...)
	c.admin.document(t, &made, "client-cert", "request", "--name", "erin", "--out", erin)
	here := []string{"dora.csr", erin + ".csr", "SHA256", made.Key, "--identity alice.identity", "", "--identity bob.identity", ""}
	begun := manualtest.Says(t, "recovery.md#last-administrator", "ceremony appoint --ceremony new", here...)
	id := c.admin.field(t, "ceremony", append(begun, c.as("alice")...)...)
	c.admin.refuses(t, 4, "alice, who started ceremony", append([]string{"ceremony", "abort", id, "--reason", "no"}, c.as("carol")...)...)
	c.admin.ok(t, append(manualtest.Says(t, "recovery.md#last-administrator", "ceremony appoint --ceremony ID",
		append(here, "--ceremony ID", "--ceremony "+id)...), c.as("bob")...)...)
	if _, err := os.Stat(erin + ".crt"); err != nil {
		t.Error(err)
	}
}
