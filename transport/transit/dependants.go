package transit

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// warnOfDependants says what depends on the versions that a request has restricted. A client reads warnings only with the reply, so
// the change does not wait for them.
func (r catalog) warnOfDependants(ctx context.Context) {
	if len(r.restricted) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, advice.UrgentPatience)
	defer cancel()
	answer := advice.ListDependants(ctx, r.keys, &vaultpb.ListDependantsRequest{Name: r.key()})
	answer.Items = slices.DeleteFunc(answer.Items, func(v *vaultpb.VersionDependants) bool {
		return !slices.Contains(r.restricted, 0) && !slices.Contains(r.restricted, v.GetVersion())
	})
	if !answer.Warns() {
		return
	}
	for _, f := range answer.Findings() {
		r.warn("%s", strings.TrimSuffix(f.Text+": "+strings.Join(f.Details, "; "), ": "))
	}
}

// noteKeptVersions names the kept versions of a key that is about to be deleted. Vault's clients expect a reply without a body.
func (r catalog) noteKeptVersions(k *vaultpb.Key) {
	if notice := advice.KeptAmongDeleted(k); notice != "" {
		r.notices = append(r.notices, notice)
	}
}
