package transport_test

// These tests call a node the way programs written against release f15aee9 do.

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// keysNamedForAlgorithms starts a cluster that has one key for each algorithm, under the algorithm's name.
func keysNamedForAlgorithms(t *testing.T, algorithms ...string) (*transporttest.Cluster, *client.Client) {
	t.Helper()
	c := transporttest.Start(t)
	admin := c.Client(nil)
	for _, a := range algorithms {
		_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: a, Algorithm: a})
		must(t, err)
	}
	return c, admin
}

// startAgent returns the address of an agent that calls the cluster through c.
func startAgent(t *testing.T, c *client.Client) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- agent.Serve(t.Context(), l, c, api.Relayed, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() { must(t, <-ended) })
	return l.Addr().String()
}

// A client whose fields are not optional sends nothing for an empty message.
func TestGRPCTreatsAbsentDataAsAnEmptyMessage(t *testing.T) {
	_, admin := keysNamedForAlgorithms(t, "ed25519", "ecdsa-p256", "hmac-sha256", "aes-256-gcm")
	local, err := grpc.NewClient(startAgent(t, admin), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer func() { must(t, local.Close()) }()
	for name, conn := range map[string]grpc.ClientConnInterface{"node": admin, "agent": local} {
		t.Run(name, func(t *testing.T) {
			api, ctx := vaultpb.NewCryptoClient(conn), t.Context()
			for _, key := range []string{"ed25519", "ecdsa-p256"} {
				signed, err := api.Sign(ctx, &vaultpb.SignRequest{Name: key})
				must(t, err)
				if v, err := api.Verify(ctx, &vaultpb.VerifyRequest{Name: key, Signature: signed.GetSignature()}); !v.GetValid() {
					t.Errorf("%s: the signature does not verify: %v", key, err)
				}
			}
			absent, err := api.Mac(ctx, &vaultpb.MacRequest{Name: "hmac-sha256"})
			must(t, err)
			empty, err := api.Mac(ctx, &vaultpb.MacRequest{Name: "hmac-sha256", Data: []byte{}})
			must(t, err)
			if string(absent.GetMac()) != string(empty.GetMac()) {
				t.Errorf("MAC of absent data %x, of empty data %x", absent.GetMac(), empty.GetMac())
			}
			sealed, err := api.Encrypt(ctx, &vaultpb.EncryptRequest{Name: "aes-256-gcm"})
			must(t, err)
			opened, err := api.Decrypt(ctx, &vaultpb.DecryptRequest{Name: "aes-256-gcm", Ciphertext: sealed.GetCiphertext()})
			if err != nil || len(opened.GetPlaintext()) != 0 {
				t.Errorf("decrypted %q, %v", opened.GetPlaintext(), err)
			}
			if _, err := api.Sign(ctx, &vaultpb.SignRequest{Name: "ecdsa-p256", Prehashed: true}); kind.Of(err) != kind.InvalidArgument {
				t.Errorf("signing an absent digest: %v", err)
			}
		})
	}
}

func TestHTTPRefusesAbsentData(t *testing.T) {
	c, admin := keysNamedForAlgorithms(t, "ed25519", "hmac-sha256", "aes-256-gcm")
	local := rest{t, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, "http://" + startAgent(t, admin)}
	for name, r := range map[string]rest{"node": restOf(t, c, c.AdminCertificate), "agent": local} {
		for path, field := range map[string]string{
			"/api/v1/keys/ed25519:sign": "data", "/api/v1/keys/hmac-sha256:mac": "data", "/api/v1/keys/aes-256-gcm:encrypt": "plaintext",
			"/v1/transit/sign/ed25519": "input", "/v1/transit/hmac/hmac-sha256": "input", "/v1/transit/encrypt/aes-256-gcm": "plaintext",
		} {
			for body, want := range map[string]int{"": 400, "{}": 400, `{"F": null}`: 400, `{"F": ""}`: 200} {
				if code, _, answer := r.call("POST", path, strings.ReplaceAll(body, "F", field)); code != want {
					t.Errorf("%s: POST %s %s: %d %v, want %d", name, path, body, code, answer, want)
				}
			}
		}
	}
}

// The request is signed here, as a client in another language signs it, so the SDK does not fill in the ttl.
func TestACertificateWithoutTTLLasts90Days(t *testing.T) {
	c, key := transporttest.Start(t), vaulttest.NewKey(t)
	const life = 90 * 24 * time.Hour
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	id := client.NewRequestID()
	signed, err := warrant.Warrant{Issuer: string(c.Admin.ID), Request: id, Role: "user", Name: "bob", Key: sha256.Sum256(public), Life: life}.
		Sign(c.AdminCertificate.PrivateKey)
	must(t, err)
	request := &vaultpb.IssueCertificateRequest{RequestId: id, Role: "user", Name: "bob", Csr: csr, SigningKey: signed.Key}
	request.Signature = signed.Value
	reply, err := c.Client(nil).IssueCertificate(t.Context(), request)
	must(t, err)
	if got := warrant.LifeOf(reply.GetRecord().GetNotBefore().AsTime(), reply.GetRecord().GetNotAfter().AsTime()); got != life {
		t.Errorf("the certificate lasts %s", got)
	}

	request.RequestId, request.Name, request.Signature = client.NewRequestID(), "eve", make([]byte, ed25519.SignatureSize)
	if _, err := c.Client(nil).IssueCertificate(t.Context(), request); kind.Of(err) != kind.Denied {
		t.Errorf("without the issuer's signature: %v", err)
	}
}
