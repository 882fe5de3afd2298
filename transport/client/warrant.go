package client

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// warranted returns args, or, if it asks for a certificate or a token, a copy that the caller's private key has signed: no node issues one on its own word. Where
// role and name are empty they are the caller's. Without a life it is the usual one, and for the caller's own as long as the present one was. Without a
// certificate nothing is signed: every node refuses the connection, and says why.
func (c Config) warranted(args any, id string) (any, error) {
	if asked, ok := args.(*vaultpb.DecideReviewRequest); ok && len(asked.GetSignature()) == 0 && c.signer() != nil {
		return c.reviewed(asked, id)
	}
	if len(c.Certificate.Certificate) == 0 || c.APIToken != "" {
		return args, nil
	}
	if asked, ok := args.(*vaultpb.CreateTokenRequest); ok && len(asked.GetSignature()) == 0 {
		return c.warrantToken(asked, id)
	}
	asked, ok := args.(*vaultpb.IssueCertificateRequest)
	if !ok || len(asked.GetSignature()) > 0 {
		return args, nil
	}
	leaf, own, err := c.own()
	if err != nil {
		return nil, err
	}
	csr, err := textfile.ParseRequest(asked.GetCsr())
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("the certificate request: %v", err), nil)
	}
	r := proto.CloneOf(asked)
	if r.GetRole() == "" && r.GetName() == "" {
		r.Role, r.Name = own.role, own.name
	}
	if r.GetTtl().AsDuration() == 0 {
		life := warrant.DefaultLife
		if r.GetRole() == own.role && r.GetName() == own.name {
			life = warrant.LifeOf(leaf.NotBefore, leaf.NotAfter)
		}
		r.Ttl = durationpb.New(life)
	}
	signature, err := warrant.Warrant{
		Issuer: leaf.URIs[0].String(), Request: id, Role: r.GetRole(), Name: r.GetName(), Key: sha256.Sum256(csr.RawSubjectPublicKeyInfo), Life: r.GetTtl().AsDuration(), Returning: r.GetReturning(),
	}.Sign(c.Certificate.PrivateKey)
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("a certificate is issued with your signature: %v", err), nil)
	}
	r.SigningKey, r.Signature = signature.Key, signature.Value
	return r, nil
}

// own reads the caller's certificate.
func (c Config) own() (leaf *x509.Certificate, id identity, err error) {
	if leaf, err = x509.ParseCertificate(c.Certificate.Certificate[0]); err == nil {
		id, err = parseIdentity(leaf)
	}
	if err != nil {
		return nil, id, kind.New(kind.InvalidArgument, fmt.Sprintf("your certificate: %v", err), nil)
	}
	return leaf, id, nil
}
