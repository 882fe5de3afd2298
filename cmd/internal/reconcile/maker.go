package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// unstated lists the settings that may give others a key's use or its material, and that its description omits. Empty: there are none.
func (want Spec) unstated(have Spec) (all []string) {
	return slices.Concat(
		when(want.Class == nil && *have.Class != fsm.ClassStandard, "class "+*have.Class),
		when(want.Users == nil && len(have.Users) > 0, "users "+strings.Join(have.Users, ", ")),
		when(want.Exportable == nil && *have.Exportable, "it is exportable"),
		when(!want.Imported && have.Imported, "it was imported"),
	)
}

// doubts lists what may give others a key's use or its material.
// It leaves out the settings that a description has, because apply makes those so. Empty: nothing.
func (want Spec) doubts(k *vaultpb.Key) string {
	have := SpecOf(k)
	all := slices.Concat(
		want.unstated(have),
		when(want.Imported && have.Imported, "it was imported"),
		when(have.Issues != "", "it is an authority, and may have templates and certificates"),
	)
	if at := slices.IndexFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil }); at >= 0 {
		all = append(all, fmt.Sprintf("version %d was exported", k.GetVersions()[at].GetVersion()))
	}
	return strings.Join(all, "; ")
}
