package client_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestMain serves a cluster to the examples, which show what users write and begin with the environment.
func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	t := &stage{}
	defer t.end()
	t.serve()
	return testgate.Long(m).Run()
}

// stage is a test that runs around all others.
type stage struct {
	testing.TB
	cleanups []func()
}

func (s *stage) Helper()                           {}
func (s *stage) Context() context.Context          { return context.Background() }
func (s *stage) Cleanup(f func())                  { s.cleanups = append(s.cleanups, f) }
func (s *stage) Error(args ...any)                 { s.Fatal(args...) }
func (s *stage) Errorf(format string, args ...any) { s.Fatalf(format, args...) }
func (s *stage) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (s *stage) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func (s *stage) TempDir() string {
	dir, err := os.MkdirTemp("", "conclave-example-")
	s.must(err)
	s.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (s *stage) must(err error) {
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stage) end() {
	for len(s.cleanups) > 0 {
		last := s.cleanups[len(s.cleanups)-1]
		s.cleanups = s.cleanups[:len(s.cleanups)-1]
		last()
	}
}

// serve makes a cluster, the keys that the examples use, and the environment that they begin with.
func (s *stage) serve() {
	c := transporttest.Start(s, "n1")
	admin := c.Client(nil)
	for name, algorithm := range map[string]string{"payments/eu": "ed25519", "inbox": "rsa-2048-oaep", "archive": "aes-256-gcm"} {
		_, err := admin.CreateKey(s.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm})
		s.must(err)
	}
	_, err := admin.CreateWallet(s.Context(), hotWallet("ethereum", "ETH", 1))
	s.must(err)
	dir := s.TempDir()
	ca, cert, key := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "app.crt"), filepath.Join(dir, "app.key")
	s.must(os.WriteFile(ca, c.CA(), 0o600))
	transporttest.Files(s, c.AdminCertificate, cert, key)
	for name, value := range map[string]string{"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": ca, "CONCLAVE_CERT": cert, "CONCLAVE_KEY": key} {
		s.must(os.Setenv(name, value))
	}
}
