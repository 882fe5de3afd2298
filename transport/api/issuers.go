package api

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// GetIssuer implements vaultpb.IssuersServer.
func (s issuersServer) GetIssuer(ctx context.Context, r *vaultpb.GetIssuerRequest) (*vaultpb.IssuerReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuerReply, error) {
		get := s.vault.Issuers.Get
		if r.GetLocal() {
			get = s.vault.Issuers.GetLocal
		}
		i, err := get(ctx, c, fsm.KeyName(r.GetName()))
		if err != nil || !r.GetTemplatesOnly() {
			return issuerReply(i, err)
		}
		pb := &vaultpb.Issuer{Name: string(i.Key), Issues: string(i.Record.Issues), Templates: each(i.Templates, templateToPB)}
		return &vaultpb.IssuerReply{Issuer: pb, Index: i.State.Applied()}, nil
	})
}

// ListIssuers implements vaultpb.IssuersServer.
func (s issuersServer) ListIssuers(ctx context.Context, r *vaultpb.ListIssuersRequest) (*vaultpb.ListIssuersReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListIssuersReply, error) {
		page, next, index, err := s.vault.Issuers.List(ctx, c, r.GetPageToken(), int(r.GetPageSize()))
		return &vaultpb.ListIssuersReply{Items: each(page, listedIssuerToPB), NextPageToken: next, Index: index}, err
	})
}

// SetIssuer implements vaultpb.IssuersServer.
func (s issuersServer) SetIssuer(ctx context.Context, r *vaultpb.SetIssuerRequest) (*vaultpb.IssuerReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuerReply, error) {
		if r.AutoRenew != nil || r.GetRenewalLife() != nil {
			return issuerReply(s.setRenewal(ctx, c, r))
		}
		set := fsm.SetIssuer{Key: fsm.KeyName(r.GetName()), URL: r.Url, PublishFor: duration(r.GetPublishBefore())}
		timed := r.GetPublishBefore() != nil
		return issuerReply(s.vault.Issuers.Install(ctx, c, fsm.RequestID(r.GetRequestId()), set, r.GetChain(), timed))
	})
}

// SetTemplate implements vaultpb.IssuersServer.
func (s issuersServer) SetTemplate(ctx context.Context, r *vaultpb.SetTemplateRequest) (*vaultpb.IssuerReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuerReply, error) {
		return issuerReply(s.vault.Issuers.SetTemplate(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.KeyName(r.GetName()), templateFromPB(r.GetTemplate())))
	})
}

// DeleteTemplate implements vaultpb.IssuersServer.
func (s issuersServer) DeleteTemplate(ctx context.Context, r *vaultpb.DeleteTemplateRequest) (*vaultpb.IssuerReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuerReply, error) {
		return issuerReply(s.vault.Issuers.DeleteTemplate(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.KeyName(r.GetName()), r.GetTemplate()))
	})
}

// RequestCertificate implements vaultpb.IssuersServer.
func (s issuersServer) RequestCertificate(ctx context.Context, r *vaultpb.RequestCertificateRequest) (*vaultpb.RequestCertificateReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RequestCertificateReply, error) {
		csr, err := s.vault.Issuers.Request(ctx, c, fsm.KeyName(r.GetName()), each(r.GetSubject(), labelFromPB), r.GetInheritSubject())
		return &vaultpb.RequestCertificateReply{Csr: csr.Text, Warning: csr.Warning, Index: csr.Index}, err
	})
}

// IssueAuthority implements vaultpb.IssuersServer.
func (s issuersServer) IssueAuthority(ctx context.Context, r *vaultpb.IssueAuthorityRequest) (*vaultpb.IssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuedReply, error) {
		return issuedReply(s.vault.Issuers.IssueAuthority(ctx, c, fsm.RequestID(r.GetRequestId()), authorityFromPB(r)))
	})
}

func authorityFromPB(r *vaultpb.IssueAuthorityRequest) issuer.Authority {
	return issuer.Authority{
		Issuer: fsm.KeyName(r.GetName()), Subject: issuer.Subject{CSR: r.GetCsr(), Key: fsm.KeyName(r.GetKey())},
		Name: each(r.GetSubject(), labelFromPB), Life: duration(r.GetLife()), PathLength: r.GetPathLength(),
		Permitted: r.GetPermitted(), Excluded: r.GetExcluded(), Usages: r.GetUsages(), Policies: r.GetPolicies(), URIs: r.GetUris(),
		Inherit: each(r.GetInherit(), func(term string) issuer.Term { return issuer.Term(term) }), KeyID: r.GetKeyIdentifier(),
	}
}

// CheckIssuer implements vaultpb.IssuersServer.
func (s issuersServer) CheckIssuer(ctx context.Context, r *vaultpb.CheckIssuerRequest) (*vaultpb.CheckIssuerReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CheckIssuerReply, error) {
		plan := issuer.Plan{Name: fsm.KeyName(r.GetName()), Issues: fsm.Issues(r.GetIssues()), Class: r.GetClass()}
		plan.URL, plan.Chain = r.GetUrl(), r.GetChain()
		plan.AutoRenew = r.GetAutoRenew()
		if a := r.GetCertificate(); a != nil {
			plan.Certificate, plan.RequestID = new(authorityFromPB(a)), fsm.RequestID(a.GetRequestId())
		}
		index, err := s.vault.Issuers.Check(ctx, c, plan)
		return &vaultpb.CheckIssuerReply{Index: index}, err
	})
}

// IssueX509 implements vaultpb.IssuersServer.
func (s issuersServer) IssueX509(ctx context.Context, r *vaultpb.IssueX509Request) (*vaultpb.IssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuedReply, error) {
		order := issuer.Order{Issuer: fsm.KeyName(r.GetName()), Template: r.GetTemplate(), Names: r.GetNames(), Life: duration(r.GetLife()), Shorten: r.GetShorten()}
		return issuedReply(s.vault.Issuers.IssueX509(ctx, c, fsm.RequestID(r.GetRequestId()), order, issuer.Subject{CSR: r.GetCsr(), Key: fsm.KeyName(r.GetKey())}))
	})
}

// IssueSSH implements vaultpb.IssuersServer.
func (s issuersServer) IssueSSH(ctx context.Context, r *vaultpb.IssueSSHRequest) (*vaultpb.IssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuedReply, error) {
		order := issuer.Order{Issuer: fsm.KeyName(r.GetName()), Template: r.GetTemplate(), Names: r.GetPrincipals(), Life: duration(r.GetLife())}
		return issuedReply(s.vault.Issuers.IssueSSH(ctx, c, fsm.RequestID(r.GetRequestId()), order, r.GetPublicKey()))
	})
}

// IssueJWT implements vaultpb.IssuersServer.
func (s issuersServer) IssueJWT(ctx context.Context, r *vaultpb.IssueJWTRequest) (*vaultpb.IssueJWTReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssueJWTReply, error) {
		order := issuer.Order{Issuer: fsm.KeyName(r.GetName()), Template: r.GetTemplate(), Life: duration(r.GetLife())}
		if order.Names = each(r.GetAudiences(), func(a string) string { return "aud:" + a }); r.GetSubject() != "" {
			order.Names = append(order.Names, "sub:"+r.GetSubject())
		}
		t, err := s.vault.Issuers.IssueJWT(ctx, c, order)
		if err != nil {
			return nil, err
		}
		return &vaultpb.IssueJWTReply{Token: t.Text, Id: t.ID, Subject: t.Subject, Audiences: t.Audiences, NotAfter: stamp(fsm.TimeOf(t.NotAfter)), Version: uint32(t.Version), Index: t.Index}, nil
	})
}

// GetIssued implements vaultpb.IssuersServer.
func (s issuersServer) GetIssued(ctx context.Context, r *vaultpb.GetIssuedRequest) (*vaultpb.IssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuedReply, error) {
		return issuedReply(s.vault.Issuers.Certificate(ctx, c, fsm.KeyName(r.GetName()), r.GetSerial()))
	})
}

// ListIssued implements vaultpb.IssuersServer.
func (s issuersServer) ListIssued(ctx context.Context, r *vaultpb.ListIssuedRequest) (*vaultpb.ListIssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListIssuedReply, error) {
		filter := issuer.Filter{Revoked: r.GetRevoked(), Named: r.GetNamed(), EndsWithin: duration(r.GetEndsWithin())}
		page, next, index, err := s.vault.Issuers.Certificates(ctx, c, fsm.KeyName(r.GetName()), filter, r.GetPageToken(), int(r.GetPageSize()))
		reply, size := &vaultpb.ListIssuedReply{NextPageToken: next, Index: index}, 0
		for n, one := range page {
			pb := issuedToPB(one)
			if size += proto.Size(pb); size > pipeline.MaxReply/2 { // many names: the rest is on the next page
				reply.NextPageToken = page[n-1].Serial
				break
			}
			reply.Items = append(reply.Items, pb)
		}
		return reply, err
	})
}

// RevokeIssued implements vaultpb.IssuersServer.
func (s issuersServer) RevokeIssued(ctx context.Context, r *vaultpb.RevokeIssuedRequest) (*vaultpb.IssuedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssuedReply, error) {
		return issuedReply(s.vault.Issuers.Revoke(ctx, c, fsm.RequestID(r.GetRequestId()), issuer.Revocation{
			Issuer: fsm.KeyName(r.GetName()), Serial: r.GetSerial(), Certificate: r.GetCertificate(), Cause: fsm.Cause(r.GetCause()), Reason: r.GetReason(),
			ImportedVersion: fsm.Version(r.GetImportedVersion()), IgnoreExpired: r.GetIgnoreExpired(), Hexadecimal: r.GetHexadecimal(),
			KRL: r.GetKrl(),
		}))
	})
}

// GetPublished implements vaultpb.IssuersServer. A credential that is not accepted counts as none.
func (s issuersServer) GetPublished(ctx context.Context, r *vaultpb.GetPublishedRequest) (*vaultpb.GetPublishedReply, error) {
	var known *policy.Principal
	if c, err := pipeline.Caller(ctx); err == nil {
		known = &c
	}
	d, err := s.vault.Issuers.Published(ctx, known, fsm.KeyName(r.GetName()), r.GetFile(), r.GetQuery())
	return &vaultpb.GetPublishedReply{ContentType: d.ContentType, Body: d.Body, Index: d.Index, Warnings: d.Warnings}, err
}

func issuerReply(i issuer.Issuer, err error) (*vaultpb.IssuerReply, error) {
	if err != nil {
		return nil, err
	}
	byVersion, urgent := i.Warnings()
	pb := addRenewal(briefIssuerToPB(i, urgent), i)
	pb.TrustingRules, pb.TrustingProviders = i.TrustedBy()
	pb.Certificates, pb.Templates = each(i.Chains, chainToPB), each(i.Templates, templateToPB)
	for n, c := range i.Chains {
		v, _ := i.Record.Version(c.Version)
		pb.Certificates[n].Warning, pb.Certificates[n].Imported = byVersion[c.Version], v.Imported
		pb.Certificates[n].IssuesFrom = stamp(i.Record.StartsIssuingAt(c.Version))
	}
	return &vaultpb.IssuerReply{Issuer: pb, Index: i.State.Applied(), Unrevoked: each(i.Unrevoked(), unrevokedToPB)}, nil
}

func unrevokedToPB(c issuer.Unrevoked) *vaultpb.UnrevokedCertificate {
	return &vaultpb.UnrevokedCertificate{Parent: string(c.Parent), Serial: c.Serial, Certificate: c.Certificate}
}

func listedIssuerToPB(i issuer.Issuer) *vaultpb.Issuer {
	_, urgent := i.Warnings()
	return addRenewal(briefIssuerToPB(i, urgent), i)
}

func briefIssuerToPB(i issuer.Issuer, warnings []string) *vaultpb.Issuer {
	issuers := i.State.Issuers()
	signing, _ := issuers.Signing(i.Key)
	return &vaultpb.Issuer{
		Name: string(i.Key), Issues: string(i.Record.Issues), Url: i.URL, Version: uint32(signing.Version), NotAfter: stamp(issuers.End(i.Record, signing)), Warnings: warnings,
		Imported: i.Imported(), Stopped: i.Stopped(),
	}
}

func chainToPB(c fsm.Chain) *vaultpb.IssuerCertificate {
	pb := &vaultpb.IssuerCertificate{Version: uint32(c.Version), NotAfter: stamp(c.NotAfter), Sha256: fmt.Sprintf("%x", sha256.Sum256(c.Certificates[0])), Chain: issuer.ChainPEM(c)}
	if own, err := x509.ParseCertificate(c.Certificates[0]); err == nil {
		a := issuer.LimitsOf(own)
		if pb.Subject, pb.Permitted, pb.Excluded, pb.Usages = certname.Subject(own), a.Permitted, a.Excluded, a.Usages; own.MaxPathLen >= 0 {
			pb.PathLength = &a.PathLength
		}
	}
	return pb
}

func templateToPB(t fsm.Template) *vaultpb.Template {
	return &vaultpb.Template{
		Name: t.Name, Names: t.Names, Usages: t.Usages, Fixed: each(t.Fixed, labelToPB), Policies: t.Policies, Wildcards: t.Wildcards,
		Life: period(t.Life), MaxLife: period(t.MaxLife), Revision: t.Revision, KeyType: t.KeyType,
	}
}

func templateFromPB(t *vaultpb.Template) fsm.Template {
	return fsm.Template{
		Name: t.GetName(), Names: t.GetNames(), Usages: t.GetUsages(), Fixed: each(t.GetFixed(), labelFromPB), Policies: t.GetPolicies(), Wildcards: t.GetWildcards(),
		Life: duration(t.GetLife()), MaxLife: duration(t.GetMaxLife()), KeyType: t.GetKeyType(),
	}
}

func issuedReply(c issuer.Certificate, err error) (*vaultpb.IssuedReply, error) {
	if err != nil {
		return nil, err
	}
	reply := &vaultpb.IssuedReply{Issued: issuedToPB(c.Issued), Certificate: c.Text, Chain: c.Chain, Warning: c.Warning, Index: c.Index}
	if a := c.Authority; a != nil {
		reply.Authority = &vaultpb.RevokedAuthority{Name: string(a.Name), Others: each(a.Others, issuedToPB)}
	}
	return reply, nil
}

func issuedToPB(c *fsm.Issued) *vaultpb.Issued {
	if c == nil {
		return nil
	}
	return &vaultpb.Issued{
		Serial: c.Serial, Issuer: string(c.Key), Version: uint32(c.Version), Template: c.Template, Names: slices.Clone(issuer.NamesOf(c)),
		IssuedAt: stamp(c.At), NotAfter: stamp(c.NotAfter), IssuedTo: string(c.By), RevokedAt: stamp(c.RevokedAt), Cause: string(c.Cause),
	}
}
