package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestDecryptWithoutAQuorum: two of three nodes are killed, and a program that starts then decrypts. Later one node is lost, and a suspension says so.
func TestDecryptWithoutAQuorum(t *testing.T) {
	t.Parallel()
	c := own(t, "persistent")
	api, other := c.issued(t, "user", "apiserver"), c.issued(t, "user", "other")
	c.admin.ok(t, manualtest.Says(t, "manage-keys.md#classes", "class create kubernetes")...)
	c.admin.ok(t, manualtest.Says(t, "manage-keys.md#classes", "key create etcd")...)
	c.admin.ok(t, manualtest.Says(t, "manage-keys.md#classes", "grant apiserver")...)
	c.admin.ok(t, "grant", "other", "user", "etcd")
	c.admin.ok(t, "key", "create", "pay", "--algorithm", "aes-256-gcm")
	c.admin.ok(t, "key", "create", "twin", "--algorithm", "aes-256-gcm", "--class", "kubernetes")
	tokenFile := filepath.Join(t.TempDir(), "token")
	c.admin.ok(t, "token", "create", "--name", "apiserver", "--out", tokenFile)
	token := strings.TrimSpace(string(read(t, tokenFile)))
	sealed, err := c.sdk(t, api, c.addresses()...).Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "etcd", Plaintext: []byte("a data key")})
	if err != nil {
		t.Fatal(err)
	}
	decrypts := func(who caller, token string, addrs ...string) error { // as a program that has just started
		cfg := client.Config{Addresses: addrs, Discover: true}
		if err := cfg.LoadFiles(who.env["CONCLAVE_CACERT"], who.env["CONCLAVE_CERT"], who.env["CONCLAVE_KEY"]); err != nil {
			return err
		}
		if token != "" {
			cfg = client.Config{Addresses: addrs, Discover: true, CACert: cfg.CACert, APIToken: token}
		}
		fresh, err := client.New(cfg)
		if err != nil {
			return err
		}
		defer fresh.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for range 2 { // the second call demands the index of the first
			reply, err := fresh.Decrypt(ctx, &vaultpb.DecryptRequest{Name: "etcd", Ciphertext: sealed.GetCiphertext()})
			if err != nil || string(reply.GetPlaintext()) != "a data key" {
				return errors.Join(errors.New("no plaintext"), err)
			}
		}
		return nil
	}
	c.graces(t)

	last := c.nodes[2]
	for _, n := range c.nodes[:2] {
		n.signal(t, syscall.SIGKILL)
	}
	eventually(t, 30*time.Second, "the serving lease ends", func() error {
		if decrypts(other, "", last.api) == nil {
			return errors.New("somebody who is not named decrypts")
		}
		return nil
	})
	if err := errors.Join(decrypts(api, "", c.addresses()...), decrypts(api, token, c.addresses()...)); err != nil {
		t.Errorf("without a quorum: %v", err)
	}
	api.at(last.api).exits(t, 6, "encrypt", "etcd", "--in", file(t, []byte("more")), "--timeout", "1s")
	for _, n := range c.nodes[:2] {
		if _, err := c.servers[n.id].Wait(stopTime); err != nil {
			t.Fatal(err)
		}
		c.start(t, n)
	}
	c.serving(t, 30*time.Second)
	c.graces(t)

	resume := last.pause(t)
	admin := c.admin.at(c.others(last)...)
	began := time.Now()
	told := admin.refuses(t, 6, last.id+" may decrypt until ", "key", "suspend", "etcd", "--reason", "a drill", "--timeout", "2m")
	if took := time.Since(began); took > time.Minute || strings.Count(told.errors, "may decrypt") != 1 {
		t.Errorf("after %s: %s", took, told)
	}
	admin.ok(t, "key", "suspend", "pay", "--reason", "a drill")
	for _, shows := range [][]string{{"key", "show", "etcd"}, {"status"}} {
		if err := admin.run(t, shows...).has(last.id + " may decrypt until 2"); err != nil {
			t.Error(err)
		}
	}
	for range 2 { // the second run has less to do, and is no more done than the first
		admin.refuses(t, 6, last.id+" may decrypt until ", "incident", "twin", "--reason", "a drill", "--yes", "--timeout", "2m")
	}
	if version := strings.TrimSpace(admin.field(t, "primary_version", "key", "show", "twin")); version == "1" {
		t.Error("the incident did not get as far as the rotation")
	}
	resume()
	eventually(t, 30*time.Second, "the suspension is done", func() error {
		if state := strings.TrimSpace(admin.field(t, "barrier.state", "key", "show", "etcd")); state != "done" {
			return errors.New(state)
		}
		return nil
	})
	if decrypts(api, "", last.api) == nil {
		t.Error("the node decrypts after that")
	}
	c.healthy(t)
}

// TestATheftWithALostNode: the report waits for the long lease of another key, and an incident does not put it off for that.
func TestATheftWithALostNode(t *testing.T) {
	t.Parallel()
	c := own(t, "persistent")
	first, second := c.issued(t, "user", "first"), c.issued(t, "user", "second")
	c.admin.ok(t, "key", "create", "cheap", "--algorithm", "ed25519", "--class", "low", "--label", "users=first,second")
	c.admin.ok(t, "key", "import", "first", "--algorithm", "ecdsa-p256", "--form", "ecdh", "--plain-file", first.env["CONCLAVE_KEY"])
	c.admin.ok(t, "key", "import", "second", "--algorithm", "ecdsa-p256", "--form", "ecdh", "--plain-file", second.env["CONCLAVE_KEY"], "--class", "low")
	last, sign := c.nodes[2], []string{"sign", "cheap", "--in", file(t, []byte("message")), "-o", "json"}
	first.at(last.api).ok(t, sign...)
	c.admin.ok(t, "key", "suspend", "cheap", "--reason", "a drill") // each node renews its leases for this, and the last one now asks for the long one
	c.admin.ok(t, "key", "resume", "cheap", "--reason", "it is over")

	resume := last.pause(t)
	others := c.others(last)
	admin := c.admin.at(others...)
	eventually(t, 30*time.Second, "the others have a leader", func() error { return first.at(others...).run(t, sign...).has("signature") })
	admin.exits(t, 6, "key", "revoke", "first", "--reason", "key-compromise", "--yes", "--timeout", "8s")
	first.at(others...).refuses(t, 4, "recorded as compromised", sign...)
	if err := admin.run(t, "incident", "first").has("not yet in force on every node"); err != nil {
		t.Error(err)
	}
	admin.run(t, "incident", "second", "--reason", "a drill", "--yes", "--timeout", "28s") // its suspension alone would wait for a minute
	second.at(others...).refuses(t, 4, "recorded as compromised", sign...)

	resume()
	eventually(t, 90*time.Second, "the report is in force",
		func() error { return admin.run(t, "key", "show", "first", "--field", "barrier.state").has("done") })
	first.at(last.api).exits(t, 4, sign...)
	c.healthy(t)
}

// graces waits until each node has one.
func (c *cluster) graces(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		eventually(t, 30*time.Second, n.id+" may decrypt without a quorum", func() error {
			env := c.admin.env
			out, err := exec.Command("curl", "-sS", "--http1.1", "--cacert", env["CONCLAVE_CACERT"], "--cert", env["CONCLAVE_CERT"], "--key", env["CONCLAVE_KEY"], "https://"+n.api+"/metrics").CombinedOutput()
			if err != nil || !regexp.MustCompile(`(?m)^conclave_grace_seconds\S* [1-9]`).Match(out) {
				return fmt.Errorf("%v: %s", err, out[max(0, len(out)-200):])
			}
			return nil
		})
	}
}
