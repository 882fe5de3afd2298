package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	kmsapi "k8s.io/kms/apis/v2"
)

// keysWork checks, on a node that serves a corpus, everything that the release made with its keys. Files are named after their keys.
func (s *shell) keysWork() {
	message := s.read("made/message")
	each := func(extension string, check func(key, file string)) {
		for _, file := range s.glob("made/*" + extension) {
			check(strings.TrimSuffix(path.Base(file), extension), file)
		}
	}
	yields := func(line string, want []byte) {
		if got := s.run(line); got != string(want) {
			s.t.Errorf("conclave %s yields %.80q, want %.80q", line, got, want)
		}
	}
	each(".ciphertext", func(key, file string) { yields("decrypt "+key+" "+file, message) })
	each(".signature", func(key, file string) {
		line := "verify " + key + " made/message --signature-file " + file
		if key == "ecdsa-p521" { // it was suspended after the backup
			line += " --reason corpus"
		}
		s.run(line)
	})
	each(".jws", func(key, file string) { s.run("verify " + key + " made/message --format jws --signature-file " + file) })
	each(".mac", func(key, file string) { yields("mac "+key+" --in made/message --field mac", s.read(file)) })
	each(".peer", func(key, file string) { yields("agree "+key+" --peer "+file, s.read("made/"+key+".secret")) })
	each(".encapsulated", func(key, file string) {
		yields("decapsulate "+key+" --version 1 --in "+file, s.read("made/"+key+".secret"))
	})
	each(".transit", func(_, file string) { s.transitDecrypts(file, message) })
	yields("decrypt data made/data.context --context table=cards --context tenant=acme", message)
	yields("decrypt data made/data.datakey", s.read("made/data.key"))
	yields("decrypt data made/data.file", make([]byte, 65600))
	s.pluginDecrypts(message)

	// Verifying needs only a public key. Ed25519 is deterministic, so its private key must sign as it did; the others sign again.
	yields("sign ed25519 made/message --out -", s.read("made/ed25519.signature"))
	for _, key := range []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-secp256k1", "rsa-2048", "ml-dsa-65"} {
		s.run("sign " + key + " made/message --out " + key + ".signature")
		s.run("verify " + key + " made/message --signature-file " + key + ".signature")
	}

	const refusedByState, doesNotVerify = 8, 9
	s.exits(doesNotVerify, "decrypt data made/data.context")
	for _, key := range []string{"suspended", "compromised", "ecdsa-p521"} { // the last was suspended after the backup
		s.exits(refusedByState, "sign "+key+" made/message")
	}
}

// transitDecrypts sends a ciphertext in Vault's text form to Vault's API.
func (s *shell) transitDecrypts(file string, want []byte) {
	var reply struct{ Data struct{ Plaintext []byte } }
	s.check(json.Unmarshal(s.call(http.MethodPost, "/v1/transit/decrypt/data", s.read(file)), &reply))
	if !slices.Equal(reply.Data.Plaintext, want) {
		s.t.Errorf("%s decrypts to %q", file, reply.Data.Plaintext)
	}
}

// call sends a request that must succeed, as the administrator, and returns the body of the reply.
func (s *shell) call(method, path string, body []byte) []byte {
	s.t.Helper()
	administrator, err := tls.LoadX509KeyPair(s.path("dora.crt"), s.path("dora.key"))
	s.check(err)
	status, reply := s.send(s.request(method, path, body), administrator)
	if status != http.StatusOK {
		s.t.Fatalf("%s %s: status %d: %s", method, path, status, reply)
	}
	return reply
}

func (s *shell) request(method, path string, body []byte) *http.Request {
	request, err := http.NewRequestWithContext(s.t.Context(), method, "https://"+s.addr+path, bytes.NewReader(body))
	s.check(err)
	request.Header.Set("Content-Type", "application/json")
	return request
}

func (s *shell) send(request *http.Request, as ...tls.Certificate) (status int, body []byte) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(s.read("ca.crt"))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: as}}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	s.check(err)
	body, err = io.ReadAll(response.Body)
	s.check(errors.Join(err, response.Body.Close()))
	return response.StatusCode, body
}

// pluginDecrypts starts the Kubernetes KMS plugin on its old state file, and sends it what an API server has stored.
func (s *shell) pluginDecrypts(want []byte) {
	var stored kmsapi.EncryptResponse
	s.check(proto.Unmarshal(s.read("made/data.kms"), &stored))
	s.start("kms-plugin --key data --socket kms.sock --state made/kms.json --node-timeout 20s")
	conn, err := grpc.NewClient("unix:"+s.path("kms.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.check(err)
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	request := &kmsapi.DecryptRequest{Ciphertext: stored.GetCiphertext(), KeyId: stored.GetKeyId()}
	reply, err := kmsapi.NewKeyManagementServiceClient(conn).Decrypt(ctx, request, grpc.WaitForReady(true))
	if err != nil || !slices.Equal(reply.GetPlaintext(), want) {
		s.t.Errorf("the plugin decrypts to %q: %v", reply.GetPlaintext(), err)
	}
	s.check(conn.Close())
}
