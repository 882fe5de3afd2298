package report

import (
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// completeOlderHolder fills in the fields that nodes up to release 0.5 do not send. It reads the wording of those releases,
// which can no longer change.
func completeOlderHolder(h *vaultpb.Holder) {
	if len(h.GetRules()) > 0 {
		return
	}
	if grant, found := strings.CutPrefix(h.GetThrough(), "grant "); found {
		id, group, _ := strings.Cut(grant, " to ")
		h.Rules = []string{id}
		h.Group = group
	}
	for clause := range strings.SplitSeq(h.GetWhy(), "; ") {
		if id, found := strings.CutPrefix(strings.TrimPrefix(clause, "but for "), "deny "); found {
			h.Rules = append(h.Rules, id)
		}
	}
}
