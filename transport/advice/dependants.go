package advice

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/since"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// How long a step waits for the answer before it goes on and says that it has none.
const (
	UrgentPatience = time.Second // after a suspension or a report of compromise is in force
	KeyPatience    = 6 * time.Second
	ManyPatience   = 30 * time.Second
)

// ErrNoDependants is the answer of a node that does not have ListDependants.
var ErrNoDependants = since.ListDependants.Missing("the summary of callers")

// Dependants is the answer to "what depends on these versions?".
type Dependants struct {
	Items []*vaultpb.VersionDependants
	Err   error // why there may be more
}

// Records is what AskDependants reads.
type Records interface {
	Catalog
	ListUses(context.Context, *vaultpb.ListUsesRequest, ...grpc.CallOption) (*vaultpb.ListUsesReply, error)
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
	if kind.Of(d.Err) == kind.Unsupported {
		d.Err = ErrNoDependants
	}
	return d
}

// AskDependants is ListDependants for a step that goes on whatever the answer is. From an older node it gathers what it can about one key.
func AskDependants(ctx context.Context, c Records, q *vaultpb.ListDependantsRequest, patience time.Duration) Dependants {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	d := ListDependants(ctx, c, q)
	if errors.Is(d.Err, ErrNoDependants) && q.GetName() != "" {
		d.Items = fromOlderNode(ctx, c, q)
	}
	return d
}

// An older node searches its whole log, so it is asked briefly, and only about the last days.
const (
	olderNodeTime = 2 * time.Second
	olderNodeSpan = 7 * 24 * time.Hour
)

// fromOlderNode ignores errors, because its result is shown as incomplete in any case.
func fromOlderNode(ctx context.Context, c Records, q *vaultpb.ListDependantsRequest) (all []*vaultpb.VersionDependants) {
	ctx, cancel := context.WithTimeout(ctx, olderNodeTime)
	defer cancel()
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: q.GetName()})
	if err != nil {
		return nil
	}
	k, of := reply.GetKey(), map[uint32]*vaultpb.VersionDependants{}
	for _, v := range k.GetVersions() {
		if q.GetVersion() != 0 && v.GetVersion() != q.GetVersion() || fsm.StateNamed(v.GetState()).Destroyed() {
			continue
		}
		d := &vaultpb.VersionDependants{
			Key: k.GetName(), Version: v.GetVersion(), State: v.GetState(), LastUsedAt: v.GetLastUsedAt(),
			HeldBy: string(dependence.OfKind(KindOf(k))), Copies: copiesOf(k, v),
		}
		all, of[v.GetVersion()] = append(all, d), d
	}
	if k.GetIssues() != "" {
		_, _ = findIssued(ctx, c, k.GetName(), func(one *vaultpb.Issued) bool {
			if d := of[one.GetVersion()]; d != nil {
				d.Certificates, d.CertificatesExpireAt = d.Certificates+1, later(d.CertificatesExpireAt, one.GetNotAfter())
			}
			return false
		})
	}
	uses := &vaultpb.ListUsesRequest{
		Key: k.GetName(), Since: timestamppb.New(time.Now().Add(-olderNodeSpan)), Outcomes: []string{"done", "not-verified"}, PageSize: 1000,
	}
	for page, err := range client.Pages(ctx, c.ListUses, uses, func(q *vaultpb.ListUsesRequest, at string) { q.PageToken = at }) {
		if err != nil {
			break // the answer is marked as incomplete in any case
		}
		for _, use := range page.GetItems() {
			if d := of[use.GetVersion()]; d != nil {
				countUse(d, use)
			}
		}
	}
	return all
}

func countUse(d *vaultpb.VersionDependants, use *vaultpb.Use) {
	i := slices.IndexFunc(d.Callers, func(c *vaultpb.VersionCaller) bool {
		return c.GetPrincipal() == use.GetPrincipal() && c.GetAction() == use.GetAction()
	})
	if i < 0 {
		first := &vaultpb.VersionCaller{Principal: use.GetPrincipal(), Action: use.GetAction(), First: use.GetTime()}
		i, d.Callers = len(d.Callers), append(d.Callers, first)
	}
	c := d.Callers[i]
	c.Count, c.Last, c.Address = c.Count+max(use.GetCount(), 1), use.GetTime(), use.GetAddress()
	d.LastUsedAt = later(d.LastUsedAt, use.GetTime())
}

func later(a, b *timestamppb.Timestamp) *timestamppb.Timestamp {
	if b.AsTime().After(a.AsTime()) {
		return b
	}
	return a
}
