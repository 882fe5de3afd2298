package transport_test

import (
	"crypto/tls"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

func TestTLS12HasOnlyAEADWithForwardSecrecy(t *testing.T) {
	s := newSolo(t)
	strict := s.addr
	s.tls12 = true
	s.serve()
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		good := strings.HasPrefix(suite.Name, "TLS_ECDHE_ECDSA_") &&
			(strings.Contains(suite.Name, "GCM") || strings.Contains(suite.Name, "POLY1305"))
		for addr, want := range map[string]bool{strict: false, s.addr: good} {
			conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite.ID}})
			if err == nil {
				_ = conn.Close()
			}
			if (err == nil) != want {
				t.Errorf("%s, with the setting %t: %v", suite.Name, addr != strict, err)
			}
		}
	}
}

func TestTLS12WithOpenSSLAndCurl(t *testing.T) {
	testgate.NeedProgram(t, "openssl", "curl")
	s, dir := newSolo(t), t.TempDir()
	s.tls12 = true
	s.serve()
	user := s.issue(s.named("user", "kim"), time.Hour, time.Now())
	s.record(user.Leaf, fsm.RoleUser, "kim")
	transporttest.Files(t, user, filepath.Join(dir, "cert"), filepath.Join(dir, "key"))
	must(t, os.WriteFile(filepath.Join(dir, "ca"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.nodes.Certificate.Raw}), 0o600))
	openssl := "openssl s_client -brief -verify_return_error -CAfile ca -connect " + s.addr
	curl := "curl -q -sS --noproxy * --tls-max 1.2 --cacert ca -w status=%{http_code} https://" + s.addr + "/api/v1/keys"
	for _, test := range []struct{ command, want string }{
		{openssl, "Protocol version: TLSv1.3"},
		{openssl + " -tls1_2", "Protocol version: TLSv1.2"},
		{openssl + " -tls1_2 -sigalgs ECDSA+SHA512:ECDSA+SHA384:ECDSA+SHA256", "Hash used: SHA256"},
		{openssl + " -tls1_2 -cipher ALL:!AESGCM:!CHACHA20", "alert handshake failure"},
		{openssl + " -tls1_1 -cipher ALL:@SECLEVEL=0", "alert protocol version"},
		{curl, "status=401"},
		{curl + " --cert cert --key key", "status=200"},
		{curl + " --cert cert --key key --no-alpn", "status=200"},
	} {
		args := strings.Fields(test.command)
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), test.want) {
			t.Errorf("%s: want %q, got %v\n%s", test.command, test.want, err, out)
		}
	}
}
