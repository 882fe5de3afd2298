package reconcile

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// Options are those of one run. They have the meanings of the flags of conclave apply.
type Options struct {
	*keybatch.Batch
	Host Host

	Reason                      string
	Secrets                     string // the directory with the providers' secrets
	Lift                        []string
	IdleFor                     time.Duration // zero: Plan.InUse stops nothing
	DryRun, ChangeRights, Prune bool
	AcceptGaps, ApplyDenies     bool
}

// Host does the work that a plan shares with the single commands.
type Host interface {
	Warner
	ReadSecret(path string) (string, error)
	// Holders lists the names of all who have a credential.
	Holders(ctx context.Context) ([]string, error)
	Addresses(ctx context.Context, list string) ([]string, error)
	PlanList(ctx context.Context, about wallet.ListChange, addresses []string) (ListPlan, error)
}

// Warner gives the warnings that the single commands give for the same changes. No decision depends on them.
type Warner interface {
	WarnOfClass(ctx context.Context, class string, raised []string)
	WarnOfBoundary(ctx context.Context, classes []string)
	WarnOfKeys(ctx context.Context, narrowed []string)
	WarnOfUsers(ctx context.Context, label *vaultpb.Label)
	WarnOfEmptyPath(ctx context.Context, path string)
	WarnStillAdmitted(key string, still []*vaultpb.StillAdmitted)
}

// ListPlan is the difference between an address list and its description.
type ListPlan struct {
	Exists      bool
	Add, Remove []string

	Create  func(ctx context.Context) error
	Tighten func(ctx context.Context, addresses []string) error
	Loosen  func(ctx context.Context, addresses []string, reason string) error
}
