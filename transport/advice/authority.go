package advice

import (
	"context"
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

func findIssued(ctx context.Context, c Catalog, name string, wanted func(*vaultpb.Issued) bool) (*vaultpb.Issued, error) {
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
