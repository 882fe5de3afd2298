package advice

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Catalog is what advice about authorities asks.
type Catalog interface {
	vaultpb.KeysClient
	vaultpb.IssuersClient
}

// EndsRevoking warns whoever ends a version that would still have to sign revocations; empty if there is none. A compromise is never held up.
func EndsRevoking(ctx context.Context, c Catalog, req *vaultpb.ChangeKeyRequest) (string, error) {
	if Lasting(req) == "" || compromises(req) {
		return "", nil
	}
	if k, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()}); err != nil || k.GetKey().GetIssues() != string(fsm.IssuesX509) {
		return "", nil // the order itself says what is wrong
	}
	one, err := findIssued(ctx, c, req.GetName(), func(one *vaultpb.Issued) bool { return req.GetVersion() == 0 || one.GetVersion() == req.GetVersion() })
	if one == nil {
		return "", err
	}
	return fmt.Sprintf("Version %d of %s has issued certificates that have not expired, such as %s. "+
		"It will no longer sign CRLs or OCSP responses for them.", one.GetVersion(), req.GetName(), one.GetSerial()), nil
}

// SuspendsCRLs warns of each X.509 CA among the keys whose suspension takes away a CRL that verifiers need. Version 0 means the
// whole key. The keys may be from before or after the suspension. All of them share UrgentPatience, and a CA that cannot be read
// in that time gets a conditional warning.
func SuspendsCRLs(ctx context.Context, c vaultpb.IssuersClient, version uint32, keys ...*vaultpb.Key) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, UrgentPatience)
	defer cancel()
	for _, k := range keys {
		signing := versionsIn(k, version, func(s fsm.KeyState) bool { return s == fsm.StateActive || s == fsm.StateSuspended })
		if k.GetIssues() != string(fsm.IssuesX509) || len(signing) == 0 {
			continue
		}
		var subject string
		switch needed, err := needsCRL(ctx, c, k.GetName(), signing); {
		case err != nil:
			subject = k.GetName() + " may have"
		case !needed:
			continue
		case version != 0:
			subject = fmt.Sprintf("version %d of %s has", version, k.GetName())
		default:
			subject = k.GetName() + " has"
		}
		warnings = append(warnings, "warning: "+subject+" unexpired certificates, and signs no CRL while it is suspended: without that "+
			"CRL, OpenVPN admits its revoked users, and nginx refuses its valid ones; see: conclave help ca-no-crl")
	}
	return warnings
}

// needsCRL reports whether one of the versions has an unexpired certificate, other than a root's own.
func needsCRL(ctx context.Context, c vaultpb.IssuersClient, name string, versions []string) (bool, error) {
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: name})
	if err != nil {
		return false, err
	}
	among := func(version uint32) bool { return slices.Contains(versions, fmt.Sprint(version)) }
	own := map[string]bool{}
	for _, had := range reply.GetIssuer().GetCertificates() {
		if had.GetImported() && among(had.GetVersion()) { // the cluster has no record of what it issued before
			return true, nil
		}
		if block, _ := pem.Decode([]byte(had.GetChain())); block != nil {
			if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
				own[certificate.SerialNumber.Text(16)] = true
			}
		}
	}
	one, err := findIssued(ctx, c, name, func(one *vaultpb.Issued) bool { return among(one.GetVersion()) && !own[one.GetSerial()] })
	return one != nil, err
}

func findIssued(ctx context.Context, c vaultpb.IssuersClient, name string, wanted func(*vaultpb.Issued) bool) (*vaultpb.Issued, error) {
	for q := (&vaultpb.ListIssuedRequest{Name: name, PageSize: 1000}); ; {
		page, err := c.ListIssued(ctx, q)
		if at := slices.IndexFunc(page.GetItems(), wanted); at >= 0 {
			return page.GetItems()[at], nil
		}
		if q.PageToken = page.GetNextPageToken(); q.PageToken == "" {
			return nil, err
		}
	}
}
