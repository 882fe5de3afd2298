package main

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/certificates/cas/apiv1"
	"go.step.sm/crypto/pemutil"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// remote is an authority of the cluster with one of its templates, as the library wants one. The library gives its calls no context, so the client's timeout bounds them.
type remote struct {
	client   cluster
	name     string
	template *vaultpb.Template // as it was at the start
	root     *x509.Certificate
	log      *slog.Logger

	commonName bool // whether certificates get one
}

// cluster is what the server calls once it has started.
type cluster interface {
	IssueX509(context.Context, *vaultpb.IssueX509Request, ...grpc.CallOption) (*vaultpb.IssuedReply, error)
	RevokeIssued(context.Context, *vaultpb.RevokeIssuedRequest, ...grpc.CallOption) (*vaultpb.IssuedReply, error)
	GetSelf(context.Context, *vaultpb.GetSelfRequest, ...grpc.CallOption) (*vaultpb.GetSelfReply, error)
	RenewToken(context.Context, *vaultpb.RenewTokenRequest, ...grpc.CallOption) (*vaultpb.TokenReply, error)
}

func findAuthority(ctx context.Context, c *client.Client, s settings, log *slog.Logger) (*remote, error) {
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: s.authority})
	if err != nil {
		return nil, fmt.Errorf("reading the CA: %w", err)
	}
	root, err := c.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: s.authority, File: "-/root.pem"})
	if err != nil {
		return nil, fmt.Errorf("reading the CA's root certificate: %w", err)
	}
	for _, t := range reply.GetIssuer().GetTemplates() {
		if t.GetName() == s.template {
			parsed, err := pemutil.ParseCertificate(root.GetBody())
			return &remote{client: c, name: s.authority, template: t, root: parsed, log: log, commonName: s.commonName}, err
		}
	}
	return nil, fmt.Errorf("%s has no template %q; see: %s", s.authority, s.template,
		suggest.Command("conclave ca show %s", s.authority))
}

// issue returns a certificate and those above it, but for the root.
func (r *remote) issue(ctx context.Context, csr []byte, names []string, life *durationpb.Duration) ([]*x509.Certificate, error) {
	if len(names) == 0 { // the cluster would take those of the request, which nobody has checked
		return nil, errors.New("the order has no host")
	}
	// The template's own lifetime yields to the limit of the CA's class. A lifetime that an order asks for is exact, or is refused.
	shorten := life == nil || life.AsDuration() == r.template.GetLife().AsDuration()
	reply, err := r.client.IssueX509(ctx, &vaultpb.IssueX509Request{
		Name: r.name, Template: r.template.GetName(), Names: names, Life: life, Shorten: shorten,
		Csr: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})),
	})
	if err != nil {
		return nil, err
	}
	r.log.Info("issued", "serial", reply.GetIssued().GetSerial(), "names", names)
	if reply.GetWarning() != "" {
		r.log.Warn("the authority warns", "warning", reply.GetWarning())
	}
	chain, err := pemutil.ParseCertificateBundle([]byte(reply.GetCertificate() + reply.GetChain()))
	if err != nil {
		return nil, err
	}
	return chain[:max(1, len(chain)-1)], nil
}

// CreateCertificate implements apiv1.CertificateAuthorityService. The names in the library's draft are those whose challenges were met.
func (r *remote) CreateCertificate(asked *apiv1.CreateCertificateRequest) (*apiv1.CreateCertificateResponse, error) {
	var names []string
	for _, host := range asked.Template.DNSNames {
		names = append(names, "dns:"+host)
	}
	for _, ip := range asked.Template.IPAddresses {
		names = append(names, "ip:"+ip.String())
	}
	if r.commonName {
		names = withCommonName(names, asked.CSR.Subject.CommonName)
	}
	chain, err := r.issue(context.Background(), asked.CSR.Raw, names, durationpb.New(asked.Lifetime))
	if err != nil {
		return nil, r.problem(err)
	}
	return &apiv1.CreateCertificateResponse{Certificate: chain[0], CertificateChain: chain[1:]}, nil
}

// maxCommonName is ub-common-name of RFC 5280.
const maxCommonName = 64

// withCommonName adds one of the validated names as the common name: the one that the CSR asks for, or else the first that fits.
func withCommonName(names []string, wanted string) []string {
	var fitting []string
	for _, name := range names {
		if _, host, _ := strings.Cut(name, ":"); len(host) <= maxCommonName {
			fitting = append(fitting, host)
		}
	}
	if len(fitting) == 0 {
		return names
	}
	return append(names, "cn:"+fitting[max(0, slices.Index(fitting, strings.ToLower(wanted)))])
}

// RenewCertificate implements apiv1.CertificateAuthorityService. ACME renews by a new order.
func (*remote) RenewCertificate(*apiv1.RenewCertificateRequest) (*apiv1.RenewCertificateResponse, error) {
	return nil, apiv1.NotImplementedError{}
}

// causes are those of RFC 5280 §5.3.1 that the holder of a certificate can know of. Any other is "unspecified".
var causes = map[int]string{1: "key-compromise", 3: "affiliation-changed", 4: "superseded", 5: "cessation-of-operation"}

// RevokeCertificate implements apiv1.CertificateAuthorityService.
func (r *remote) RevokeCertificate(asked *apiv1.RevokeCertificateRequest) (*apiv1.RevokeCertificateResponse, error) {
	serial := asked.Certificate.SerialNumber.Text(16)
	reply, err := r.client.RevokeIssued(context.Background(), &vaultpb.RevokeIssuedRequest{Name: r.name, Serial: serial, Cause: causes[asked.ReasonCode], Reason: "revoked by ACME"})
	if err != nil {
		return nil, r.problem(err)
	}
	if reply.GetWarning() != "" {
		r.log.Warn("the authority warns", "warning", reply.GetWarning())
	}
	r.log.Info("revoked", "serial", serial)
	return &apiv1.RevokeCertificateResponse{Certificate: asked.Certificate}, nil
}

// problem logs why the cluster has refused. The client is a stranger, and hears only whether it is worth trying again.
func (r *remote) problem(err error) error {
	r.log.Warn("the cluster refuses", "err", err)
	if kind.Metadata(err)[kind.MetaRetryAfter] != "" {
		limited := acme.NewDetailedError(acme.ErrorRateLimitedType, "the CA is busy; try again later")
		limited.Status, limited.Err = http.StatusTooManyRequests, passingLimit{err}
		return limited
	}
	if k := kind.Of(err); k == kind.Denied || k == kind.InvalidArgument || k == kind.KeyState {
		return acme.NewDetailedError(acme.ErrorUnauthorizedType, "the CA refused the request; see the log of conclave-acme for the reason")
	}
	return err
}

// passingLimit is a refusal of the cluster that says when to retry. It does not unwrap, so that its text stays in the log.
type passingLimit struct{ refusal error }

func (passingLimit) Error() string { return "the CA is busy" }

// credentials are the server's own: the certificate that it shows to clients, whose key is only in memory, and its token.
type credentials struct {
	ca          *remote
	host        string
	certificate atomic.Pointer[tls.Certificate]
}

// renewCertificate gets one if there is none, or a third of its life is left.
func (c *credentials) renewCertificate(ctx context.Context) error {
	if had := c.certificate.Load(); had != nil && time.Until(had.Leaf.NotAfter) > had.Leaf.NotAfter.Sub(had.Leaf.NotBefore)/3 {
		return nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return err
	}
	chain, err := c.ca.issue(ctx, csr, []string{"dns:" + c.host}, nil)
	if err != nil {
		return err
	}
	next := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, one := range chain {
		next.Certificate = append(next.Certificate, one.Raw)
	}
	c.certificate.Store(next)
	return nil
}

// renewToken renews one of which half is used up. A certificate in its place is the business of conclave renew.
func (c *credentials) renewToken(ctx context.Context) error {
	self, err := c.ca.client.GetSelf(ctx, &vaultpb.GetSelfRequest{})
	t := self.GetToken()
	if end := t.GetExpiresAt().AsTime(); t != nil && time.Until(end) < t.GetTtl().AsDuration()/2 && end.Before(t.GetRenewableUntil().AsTime()) {
		if _, err = c.ca.client.RenewToken(ctx, &vaultpb.RenewTokenRequest{}); err == nil {
			c.ca.log.Info("the token is renewed")
		}
	}
	return err
}

// lookEvery is how often the credentials are looked at.
const lookEvery = 10 * time.Second

// keep renews both until the context ends.
func (c *credentials) keep(ctx context.Context) {
	for {
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return
		}
		if err := cmp.Or(c.renewToken(ctx), c.renewCertificate(ctx)); err != nil && ctx.Err() == nil {
			c.ca.log.Warn("a credential could not be renewed; trying again", "err", err)
		}
	}
}
