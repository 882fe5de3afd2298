package reconcile

import (
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// quietHost serves plans without address lists and secrets.
type quietHost struct{ Host }

var testUsers = []string{"ada", "bob", "eve"}

func (quietHost) Holders(context.Context) ([]string, error)          { return testUsers, nil }
func (quietHost) WarnOfBoundary(context.Context, []string)           {}
func (quietHost) WarnOfKeys(context.Context, []string)               {}
func (quietHost) WarnOfUsers(context.Context, *vaultpb.Label)        {}
func (quietHost) WarnOfEmptyPath(context.Context, string)            {}
func (quietHost) WarnStillAdmitted(string, []*vaultpb.StillAdmitted) {}

// testOptions are those of the guide's pipeline.
func testOptions() Options {
	batch := &keybatch.Batch{Parallel: 1, Say: func(string, ...any) {}}
	return Options{Batch: batch, Host: quietHost{}, Prune: true, ChangeRights: true, Reason: "a commit"}
}
