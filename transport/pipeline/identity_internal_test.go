package pipeline

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestTheServerResumesNothing(t *testing.T) {
	c := serverTLS(func() *tls.Certificate { return &tls.Certificate{} }, nil)
	if c.MinVersion != tls.VersionTLS13 || c.ClientAuth != tls.RequestClientCert || !c.SessionTicketsDisabled {
		t.Errorf("min version %x, client auth %v, tickets disabled %v", c.MinVersion, c.ClientAuth, c.SessionTicketsDisabled)
	}
}

// showing is who made a gRPC connection with these certificates.
func showing(shown ...*x509.Certificate) *visitor {
	return newVisitor(tls.ConnectionState{NegotiatedProtocol: protocolGRPC, PeerCertificates: shown}, &net.TCPAddr{}, func() (time.Time, bool) { return time.Now(), true })
}

// TestTheNodesTimeDecides: a certificate ends by the time on which the nodes agree. A node that has not heard it refuses so that the client asks the next one. A beginning does not matter.
func TestTheNodesTimeDecides(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c, err := pki.NewClient(pki.ID{Cluster: "c1", Role: "user", Name: "ada"}, key.Public(), [16]byte{15: 9}, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for name, w := range map[string]struct {
		now  time.Time
		sure bool
		want kind.Kind
	}{
		"now":                        {time.Now(), true, ""},
		"long before":                {time.Unix(0, 0), true, ""},
		"afterwards":                 {time.Now().Add(2 * time.Hour), true, kind.Unauthenticated},
		"afterwards by its own word": {time.Now().Add(2 * time.Hour), false, kind.Unavailable},
	} {
		v := showing(c)
		v.clock = func() (time.Time, bool) { return w.now, w.sure }
		_, err := callerOf(t, v)
		if err = talking(io.Discard).explain(err); err == nil && w.want != "" || err != nil && kind.Of(err) != w.want {
			t.Errorf("%s: %v, want %q", name, err, w.want)
		}
	}
}

// callerOf is who calls, as a call of v is told.
func callerOf(t *testing.T, v *visitor) (who policy.Principal, refused error) {
	t.Helper()
	if err := talking(io.Discard).answer(t.Context(), request{visitor: v}, func(ctx context.Context) error {
		who, refused = Caller(ctx)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return who, refused
}

func TestCallerNeedsAVerifiedName(t *testing.T) {
	a := vaulttest.NewAuthority(t, "c1")
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	good, err := pki.NewClient(pki.ID{Cluster: "c1", Role: "user", Name: "ada"}, key.Public(), [16]byte{15: 9}, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	late := *good
	late.NotAfter = time.Now().Add(-time.Second)
	for name, c := range map[string]struct {
		visitor *visitor
		says    string
	}{
		"no connection":                     {visitorOf(t.Context()), "no connection"},
		"no certificate":                    {showing(), "no credential was presented"},
		"no name":                           {showing(a.Certificate), "this cluster did not issue"},
		"expired since the connection came": {showing(&late), "it expired on"},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := callerOf(t, c.visitor); !errors.Is(err, policy.ErrUnauthenticated) || !strings.Contains(err.Error(), c.says) || got != (policy.Principal{}) {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
	got, err := callerOf(t, showing(good, a.Certificate))
	want := policy.Principal{ID: fsm.ActorOf("c1", "user", "ada"), Credential: fsm.Credential{
		Serial: "40000000000000000000000000000009", Key: sha256.Sum256(good.RawSubjectPublicKeyInfo), NotAfter: fsm.TimeOf(good.NotAfter),
	}, Factors: policy.FactorCertificate}
	if want.Call = got.Call; err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}
