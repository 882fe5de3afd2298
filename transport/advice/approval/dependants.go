package approval

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// ReportDependants adds what depends on the versions whose use the open request with this id would end or narrow.
func (b *Brief) ReportDependants(ctx context.Context, c vaultpb.KeysClient, id string) {
	if _, retires := b.Command.(fsm.RetireVersions); retires {
		b.reportRetirement(ctx, c, id)
		return
	}
	on := dependence.Narrowed(b.Command)
	if !b.open || on == (dependence.Subject{}) {
		return
	}
	q := &vaultpb.ListDependantsRequest{Name: string(on.Key), Version: uint32(on.Version), ApprovalRequest: id}
	if on.Class != "" {
		q = &vaultpb.ListDependantsRequest{Classes: []string{on.Class}}
		b.Reported = append(b.Reported, Fact{Name: "use", Value: "dependants are listed only for the keys that you may read"})
	}
	answer := advice.AskDependants(ctx, c, q, advice.KeyPatience)
	answer.Items = slices.DeleteFunc(answer.Items, func(v *vaultpb.VersionDependants) bool {
		return on.Below != 0 && v.GetVersion() >= uint32(on.Below)
	})
	for _, f := range answer.Findings() {
		b.Reported = append(b.Reported, Fact{Name: "use", Value: f.Text, Warns: f.Warns})
		for _, detail := range f.Details {
			b.Reported = append(b.Reported, Fact{Value: detail})
		}
	}
}
