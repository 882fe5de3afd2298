package dev

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// This file takes the steps of "conclave help long-outage" for a development cluster that was off for months.

// clientIgnoringDates also accepts nodes whose certificates have expired, because they get new ones only after the unseal.
func clientIgnoringDates(cfg client.Config) (*client.Client, error) {
	trusted, err := pki.ParseTrusted(cfg.CACert)
	if err != nil {
		return nil, err
	}
	cfg.Verify = func(chain []*x509.Certificate) error { return trusted.With(chain[1:]).Signed(chain[0]) }
	return client.New(cfg)
}

// expiresWhileForming reports whether a certificate has expired, or may do so before the cluster is ready.
func expiresWhileForming(pair tls.Certificate) bool { return time.Until(pair.Leaf.NotAfter) < formTime }

// requestAgain returns a certificate request for the same key. Only one file then changes, so an interrupted start cannot
// leave a key beside the wrong certificate.
func requestAgain(name string, pair tls.Certificate) ([]byte, error) {
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, pair.PrivateKey)
}

func (l layout) writeCertificate(name string, der []byte) error {
	return wholefile.Replace(l.secret(name+".crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// connectAdmin sets f.admin. If the administrator's certificate has expired, the demo custodians appoint them again.
func (f *forming) connectAdmin(ctx context.Context) error {
	cfg, err := f.clientConfig(adminName, f.addresses()...)
	if err != nil {
		return err
	}
	if expiresWhileForming(cfg.Certificate) {
		f.tell("the administrator's certificate has expired; the custodians approve a new one")
		if err := f.appoint(ctx, cfg); err != nil {
			return fmt.Errorf("appointing the administrator: %w", err)
		}
		if cfg, err = f.clientConfig(adminName, f.addresses()...); err != nil {
			return err
		}
	}
	f.admin, err = clientIgnoringDates(cfg)
	return err
}

// appoint replaces the administrator's certificate, which is the one in cfg.
func (f *forming) appoint(ctx context.Context, cfg client.Config) error {
	old := cfg.Certificate
	id, err := pki.ParseID(old.Leaf)
	if err != nil {
		return err
	}
	csr, err := requestAgain(adminName, old)
	if err != nil {
		return err
	}
	holders, err := f.holders()
	if err != nil {
		return err
	}
	defer wipe(holders)
	if cfg.Certificate, err = holders[0].Certificate(id.Cluster); err != nil {
		return err
	}
	c, err := clientIgnoringDates(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	who := custodian.Candidate{Name: adminName, CSR: csr, Key: sha256.Sum256(old.Leaf.RawSubjectPublicKeyInfo), Life: clientLife}
	options := custodian.Options{Pause: custodian.Every(pollEvery), Confirm: func(context.Context, string) error { return nil }}
	done, err := custodian.Appoint(ctx, vaultpb.NewCeremoniesClient(c), holders[:threshold], who, options, f.tell)
	if err != nil {
		return err
	}
	cert, err := who.Certificate(done)
	if err != nil {
		return err
	}
	return f.writeCertificate(adminName, cert.Raw)
}

// confirmClock confirms the time if the cluster still keeps that from before an outage of more than a day. It follows the
// unseal, whose events show the cluster's time. A confirmation restarts waiting periods, so it is not given at every start.
func (f *forming) confirmClock(ctx context.Context) error {
	newest, err := f.admin.ListEvents(ctx, &vaultpb.ListEventsRequest{PageSize: 1, NewestFirst: true})
	if err != nil {
		return err
	}
	if events := newest.GetItems(); len(events) == 0 || time.Since(events[0].GetTime().AsTime()) < time.Hour {
		return nil
	}
	f.tell("the cluster was off for more than a day; confirming this machine's clock")
	_, err = f.admin.ConfirmClock(ctx, &vaultpb.ConfirmClockRequest{Time: timestamppb.Now(), Reason: "conclave dev was started again"})
	return err
}

// renew replaces a certificate that is past half of its life. Its holder asks if they still can, which needs no approval.
func (f *forming) renew(ctx context.Context, role fsm.Role, name string) error {
	cfg, err := f.clientConfig(name, f.addresses()...)
	if err != nil {
		return err
	}
	if leaf := cfg.Certificate.Leaf; time.Until(leaf.NotAfter) > time.Since(leaf.NotBefore) {
		return nil
	}
	csr, err := requestAgain(name, cfg.Certificate)
	if err != nil {
		return err
	}
	caller := f.admin
	req := &vaultpb.IssueCertificateRequest{Role: string(role), Name: name, Csr: csr, Returning: true}
	if !expiresWhileForming(cfg.Certificate) {
		if caller, err = clientIgnoringDates(cfg); err != nil {
			return err
		}
		defer func() { _ = caller.Close() }()
		req = &vaultpb.IssueCertificateRequest{Csr: csr}
	}
	reply, err := caller.IssueCertificate(ctx, req)
	if err != nil {
		return fmt.Errorf("renewing the certificate of %s: %w", name, err)
	}
	f.tell("renewed the certificate of " + name)
	return f.writeCertificate(name, reply.GetCertificate())
}
