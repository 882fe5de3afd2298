package client_test

import (
	"crypto/tls"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// TestAProgramOutlivesItsCertificate: its files are replaced while it runs, one after the other, and it goes on when the first certificate has ended.
func TestAProgramOutlivesItsCertificate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel() // it waits for the end of a certificate
	home, dir := transporttest.Start(t, "n1", "n2"), t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	write := func(name string, text []byte) {
		t.Helper()
		if err := os.WriteFile(at(name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first := home.Issue(fsm.RoleUser, "app", 5*time.Second, time.Hour)
	transporttest.Files(t, first, at("app.crt"), at("app.key"))
	write("ca.crt", home.CA())
	cfg := client.Config{Addresses: home.Addresses()}
	if err := cfg.LoadFiles(at("ca.crt"), at("app.crt"), at("app.key")); err != nil {
		t.Fatal(err)
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	call := func() error {
		_, err := c.ListKeys(t.Context(), &vaultpb.ListKeysRequest{})
		return err
	}
	if err := call(); err != nil {
		t.Fatal(err)
	}

	transporttest.Files(t, home.Issue(fsm.RoleUser, "app", time.Hour, 0), at("next.crt"), at("next.key"))
	if err := os.Rename(at("next.key"), at("app.key")); err != nil { // and the certificate is still the old one
		t.Fatal(err)
	}
	for err = call(); err == nil; err = call() {
		if time.Since(first.Leaf.NotAfter) > 10*time.Second {
			t.Fatal("the certificate does not end")
		}
		time.Sleep(50 * time.Millisecond)
	}
	if kind.Of(err) != kind.Unauthenticated {
		t.Errorf("with a key and a certificate that do not belong together: %s: %v", kind.Of(err), err)
	}
	if err := os.Rename(at("next.crt"), at("app.crt")); err != nil {
		t.Fatal(err)
	}
	answered := make(chan error)
	for range 8 { // all at once: they were refused together, and one of them looks at the files first
		go func() { answered <- call() }()
	}
	for range 8 {
		if err := <-answered; err != nil {
			t.Errorf("with the renewed certificate: %v", err)
		}
	}
}

// TestAWatchAndABackupTakeTheRenewedCertificate: they are streams, with failover of their own.
func TestAWatchAndABackupTakeTheRenewedCertificate(t *testing.T) {
	home, dir := transporttest.Start(t), t.TempDir()
	ca, cert, key := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "app.crt"), filepath.Join(dir, "app.key")
	transporttest.Files(t, issue(t, home.NodeCA, time.Now().Add(-time.Minute), "spiffe://"+home.ID+"/administrator/ada"), cert, key)
	if err := os.WriteFile(ca, home.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	open := func() *client.Client {
		return home.Client(func(cfg *client.Config) {
			if err := cfg.LoadFiles(ca, cert, key); err != nil {
				t.Fatal(err)
			}
		})
	}
	watches, saves := open(), open()
	if _, err := saves.SaveBackup(t.Context(), io.Discard); kind.Of(err) != kind.Unauthenticated {
		t.Fatalf("%s: %v", kind.Of(err), err)
	}
	transporttest.Files(t, home.AdminCertificate, cert, key)
	if _, err := saves.SaveBackup(t.Context(), io.Discard); err != nil {
		t.Errorf("SaveBackup: %v", err)
	}
	for _, err := range watches.Watch(t.Context(), &vaultpb.WatchRequest{}) {
		if err != nil {
			t.Errorf("Watch: %v", err)
		}
		break
	}
}

// TestACertificateThatWasGivenStays, whatever lies in the files that were loaded before.
func TestACertificateThatWasGivenStays(t *testing.T) {
	home, dir := transporttest.Start(t), t.TempDir()
	ca, cert, key := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "app.crt"), filepath.Join(dir, "app.key")
	transporttest.Files(t, home.AdminCertificate, cert, key)
	if err := os.WriteFile(ca, home.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	c := home.Client(func(cfg *client.Config) {
		if err := cfg.LoadFiles(ca, cert, key); err != nil {
			t.Fatal(err)
		}
		cfg.Certificate = tls.Certificate{}
	})
	if _, err := c.ListKeys(t.Context(), &vaultpb.ListKeysRequest{}); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

func TestARenewedCertificateIsTakenUpBeforeTheOldOneExpires(t *testing.T) {
	home := transporttest.Start(t, "n1")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	transporttest.Files(t, home.Issue(fsm.RoleUser, "app", time.Hour, 0), at("app.crt"), at("app.key"))
	check(os.WriteFile(at("ca.crt"), home.CA(), 0o600))
	cfg := client.Config{Addresses: home.Addresses()}
	check(cfg.LoadFiles(at("ca.crt"), at("app.crt"), at("app.key")))
	c, err := client.New(cfg)
	check(err)
	t.Cleanup(func() { _ = c.Close() })
	for _, name := range []string{"other", "app"} {
		next := home.Issue(fsm.RoleUser, name, 2*time.Hour, 0)
		transporttest.Files(t, next, at("app.crt"), at("app.key"))
		var calls errgroup.Group // those under way must not fail
		calls.SetLimit(4)
		for i := range 40 {
			if i == 20 {
				c.LookAgain()
			}
			calls.Go(func() error {
				_, err := c.ListKeys(t.Context(), &vaultpb.ListKeysRequest{})
				return err
			})
		}
		check(calls.Wait())
		n := home.Node("n1")
		check(n.Calls.Report(t.Context()))
		if used := !n.Replica.State().CredentialUse(pki.Serial(next.Leaf)).Last().IsZero(); used != (name == "app") {
			t.Errorf("the certificate of %s was used: %t", name, used)
		}
	}
}
