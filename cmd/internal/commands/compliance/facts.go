package compliance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/minutes"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// tries is how often something is read again that changed while it was read.
const tries = 3

// answer is what the cluster said to one question. A check gets at it through read, which notes the gap.
type answer[T any] struct {
	value T
	gap   error // why it is missing, or a part of it
}

func (a answer[T]) read(t *tally) T {
	if a.gap != nil {
		t.gap("%v", a.gap)
	}
	return a.value
}

func answered[T any](what string, value T, err error) answer[T] {
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
	}
	return answer[T]{value, err}
}

// facts are all that checks see.
type facts struct {
	now       time.Time
	prefix    string // of the keys that are judged
	strengths *report.Strengths

	status       *vaultpb.StatusReply // without it there is no report
	keys         answer[[]*vaultpb.Key]
	classesInUse map[string]bool // by any key that was seen, whatever its prefix
	destroyed    answer[[]*vaultpb.Key]
	nodes        answer[[]*vaultpb.Node]
	classes      answer[[]*vaultpb.Class]
	approvals    answer[[]*vaultpb.ApprovalRule]
	grants       answer[[]*vaultpb.Grant]
	orphans      answer[map[string]string] // why nobody can call by a name
	certificates answer[[]*vaultpb.Certificate]
	tokens       answer[[]*vaultpb.Token]
	roster       answer[fsm.Roster]
	heads        answer[[]head]
}

// head is a node's view of the lifecycle log.
type head struct {
	node   string
	size   uint64
	agrees bool // a signed checkpoint continues it
}

// gather asks the cluster. What is refused or not answered becomes a gap, and the rest goes on.
func (f *facts) gather(ctx context.Context, c *client.Client, roots pki.Trusted) error {
	if err := f.catalog(ctx, c); err != nil {
		return fmt.Errorf("reading the cluster's status: %w", err)
	}
	nodes, err := c.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	f.nodes = answered("the list of nodes", nodes.GetItems(), err)
	classes, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	f.classes = answered("the list of classes", classes.GetItems(), err)
	approvals, err := c.ListApprovals(ctx, &vaultpb.ListApprovalsRequest{})
	f.approvals = answered("the rules of approval", approvals.GetItems(), err)
	certificates, err := all(ctx, c.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: pageSize}, func(q *vaultpb.ListCertificatesRequest, t string) { q.PageToken = t })
	f.certificates = answered("the list of certificates", certificates, err)
	tokens, err := all(ctx, c.ListTokens, &vaultpb.ListTokensRequest{PageSize: pageSize}, func(q *vaultpb.ListTokensRequest, t string) { q.PageToken = t })
	f.tokens = answered("the list of tokens", tokens, err)
	grants, err := readGrants(ctx, c)
	f.grants = answered("the list of grants", grants, err)
	orphans, err := impact.Orphans(ctx, c, string(fsm.Everything))
	f.orphans = answered("the names in labels", orphans, err)
	roster, err := readRoster(ctx, c, f.status)
	f.roster = answered("the roster of custodians", roster, err)
	heads, err := readHeads(ctx, c, roots)
	f.heads = answered("the heads of the log", heads, err)
	return ctx.Err()
}

const pageSize = 1000

type page[T any] interface {
	client.List
	GetItems() []T
}

// all reads a list to its end. After an error it returns what it has.
func all[T, P any, Q client.Query[P], R page[T]](ctx context.Context, list func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, next func(Q, string)) (items []T, err error) {
	for page, err := range client.Pages(ctx, list, query, next) {
		if err != nil {
			return items, err
		}
		items = append(items, page.GetItems()...)
	}
	return items, nil
}

// catalog reads keys and status. A list leaves out in silence what the caller may not see, so it is counted against the status.
func (f *facts) catalog(ctx context.Context, c *client.Client) (err error) {
	next := func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }
	own := func(k *vaultpb.Key) bool { return strings.HasPrefix(k.GetName(), fsm.OwnKeys) }
	other := func(k *vaultpb.Key) bool { return own(k) || !strings.HasPrefix(k.GetName(), f.prefix) }
	for range tries {
		keys, keysErr := all(ctx, c.ListKeys, &vaultpb.ListKeysRequest{PageSize: pageSize}, next)
		gone, goneErr := all(ctx, c.ListKeys, &vaultpb.ListKeysRequest{PageSize: pageSize, States: []string{fsm.StateDestroyed.String(), fsm.StateDestroyedCompromised.String()}}, next)
		if f.status, err = c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true}); err != nil {
			return err
		}
		living := map[string]bool{}
		for _, k := range keys {
			living[k.GetName()] = true
		}
		keys, gone = slices.DeleteFunc(keys, own), slices.DeleteFunc(gone, func(k *vaultpb.Key) bool { return living[k.GetName()] })
		f.classesInUse = map[string]bool{}
		for _, k := range keys {
			f.classesInUse[k.GetClass()] = true
		}
		failed := keysErr != nil || goneErr != nil
		keysErr, goneErr = counted(keysErr, len(keys), f.status.GetKeys()), counted(goneErr, len(gone), f.status.GetDestroyedKeys())
		f.keys = answered("the list of keys", slices.DeleteFunc(keys, other), keysErr)
		f.destroyed = answered("the list of destroyed keys", slices.DeleteFunc(gone, other), goneErr)
		if failed || keysErr == nil && goneErr == nil {
			break
		}
	}
	return nil
}

func counted(err error, seen int, of uint64) error {
	if err == nil && uint64(seen) != of {
		return fmt.Errorf("the maker sees %d of %d: a deny hides some, or they changed while they were read", seen, of)
	}
	return err
}

// readGrants asks whether the list is whole: it shows everybody his own grants, and says nothing of the others.
func readGrants(ctx context.Context, c *client.Client) ([]*vaultpb.Grant, error) {
	grants, err := all(ctx, c.ListGrants, &vaultpb.ListGrantsRequest{PageSize: pageSize}, func(q *vaultpb.ListGrantsRequest, t string) { q.PageToken = t })
	grants = slices.DeleteFunc(grants, (*vaultpb.Grant).GetDeny)
	if err != nil {
		return grants, err
	}
	may, err := c.Explain(ctx, &vaultpb.ExplainRequest{Action: string(fsm.ReadGrants), Path: "*"})
	if err == nil && !may.GetAllowed() {
		err = errors.New("the maker may not see all of them")
	}
	return grants, err
}

// readRoster takes the roster from the minutes, because auditors may read those and no ceremonies.
func readRoster(ctx context.Context, c *client.Client, status *vaultpb.StatusReply) (fsm.Roster, error) {
	reply, err := c.GetMinutes(ctx, &vaultpb.GetMinutesRequest{})
	if err != nil {
		return fsm.Roster{}, err
	}
	m, err := minutes.Verify(reply.GetMinutes())
	if err != nil {
		return fsm.Roster{}, err
	}
	for _, encoded := range slices.Backward(m.Rosters) {
		if r, err := fsm.DecodeRoster(encoded); err == nil && r.Version == status.GetRosterVersion() && m.Cluster == status.GetCluster() {
			return r, nil
		}
	}
	return fsm.Roster{}, errors.New("the minutes do not have the one in force")
}

// readHeads has a signed checkpoint prove each node's head: nodes are seldom at the same size, so their roots cannot be compared.
func readHeads(ctx context.Context, c *client.Client, roots pki.Trusted) (heads []head, gaps error) {
	reply, err := c.TreeHeads(ctx, &vaultpb.TreeHeadsRequest{})
	if err != nil {
		return nil, err
	}
	for _, h := range reply.GetHeads() {
		if h.GetDiffers() { // even if a checkpoint continues its head
			gaps = errors.Join(gaps, fmt.Errorf("node %s reports that histories differ: conclave help history-differs", h.GetNode()))
		}
		if h.GetError() != "" || h.GetSize() == 0 || len(h.GetRoot()) != tlog.HashSize {
			gaps = errors.Join(gaps, fmt.Errorf("node %s gave none: %s", h.GetNode(), h.GetError()))
			continue
		}
		signed, now, err := checkpoint(ctx, c, roots, h.GetSize())
		if err != nil {
			gaps = errors.Join(gaps, fmt.Errorf("node %s: %w", h.GetNode(), err))
			continue
		}
		err = tlog.CheckTree(hashes(signed.GetConsistency()), int64(now.Size), now.Root, int64(h.GetSize()), tlog.Hash(h.GetRoot()))
		heads = append(heads, head{h.GetNode(), h.GetSize(), err == nil})
	}
	return heads, gaps
}

// checkpoint gets one with the proof that it continues the tree of a size, and verifies its signature.
func checkpoint(ctx context.Context, c *client.Client, roots pki.Trusted, from uint64) (*vaultpb.CheckpointReply, proof.Checkpoint, error) {
	reply, err := c.GetCheckpoint(ctx, &vaultpb.GetCheckpointRequest{From: from})
	if err != nil {
		return nil, proof.Checkpoint{}, err
	}
	keys, err := proof.KeysOf(reply.GetCertificates(), roots)
	if err != nil {
		return nil, proof.Checkpoint{}, err
	}
	now, _, err := proof.Open(reply.GetNote(), keys)
	return reply, now, err
}

// hashes does not look at lengths: a hash of another length makes its proof fail.
func hashes(list [][]byte) []tlog.Hash {
	out := make([]tlog.Hash, len(list))
	for i, b := range list {
		copy(out[i][:], b)
	}
	return out
}
