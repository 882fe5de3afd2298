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

// Config holds the parts of a node that New needs. Every field is required unless its comment says otherwise.
type Config struct {
	Control  *control.Plane
	Usage    *usage.Log    // this node's log; the caller opens it and runs it
	Identity crypto.Signer // signs the head of the usage log
	// Admitted is a Raft log index at which this machine is known to be a member. It is 0 for a node that did not join an existing cluster.
	Admitted uint64
}

// Evidence reads the usage logs and summaries of all nodes. Each node has its own log and summary.
type Evidence struct {
	plane     *control.Plane
	usage     *usage.Log // this node's
	anchors   *anchors
	handovers *handovers
}

// New returns an Evidence, and registers its handlers for calls from other nodes. Call it before Raft starts. It starts no goroutine.
func New(cfg Config) *Evidence {
	u := &Evidence{plane: cfg.Control, usage: cfg.Usage}
	u.anchors = &anchors{plane: cfg.Control, usage: cfg.Usage, identity: cfg.Identity, admitted: cfg.Admitted}
	u.handovers = &handovers{plane: cfg.Control, uses: u}
	u.answerPeers()
	u.anchors.answerPeers()
	u.handovers.registerPeerHandlers()
	return u
}

// Run does the package's background work until ctx is cancelled. It commits the signed head of each usage log to the lifecycle log, so that
// a truncation can be detected. It also copies the usage summaries of removed nodes.
func (u *Evidence) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return u.anchors.run(ctx) })
	g.Go(func() error { return u.handovers.run(ctx) })
	return g.Wait()
}

// LostRecordsWarning returns a warning if this node's usage log has recently lost records that an anchor (a committed head of the log) had
// covered. Otherwise it returns "".
func (u *Evidence) LostRecordsWarning() string { return u.anchors.trouble() }

// Catalog gives Dependants access to the keys. It is an interface because its implementation is in package vault,
// which imports this package.
type Catalog interface {
	// Select returns a page of the matching keys that the caller may read, sorted by name.
	Select(ctx context.Context, c policy.Principal, q KeyQuery) (SelectedKeys, error)
	// TokenAfter returns the KeyQuery.Token for the keys that follow k.
	TokenAfter(k fsm.Key) string
	// Order authorises and commits a command. It returns the named key as it is after the command, and the log index of that state.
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
	// EndingWithin is a hint. The catalog may leave out a key unless one of its versions loses a use (see fsm.Loss) within this time before
	// or after now. Zero leaves out no key.
	EndingWithin time.Duration
	Token        string
	Size         int
}

// SelectedKeys is a page of keys from Catalog.Select. Next is empty on the last page.
type SelectedKeys struct {
	Keys  []fsm.Key
	Next  string
	Index uint64
}

// NewDependants returns a Dependants that reads uses from u, and keys from the catalog. It looks up approval requests in requests, to
// decide whether an approver may ask about a key.
func NewDependants(u *Evidence, keys Catalog, requests *access.Keeper) *Dependants {
	return &Dependants{plane: u.plane, keys: keys, uses: u, access: requests}
}
