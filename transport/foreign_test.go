package transport_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// company is somebody else's certificate authority.
type company struct {
	t           testing.TB
	certificate *x509.Certificate
	key         crypto.Signer
	serial      int64
}

func newCompany(t testing.TB) *company {
	t.Helper()
	c := &company{t: t, key: newKey(t), serial: 100}
	c.certificate = c.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "Example CA"}, NotAfter: time.Now().Add(100 * time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil, c.key.Public())
	return c
}

func (c *company) sign(what, by *x509.Certificate, key crypto.PublicKey) *x509.Certificate {
	c.t.Helper()
	c.serial++
	what.SerialNumber = big.NewInt(c.serial)
	if what.NotBefore.IsZero() {
		what.NotBefore = time.Now().Add(-time.Minute)
	}
	if by == nil {
		by = what
	}
	der, err := x509.CreateCertificate(rand.Reader, what, by, key, c.key)
	must(c.t, err)
	parsed, err := x509.ParseCertificate(der)
	must(c.t, err)
	return parsed
}

// client is a certificate of a program, for an hour unless change says otherwise.
func (c *company) client(name string, change func(*x509.Certificate)) tls.Certificate {
	c.t.Helper()
	key := newKey(c.t)
	what := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	uris(c.t, name)(what)
	if change != nil {
		change(what)
	}
	return pair(c.sign(what, c.certificate, key.Public()), key)
}

func (c *company) rule(name string) *vaultpb.TrustAuthorityRequest {
	return &vaultpb.TrustAuthorityRequest{Authority: &vaultpb.ForeignAuthority{
		Name: name, Certificates: [][]byte{c.certificate.Raw}, Match: "spiffe://prod.example/ns/{ns}/sa/{name}", Identity: "{ns}.{name}", Groups: []string{"{ns}"}, MaxLife: durationpb.New(24 * time.Hour),
	}}
}

const payAPI = "spiffe://prod.example/ns/pay/sa/api"

// trusting is a cluster with three keys and a company that it trusts.
func trusting(t *testing.T) (*transporttest.Cluster, *client.Client, *company) {
	t.Helper()
	c, prod := transporttest.Start(t), newCompany(t)
	admin := c.Client(nil)
	for name, users := range map[string]string{"one": "prod/pay.api", "group": "ada,@prod/pay", "other": "pay.api,api,prod/pay.web,@prod/web,@other/pay"} {
		_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "ed25519", Labels: []*vaultpb.Label{{Name: "users", Value: users}}})
		must(t, err)
	}
	_, err := admin.TrustAuthority(t.Context(), prod.rule("prod"))
	must(t, err)
	return c, admin, prod
}

func with(certificate tls.Certificate) func(*client.Config) {
	return func(cfg *client.Config) { cfg.Certificate = certificate }
}

func signs(t *testing.T, c *client.Client, key string) error {
	t.Helper()
	_, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: key, Data: []byte("x")})
	return err
}

// TestACompanysClient has a user's rights to the keys that name him or his group, and no others.
func TestACompanysClient(t *testing.T) {
	c, _, prod := trusting(t)
	api := c.Client(with(prod.client(payAPI, nil)))
	for _, key := range []string{"one", "group"} {
		if err := signs(t, api, key); err != nil {
			t.Errorf("%s: %v", key, err)
		}
	}
	if err := signs(t, api, "other"); kind.Of(err) != kind.Denied {
		t.Errorf("a key of others: %v", err)
	}
	keys, err := api.ListKeys(t.Context(), &vaultpb.ListKeysRequest{})
	if err != nil || len(keys.GetItems()) != 2 {
		t.Errorf("%v, %v", keys, err)
	}
	if _, err := api.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "x", Algorithm: "ed25519"}); kind.Of(err) != kind.Denied {
		t.Errorf("making a key: %v", err)
	}
	if _, err := api.TrustAuthority(t.Context(), prod.rule("more")); kind.Of(err) != kind.Denied {
		t.Errorf("trusting: %v", err)
	}
}

// TestACompanysNamesLookLikeOurs: the client takes the trust domain in such a certificate for no cluster.
func TestACompanysNamesLookLikeOurs(t *testing.T) {
	c, admin, prod := trusting(t)
	q := prod.rule("prod")
	q.Authority.Match, q.Authority.Identity, q.Authority.Groups = "spiffe://prod.example/user/{name}", "{name}", []string{"pay"}
	_, err := admin.TrustAuthority(t.Context(), q)
	must(t, err)
	if err := signs(t, c.Client(with(prod.client("spiffe://prod.example/user/api", nil))), "group"); err != nil {
		t.Error(err)
	}
}

// TestWhomACompanyDoesNotVouchFor: each would be the good client but for one thing.
func TestWhomACompanyDoesNotVouchFor(t *testing.T) {
	c, admin, prod := trusting(t)
	other := newCompany(t)
	issuer := prod.sign(&x509.Certificate{
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, URIs: prod.client(payAPI, nil).Leaf.URIs,
	}, prod.certificate, prod.key.Public())
	for name, attack := range map[string]struct {
		shown tls.Certificate
		says  string
	}{
		"expired": {prod.client(payAPI, func(c *x509.Certificate) {
			c.NotBefore, c.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
		}), "it expired on"},
		"not yet": {prod.client(payAPI, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(30 * time.Minute) }),
			"it is not valid before"},
		"for too long": {prod.client(payAPI, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(25 * time.Hour) }),
			"is limited to 24h0m0s"},
		"for servers": {prod.client(payAPI,
			func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }), "no CA"},
		"another authority":               {other.client(payAPI, nil), "no CA"},
		"an authority itself":             {pair(issuer, prod.key), "no CA"},
		"another trust domain":            {prod.client("spiffe://test.example/ns/pay/sa/api", nil), "no CA"},
		"two names":                       {prod.client(payAPI, uris(t, payAPI, "spiffe://prod.example/ns/pay/sa/web")), "two names"},
		"the cluster's own administrator": {prod.client("spiffe://"+c.ID+"/administrator/"+c.Admin.ID.Name(), nil), "is not recorded"},
		"the cluster's own foreign name":  {prod.client("spiffe://"+c.ID+"/foreign/prod/pay.api", nil), "is not spiffe://CLUSTER/ROLE/NAME"},
		"the cluster's domain as well":    {prod.client(payAPI, uris(t, payAPI, "spiffe://"+c.ID+"/user/api")), "exactly one"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := signs(t, c.Client(with(attack.shown)), "one"); kind.Of(err) != kind.Unauthenticated || !strings.Contains(err.Error(), attack.says) {
				t.Errorf("%s: %v", kind.Of(err), err)
			}
		})
	}
	t.Run("by two rules", func(t *testing.T) {
		_, err := admin.TrustAuthority(t.Context(), prod.rule("twin"))
		must(t, err)
		if err := signs(t, c.Client(with(prod.client(payAPI, nil))),
			"one"); kind.Of(err) != kind.Unauthenticated || !strings.Contains(err.Error(), "two trusted CAs accept") {
			t.Errorf("%v", err)
		}
	})
}

// TestACertificateIsDeniedByAllRules of its authority: whoever denies one need not know by which of them it is accepted.
func TestACertificateIsDeniedByAllRules(t *testing.T) {
	c, admin, prod := trusting(t)
	shown := prod.client(payAPI, nil)
	api := c.Client(with(shown))
	must(t, signs(t, api, "one"))
	jobs := prod.rule("jobs")
	jobs.Authority.Match = "spiffe://prod.example/job/{name}"
	jobs.Authority.Identity, jobs.Authority.Groups = "{name}", nil
	_, err := admin.TrustAuthority(t.Context(), jobs)
	must(t, err)
	_, err = admin.DenyForeign(t.Context(), &vaultpb.DenyForeignRequest{Name: "jobs", Serial: "0x" + pki.Serial(shown.Leaf), Reason: "in a log"})
	must(t, err)
	if err := signs(t, api, "one"); kind.Of(err) != kind.Unauthenticated ||
		!strings.Contains(err.Error(), "client-cert deny jobs --serial 0x"+pki.Serial(shown.Leaf)+" --undo") {
		t.Errorf("%v", err)
	}
}

// watching is a stream on a connection of its own, which nothing makes again.
func watching(t *testing.T, c *transporttest.Cluster, shown tls.Certificate) grpc.ServerStreamingClient[vaultpb.WatchReply] {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	conn, err := grpc.NewClient("passthrough:///"+c.Addresses()[0], grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{
		RootCAs: roots, MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{shown},
	})))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	stream, err := vaultpb.NewLogClient(conn).Watch(ctx, &vaultpb.WatchRequest{FromNow: true})
	must(t, err)
	_, err = stream.Recv()
	must(t, err)
	return stream
}

// TestTrustEndsAtOnce: on connections that are open, too; and it begins for those that came too early.
func TestTrustEndsAtOnce(t *testing.T) {
	c, admin, prod := trusting(t)
	shown := prod.client(payAPI, nil)
	serial := "0x" + pki.Serial(shown.Leaf) // which may have digits only
	deny := func(undo bool, q *vaultpb.DenyForeignRequest) func() error {
		return func() error {
			q.Name, q.Undo, q.RequestId = "prod", undo, ""
			_, err := admin.DenyForeign(t.Context(), q)
			return err
		}
	}
	api := c.Client(with(shown))
	for _, way := range []struct {
		name      string
		end, lift func() error
	}{
		{"its serial number", deny(false, &vaultpb.DenyForeignRequest{Serial: serial}), deny(true, &vaultpb.DenyForeignRequest{Serial: serial})},
		{"its identity", deny(false, &vaultpb.DenyForeignRequest{Identity: "pay.api"}), deny(true, &vaultpb.DenyForeignRequest{Identity: "pay.api"})},
		{"the authority", func() error {
			_, err := admin.DistrustAuthority(t.Context(), &vaultpb.DistrustAuthorityRequest{Name: "prod"})
			return err
		}, func() error {
			again := prod.rule("prod")
			if _, err := admin.TrustAuthority(t.Context(), again); err == nil {
				return errors.New("the name is given again without --returning")
			}
			again.Returning = true
			_, err := admin.TrustAuthority(t.Context(), again)
			return err
		}},
	} {
		t.Run(way.name, func(t *testing.T) {
			if err := signs(t, api, "one"); err != nil {
				t.Fatalf("before: %v", err)
			}
			stream := watching(t, c, shown)
			must(t, way.end())
			if err := signs(t, api, "one"); kind.Of(err) != kind.Unauthenticated {
				t.Errorf("after: %v", err)
			}
			var err error
			for err == nil {
				_, err = stream.Recv()
			}
			if code := status.Code(err); code != codes.Unavailable && code != codes.Unauthenticated { // it looks at the state itself, too
				t.Errorf("the open connection ended with %v", err)
			}
			must(t, way.lift())
			if err := signs(t, api, "one"); err != nil {
				t.Errorf("accepted again: %v", err)
			}
		})
	}
	if a := c.Node("n1").Replica.State().Foreign().Authority("prod"); a == nil || len(a.Denied) != 0 || a.MaxLife != 24*time.Hour {
		t.Errorf("%+v", a)
	}
}

// TestWhatIsNoAuthority is refused by the node that is called.
func TestWhatIsNoAuthority(t *testing.T) {
	c, admin, prod := trusting(t)
	for name, bad := range map[string]struct {
		change func(*vaultpb.ForeignAuthority)
		says   string
	}{
		"a client's certificate": {func(a *vaultpb.ForeignAuthority) { a.Certificates = prod.client(payAPI, nil).Certificate },
			"may not sign certificates"},
		"no certificate":      {func(a *vaultpb.ForeignAuthority) { a.Certificates = [][]byte{{1}} }, "cannot be read"},
		"the cluster's names": {func(a *vaultpb.ForeignAuthority) { a.Match = "spiffe://" + c.ID + "/user/{name}" }, "this cluster's own names"},
		"no rule":             {func(a *vaultpb.ForeignAuthority) { a.Match = "{name}" }, "has an unknown type"},
		"a year": {func(a *vaultpb.ForeignAuthority) { a.MaxLife = durationpb.New(365 * 24 * time.Hour) },
			fsm.MaxForeignLife.String()},
	} {
		q := prod.rule("bad")
		bad.change(q.GetAuthority())
		if _, err := admin.TrustAuthority(t.Context(), q); kind.Of(err) != kind.InvalidArgument || !strings.Contains(err.Error(), bad.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if all, err := admin.ListTrusted(t.Context(), &vaultpb.ListTrustedRequest{}); err != nil || len(all.GetItems()) != 1 {
		t.Errorf("%v, %v", all, err)
	}
}

// TestATheftShutsOutWhoStandsBelowTheKey, on connections that are open, too. Whom another path leads to the rule stays.
func TestATheftShutsOutWhoStandsBelowTheKey(t *testing.T) {
	c, admin, prod := trusting(t)
	authority := func(by *company, name string, key crypto.Signer) *company {
		return &company{t: t, key: key, certificate: by.sign(&x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(9 * time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}, by.certificate, key.Public())}
	}
	stolen := authority(prod, "Stolen", newKey(t))
	below := authority(stolen, "Below", newKey(t))
	moved := authority(prod, "Below", below.key)
	thief := below.client(payAPI, nil)
	thief.Certificate = append(thief.Certificate, below.certificate.Raw, stolen.certificate.Raw)
	honest := below.client(payAPI, nil)
	honest.Certificate = append(honest.Certificate, below.certificate.Raw, stolen.certificate.Raw, moved.certificate.Raw)
	open := c.Client(with(thief))
	must(t, signs(t, open, "one"))
	stream := watching(t, c, thief)

	public, err := x509.MarshalPKIXPublicKey(stolen.key.Public())
	must(t, err)
	c.Propose(fsm.CreateKey{ID: fsm.KeyID(vaulttest.Request()), Name: "stolen", Algorithm: "ecdsa-p256", Material: fsm.Material{
		Generation: 1, PublicKey: public, Blob: []byte("wrapped"), MAC: make([]byte, 32),
	}})
	_, err = admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "stolen", Action: vaultpb.KeyAction_KEY_ACTION_REVOKE, Reason: "ca-compromise"})
	must(t, err)

	for name, caller := range map[string]*client.Client{"open": open, "new": c.Client(with(thief))} {
		if err := signs(t, caller, "one"); kind.Of(err) != kind.Unauthenticated {
			t.Errorf("on the %s connection: %v", name, err)
		}
	}
	for err == nil {
		_, err = stream.Recv()
	}
	if code := status.Code(err); code != codes.Unavailable && code != codes.Unauthenticated {
		t.Errorf("the stream ended with %v", err)
	}
	must(t, signs(t, c.Client(with(honest)), "one"))
	must(t, signs(t, c.Client(with(prod.client(payAPI, nil))), "one"))
}
