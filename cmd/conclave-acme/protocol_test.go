package main

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"math/big"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/nosql"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func open(t *testing.T, patterns ...string) *records {
	t.Helper()
	bolt, err := nosql.New(nosql.BBoltDriver, filepath.Join(t.TempDir(), "acme.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bolt.Close() })
	r, err := newRecords(bolt, &vaultpb.Template{Names: patterns}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func authorize(t *testing.T, r *records, host string) error {
	return r.CreateAuthorization(t.Context(), &acme.Authorization{Identifier: acme.Identifier{Value: host}, Challenges: []*acme.Challenge{{}}})
}

func isProblem(err error, name string) bool {
	problem, is := errors.AsType[*acme.Error](err)
	return is && strings.HasSuffix(problem.Type, ":"+name)
}

func TestOnlyHostsOfTheTemplateAreCalled(t *testing.T) {
	r := open(t, "dns:*.example.com", "dns:example.org", "ip:10.0.0.0/8", "email:*@example.net", "cn:*")
	for host, called := range map[string]bool{
		"www.example.com": true, "WWW.example.com": true, "example.org": true, "10.1.2.3": true,
		"example.com": false, "badexample.com": false, "www.example.org": false, "example.net": false, "127.0.0.1": false, "": false,
		"evil.test/.example.com": false, "evil.test:22#.example.com": false, "x@www.example.com": false,
	} {
		if err := authorize(t, r, host); called && err != nil || !called && !isProblem(err, "rejectedIdentifier") {
			t.Errorf("%q: %v", host, err)
		}
	}
}

func TestANonceIsGoodOnce(t *testing.T) {
	r := open(t)
	nonce, _ := r.CreateNonce(t.Context())
	if first, second := r.DeleteNonce(t.Context(), nonce), r.DeleteNonce(t.Context(), nonce); first != nil || !isProblem(second, "badNonce") {
		t.Error(first, second)
	}
}

func TestRecordsAreMadeAtAPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, "dns:example.com")
		r.pace.ReserveN(time.Now(), recordsAtOnce)
		for _, err := range []error{r.CreateAccount(t.Context(), &acme.Account{}), authorize(t, r, "example.com")} {
			if !isProblem(err, "rateLimited") {
				t.Error(err)
			}
		}
		time.Sleep(time.Second) // of the bubble's clock
		if err := authorize(t, r, "example.com"); err != nil {
			t.Error(err)
		}
	})
}

func TestOneHostDoesNotUseUpTheCertificates(t *testing.T) {
	r := open(t, "dns:*.example.com")
	for n := range ordersAtOnce {
		if err := r.CreateCertificate(t.Context(), &acme.Certificate{Leaf: &x509.Certificate{SerialNumber: big.NewInt(int64(n)), DNSNames: []string{"a.example.com"}}}); err != nil {
			t.Fatal(err)
		}
	}
	own, other := authorize(t, r, "A.example.com"), authorize(t, r, "b.example.com")
	if !isProblem(own, "rateLimited") || other != nil {
		t.Error(own, other)
	}
}
