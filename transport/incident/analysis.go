package incident

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// pageSize is the largest that a node allows.
	pageSize = 1000
	// lookBack is how far back uses are read by default.
	lookBack = 7 * 24 * time.Hour
	// maxUses lines keep a reply well below the size limit of a message.
	maxUses = 1000
)

// Analyst reads a cluster with the rights of one caller.
type Analyst struct {
	keys    vaultpb.KeysClient
	cluster vaultpb.ClusterClient
	access  vaultpb.AccessClient
	issuers vaultpb.IssuersClient
	now     time.Time
}

// New returns an analyst that calls through conn, and judges by now what has expired.
func New(conn grpc.ClientConnInterface, now time.Time) Analyst {
	return Analyst{
		vaultpb.NewKeysClient(conn), vaultpb.NewClusterClient(conn), vaultpb.NewAccessClient(conn), vaultpb.NewIssuersClient(conn), now,
	}
}

// Gap is a read that failed. It stops no analysis, because the caller may lack only the right to that listing.
type Gap struct {
	What string
	Err  error
}

func (g Gap) String() string { return g.What + ": " + g.Err.Error() }

// Incident analyses a key that may be compromised. It fails only if the key itself cannot be read.
func (a Analyst) Incident(ctx context.Context, req *vaultpb.AnalyseIncidentRequest) (*vaultpb.AnalyseIncidentReply, error) {
	found, err := a.keys.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetKey(), Twins: true})
	if err != nil {
		return nil, err
	}
	key := found.GetKey()
	rest := a.FollowUp(ctx, key)
	reply := &vaultpb.AnalyseIncidentReply{
		Index: found.GetIndex(), Steps: append(containment(key), rest.Steps...), Action: MainAction(key),
		SameKey: found.GetSamePrivateKey(), Warnings: rest.Warnings,
	}
	if warning := advice.Unrecognised(key, 0); warning != "" {
		reply.Warnings = append(reply.Warnings, warning)
	}
	if warning := advice.StrandsFunds(key, 0); warning != "" {
		reply.Warnings = append(reply.Warnings, warning)
	}
	reply.Warnings = append(reply.Warnings, advice.Copies(key, 0, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)...)
	reply.Warnings = append(reply.Warnings, advice.SuspendsCRLs(ctx, a.issuers, 0, key)...)
	gaps := rest.Gaps
	holders, err := a.Holders(ctx, key)
	if reply.Can = holders.GetItems(); err != nil {
		gaps = append(gaps, Gap{"who can " + reply.GetAction(), err})
	}
	if deadline, bounded := ctx.Deadline(); bounded { // long usage logs must leave time to send the rest
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	since := cmp.Or(req.GetSince(), timestamppb.New(a.now.Add(-lookBack)))
	uses, err := a.Uses(ctx, &vaultpb.ReplayUsesRequest{Key: key.GetName(), Version: req.GetVersion(), Since: since, Summary: true}, func() {})
	reply.Uses, reply.UsesMissing, reply.UsesCountedSince = uses.GetItems(), uses.GetUnanswered(), uses.GetCountedSince()
	if more := len(reply.GetUses()) - maxUses; more > 0 {
		reply.Uses, err = reply.Uses[:maxUses], fmt.Errorf("%d less frequent lines are left out; ReplayUses has all of them", more)
	}
	if err != nil {
		gaps = append(gaps, Gap{"who used it", err})
	}
	for _, gap := range gaps {
		reply.Unknown = append(reply.Unknown, gap.String())
	}
	return reply, nil
}

// MainAction is the use of a key that an attacker is after.
func MainAction(key *vaultpb.Key) string {
	return cmp.Or(advice.KeyOperations(key).Main, fsm.OpDecrypt).Verb()
}

// Holders lists who has the right to a key's MainAction.
func (a Analyst) Holders(ctx context.Context, key *vaultpb.Key) (*vaultpb.WhoCanReply, error) {
	if networks := key.GetTangNetworks(); len(networks) > 0 { // Tang has no login, so no grant shows who uses such a key
		anyone := &vaultpb.WhoCanReply{}
		for _, network := range networks {
			anyone.Items = append(anyone.Items, &vaultpb.Holder{Who: "anyone in " + network, May: "yes", Through: "Tang"})
		}
		return anyone, nil
	}
	return a.access.WhoCan(ctx, &vaultpb.WhoCanRequest{Action: MainAction(key), Path: key.GetName()})
}

// Uses adds up all pages of ReplayUses, the most frequent line first. It calls progress after each page.
func (a Analyst) Uses(ctx context.Context, req *vaultpb.ReplayUsesRequest, progress func()) (*vaultpb.ReplayUsesReply, error) {
	all, lines := &vaultpb.ReplayUsesReply{}, map[[6]string]*vaultpb.UseSum{}
	for page, err := range client.Pages(ctx, a.access.ReplayUses, req, func(q *vaultpb.ReplayUsesRequest, at string) { q.PageToken = at }) {
		if err != nil {
			return nil, err
		}
		AddCoverage(all, page)
		for _, sum := range page.GetItems() {
			alike := [6]string{sum.GetPrincipal(), sum.GetAction(), sum.GetKey(), sum.GetAddress(), sum.GetNode(), sum.GetRefused()}
			if line := lines[alike]; line != nil {
				line.Count, line.Last = line.Count+sum.GetCount(), sum.GetLast()
			} else {
				lines[alike], all.Items = sum, append(all.Items, sum)
			}
		}
		all.UsedGrants = slices.Compact(slices.Sorted(slices.Values(append(all.UsedGrants, page.GetUsedGrants()...))))
		all.Index = page.GetIndex()
		all.Needs = page.GetNeeds()
		progress()
	}
	slices.SortStableFunc(all.Items, func(a, b *vaultpb.UseSum) int { return cmp.Compare(b.GetCount(), a.GetCount()) })
	return all, nil
}

// Certificates lists the clients' certificates. After an error it returns those that it has read.
func (a Analyst) Certificates(ctx context.Context) (all []*vaultpb.Certificate, err error) {
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, a.cluster.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: pageSize}, next) {
		if err != nil {
			return all, err
		}
		all = append(all, page.GetItems()...)
	}
	return all, nil
}

// Tokens lists the tokens and sessions. After an error it returns those that it has read.
func (a Analyst) Tokens(ctx context.Context) (all []*vaultpb.Token, err error) {
	next := func(q *vaultpb.ListTokensRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, a.cluster.ListTokens, &vaultpb.ListTokensRequest{PageSize: pageSize}, next) {
		if err != nil {
			return all, err
		}
		all = append(all, page.GetItems()...)
	}
	return all, nil
}
