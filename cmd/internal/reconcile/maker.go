package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// doubts lists what may give others a key's use or its material.
// It leaves out the settings that a description has, because apply makes those so. Empty: nothing.
func (want Spec) doubts(k *vaultpb.Key) string {
	have := SpecOf(k)
	var all []string
	add := func(is bool, doubt string) {
		if is {
			all = append(all, doubt)
		}
	}
	add(want.Class == nil && *have.Class != fsm.ClassStandard, "class "+*have.Class)
	add(want.Users == nil && len(have.Users) > 0, "users "+strings.Join(have.Users, ", "))
	add(want.Exportable == nil && *have.Exportable, "it is exportable")
	add(have.Imported, "it was imported")
	add(have.Issues != "", "it is an authority, and may have templates and certificates")
	if at := slices.IndexFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil }); at >= 0 {
		all = append(all, fmt.Sprintf("version %d was exported", k.GetVersions()[at].GetVersion()))
	}
	return strings.Join(all, "; ")
}
