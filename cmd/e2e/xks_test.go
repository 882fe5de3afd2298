package e2e_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// amazon calls one node's external key store API, as Amazon's KMS does.
type amazon struct {
	http            *http.Client
	url, id, secret string
}

func newAmazon(b *testing.B, c *devCluster, node *member) amazon {
	admin := c.sdk(b, c.admin, c.addresses()...)
	for _, key := range []*vaultpb.CreateKeyRequest{{Name: "xks", Algorithm: "aes-256-gcm"}, {Name: "flood", Algorithm: "rsa-2048"}} {
		key.Labels = []*vaultpb.Label{{Name: "users", Value: "amazon,demo"}}
		if _, err := admin.CreateKey(b.Context(), key); err != nil {
			b.Fatal(err)
		}
	}
	secret, made, err := admin.NewAWSCredential(b.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "amazon"})
	if err != nil {
		b.Fatal(err)
	}
	ca, err := os.ReadFile(c.admin.env["CONCLAVE_CACERT"])
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(ca) {
		b.Fatalf("the cluster's CA: %v", err)
	}
	calls := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: xksCallers}}
	b.Cleanup(calls.CloseIdleConnections)
	return amazon{calls, "https://" + node.api + aws.XKSPath + "/keys/xks/encrypt", made.GetToken().GetAccessKeyId(), secret}
}

// encrypt reports whether the node encrypted. Every other answer is a refusal.
func (a amazon) encrypt(ctx context.Context) bool {
	body := []byte(`{"requestMetadata":{"kmsRequestId":"1","kmsOperation":"GenerateDataKey","awsPrincipalArn":"AWS Internal"},` +
		`"plaintext":"c2VjcmV0","encryptionAlgorithm":"AES_GCM","ciphertextDataIntegrityValueAlgorithm":"SHA_256"}`)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url, bytes.NewReader(body))
	if err != nil {
		return false
	}
	r.Header.Set("Content-Type", "application/json")
	aws.Sign(r, body, aws.ServiceXKS, a.id, a.secret, time.Now())
	answer, err := a.http.Do(r)
	if err != nil {
		return false
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return answer.Body.Close() == nil && err == nil && answer.StatusCode == http.StatusOK
}

// Together the callers make the 1,800 calls a second that Amazon allows a key store by default.
const (
	xksCallers = 18
	xksEvery   = 10 * time.Millisecond
	xksPeriod  = 8 * time.Second
)

// measure calls for xksPeriod, and reports how long answers and refusals took.
func (a amazon) measure(b *testing.B) {
	var mu sync.Mutex
	var took []time.Duration
	var refused int
	var callers sync.WaitGroup
	end := time.Now().Add(xksPeriod)
	for range xksCallers {
		callers.Go(func() {
			tick := time.NewTicker(xksEvery)
			defer tick.Stop()
			for ; time.Now().Before(end); <-tick.C {
				began := time.Now()
				done := a.encrypt(b.Context())
				lasted := time.Since(began)
				mu.Lock()
				if took = append(took, lasted); !done {
					refused++
				}
				mu.Unlock()
			}
		})
	}
	callers.Wait()
	slices.Sort(took)
	late, _ := slices.BinarySearch(took, 200*time.Millisecond)
	for unit, share := range map[string]float64{"median-ms": 0.5, "p99-ms": 0.99, "max-ms": 1} {
		b.ReportMetric(took[int(share*float64(len(took)-1))].Seconds()*1000, unit)
	}
	b.ReportMetric(float64(len(took)), "calls")
	b.ReportMetric(float64(refused), "refused")
	b.ReportMetric(float64(len(took)-late), "over-200ms")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkXKS is how long Amazon waits for a follower: at rest, while another identity floods it with RSA signatures, and when the
// leader is killed. Run it with -benchtime 1x.
func BenchmarkXKS(b *testing.B) {
	c := dev(b)
	node := c.follower(b)
	a := newAmazon(b, c, node)
	b.Run("rest", a.measure)
	b.Run("flood", func(b *testing.B) {
		ctx, stop := context.WithCancel(b.Context())
		var flood sync.WaitGroup
		defer flood.Wait()
		defer stop()
		for range 4 {
			api := c.sdk(b, c.user, node.api)
			for range 64 {
				flood.Go(func() {
					for ctx.Err() == nil {
						_, _ = api.Sign(ctx, &vaultpb.SignRequest{Name: "flood", Data: []byte("m")}) // a flood ignores refusals
					}
				})
			}
		}
		a.measure(b)
	})
	b.Run("leader-change", func(b *testing.B) {
		leader := c.leader(b)
		if leader == node {
			b.Skip("the node has become the leader")
		}
		leader.signal(b, syscall.SIGKILL)
		a.measure(b)
	})
	c.serving(b, time.Minute)
}
