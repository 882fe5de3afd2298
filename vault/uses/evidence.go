package uses

import (
	"context"
	"crypto"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Config is what a node supplies. Every field is needed unless it says otherwise.
type Config struct {
	Control  *control.Plane
	Usage    *usage.Log    // this node's log; the caller opens it and runs it
	Identity crypto.Signer // signs the head of that log
	// Admitted is an index at which the state has this machine as a member; 0 for a node that did not join.
	Admitted uint64
}

// Evidence reads the usage logs and summaries of all nodes. Each node has its own log and summary.
type Evidence struct {
	plane     *control.Plane
	usage     *usage.Log // this node's
	anchors   *anchors
	handovers *handovers
}

// New registers the calls between nodes, so call it before Raft starts. It starts no goroutine.
func New(cfg Config) *Evidence {
	u := &Evidence{plane: cfg.Control, usage: cfg.Usage}
	u.anchors = &anchors{plane: cfg.Control, usage: cfg.Usage, identity: cfg.Identity, admitted: cfg.Admitted}
	u.handovers = &handovers{plane: cfg.Control, uses: u}
	u.answerPeers()
	u.anchors.answerPeers()
	u.handovers.answerPeers()
	return u
}

// Run anchors the usage logs and copies the summaries of former nodes, until ctx is cancelled.
func (u *Evidence) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return u.anchors.run(ctx) })
	g.Go(func() error { return u.handovers.run(ctx) })
	return g.Wait()
}

// AnchorTrouble says that this node's usage log has lost anchored records. It is empty if none were lost recently.
func (u *Evidence) AnchorTrouble() string { return u.anchors.trouble() }

// Catalog is what Dependants needs of package vault, which imports this package.
type Catalog interface {
	// Select returns a page of the matching keys that the caller may read, sorted by name.
	Select(ctx context.Context, c policy.Principal, q KeyQuery) (SelectedKeys, error)
	// TokenAfter returns the KeyQuery.Token for the keys that follow k.
	TokenAfter(k fsm.Key) string
	// Order authorises and commits a command. It returns the named key afterwards, and the index of that state.
	Order(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, cmd fsm.Command) (fsm.Key, uint64, error)
}

// KeySelection chooses keys. Its fields mean the same as those of vault.KeyFilter.
type KeySelection struct {
	Prefix                              string
	States, Classes, Algorithms, Labels []string
}

// KeyQuery asks a Catalog for a page of keys.
type KeyQuery struct {
	KeySelection
	// EndingWithin lets the catalog leave out keys that have no loss of use within this time before or after now. Zero leaves out no key.
	EndingWithin time.Duration
	Token        string
	Size         int
}

// SelectedKeys is a page of a Catalog. Next is empty on the last page.
type SelectedKeys struct {
	Keys  []fsm.Key
	Next  string
	Index uint64
}

// NewDependants joins the recorded uses with the catalog. requests decides which approvers may ask about a key.
func NewDependants(u *Evidence, keys Catalog, requests *access.Keeper) *Dependants {
	return &Dependants{plane: u.plane, keys: keys, uses: u, access: requests}
}
