package advice

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// How long a step waits for the answer before it goes on and says that it has none.
const (
	UrgentPatience = time.Second // after a suspension or a report of compromise is in force
	KeyPatience    = 6 * time.Second
	ManyPatience   = 30 * time.Second
)

// Dependants is the answer to "what depends on these versions?".
type Dependants struct {
	Items []*vaultpb.VersionDependants
	Err   error // why there may be more

	issues map[string]string // by name, for the keys that have unexpired certificates
}

// Urgent reports whether a change answers an incident, so that nothing may delay it.
func Urgent(req *vaultpb.ChangeKeyRequest) bool {
	return req.GetAction() == vaultpb.KeyAction_KEY_ACTION_SUSPEND || compromises(req)
}

// ListDependants reads all pages of an answer.
func ListDependants(ctx context.Context, c vaultpb.KeysClient, q *vaultpb.ListDependantsRequest) (d Dependants) {
	for page, err := range client.Pages(ctx, c.ListDependants, q, func(q *vaultpb.ListDependantsRequest, at string) { q.PageToken = at }) {
		d.Items, d.Err = append(d.Items, page.GetItems()...), err
	}
	d.issues = map[string]string{}
	for _, v := range d.Items {
		if _, asked := d.issues[v.GetKey()]; !asked && v.GetCertificates() > 0 {
			reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: v.GetKey()}) // a failure affects only the wording
			d.issues[v.GetKey()] = reply.GetKey().GetIssues()
		}
	}
	return d
}

// AskDependants is ListDependants for a step that goes on whatever the answer is.
func AskDependants(ctx context.Context, c vaultpb.KeysClient, q *vaultpb.ListDependantsRequest, patience time.Duration) Dependants {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return ListDependants(ctx, c, q)
}

func later(a, b *timestamppb.Timestamp) *timestamppb.Timestamp {
	if b.AsTime().After(a.AsTime()) {
		return b
	}
	return a
}
