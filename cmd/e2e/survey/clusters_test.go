package survey_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// startConclave starts three nodes. The application is the user demo, and calls a follower.
func startConclave(b *testing.B, program string) *server {
	s := newServer(b, program)
	dev := s.start(harness.Shell{}, program, "dev", "--dir", filepath.Join(s.dir, "dev"))
	check(b, dev.Await(b.Context(), harness.Patience, "conclave dev: ready"))
	environment, err := harness.Shell{Dir: s.dir}.Output(b.Context(), "sh", "-c", ". dev/env.sh && env")
	check(b, err)
	s.shell = harness.Shell{Dir: s.dir, Env: strings.Split(strings.TrimSpace(environment), "\n")}
	var status struct{ Leader string }
	check(b, json.Unmarshal([]byte(s.run("status", "-o", "json")), &status))
	var nodes []struct{ ID, API, KMIP string }
	check(b, json.Unmarshal(s.read("dev/ports.json"), &nodes))
	s.processes = nil // the supervisor is no part of a cluster
	for _, n := range nodes {
		pid, err := harness.ReadPid(filepath.Join(s.dir, "dev", n.ID))
		check(b, err)
		if s.processes = append(s.processes, pid); n.ID != status.Leader {
			s.connect(n.API, s.read("dev/dev-secrets/ca.crt"))
			s.kmipAddress = n.KMIP
		}
	}
	s.admin = s.run("token", "create", "--role", "administrator", "--name", "setup", "--ttl", "12h", "--out", "-")
	s.token = s.run("token", "create", "--name", "demo", "--out", "-")
	for _, mount := range transitMounts {
		s.run("grant", "demo", "user", mount)
	}
	return s
}

// run runs a command of Conclave as an administrator.
func (s *server) run(args ...string) string {
	s.b.Helper()
	out, err := s.shell.Output(s.b.Context(), s.program, args...)
	check(s.b, err)
	return strings.TrimSpace(out)
}

const openBaoSettings = `api_addr = "https://%[2]s"
cluster_addr = "https://%[3]s"
storage "raft" {
  path = "%[1]s"
}
listener "tcp" {
  address = "%[2]s"
  cluster_address = "%[3]s"
  tls_cert_file = "tls.crt"
  tls_key_file = "tls.key"
}
`

// startOpenBao starts three nodes with Raft storage and no audit device. The application calls the active node.
func startOpenBao(b *testing.B, program string) *server {
	s := newServer(b, program)
	s.isOpenBao = true
	certificate := s.writeServerCertificate()
	var share string
	for n := range 3 {
		name, address := fmt.Sprint("node", n), s.freeAddress()
		check(b, os.Mkdir(filepath.Join(s.dir, name), 0o700))
		settings := s.file(name+".hcl", fmt.Appendf(nil, openBaoSettings, name, address, s.freeAddress()))
		node := s.start(harness.Shell{Dir: s.dir, Env: []string{"HOME=" + s.dir}}, program, "server", "-config", settings)
		check(b, node.Await(b.Context(), harness.Patience, "server started"))
		at := func(path, body string) request {
			r := s.request("", "", body)
			r.url = "https://" + address + "/v1/sys/" + path
			return r
		}
		if n == 0 {
			s.connect(address, certificate)
			answer, err := at("init", `{"secret_shares":1,"secret_threshold":1}`).send(b.Context())
			check(b, err)
			var made struct {
				Keys []string
				Root string `json:"root_token"`
			}
			check(b, json.Unmarshal(answer, &made))
			share, s.admin = made.Keys[0], made.Root
		} else {
			s.ask(at("storage/raft/join", object("leader_api_addr", s.url, "leader_ca_cert", string(certificate))))
		}
		s.ask(at("unseal", object("key", share)))
		s.await(at(fmt.Sprint("health?standbyok=", n > 0), ""))
	}
	s.write("sys/policies/acl/shop", object("policy", `path "*" { capabilities = ["create", "read", "update", "list"] }`))
	s.token = s.write("auth/token/create", `{"policies":["shop"]}`, "auth", "client_token")
	for _, mount := range transitMounts {
		s.write("sys/mounts/"+mount, object("type", "transit"))
	}
	return s
}

func (s *server) await(r request) {
	check(s.b, harness.Poll(s.b.Context(), harness.Patience, "waiting for "+r.url, func(ctx context.Context) error { return r.call(ctx, 0) }))
}

// writeServerCertificate writes tls.crt and tls.key for loopback, and returns the certificate.
func (s *server) writeServerCertificate() []byte {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	certificate := inPEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)))
	s.file("tls.crt", certificate)
	s.file("tls.key", inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))))
	return certificate
}

func inPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// emptyServerVariable makes the test program serve empty calls at the address that it holds.
const emptyServerVariable = "CONCLAVE_SURVEY_EMPTY_SERVER"

func startEmptyServer(b *testing.B) *server {
	s := newServer(b, must(os.Executable()))
	address := s.freeAddress()
	s.connect(address, s.writeServerCertificate())
	s.start(harness.Shell{Dir: s.dir}.With(emptyServerVariable+"="+address), s.program)
	s.await(s.request("", "/", ""))
	return s
}

// serveEmptyCalls runs the bare operation of the row that a request names, and nothing else.
func serveEmptyCalls(address string) error {
	bare := map[string]func(){}
	for _, r := range allRows() {
		bare[r.name] = r.bare
	}
	empty := &http.Server{Addr: address, ReadHeaderTimeout: time.Minute}
	empty.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if operation := bare[r.Header.Get("Row")]; operation != nil {
			operation()
		}
	})
	return empty.ListenAndServeTLS("tls.crt", "tls.key")
}

func emptyRow(of row) row {
	return row{callers: min(of.callers, callers), prepare: func(s *server) call {
		r := s.request("", "/", "{}")
		r.header.Set("Row", of.name)
		return r.call
	}}
}
