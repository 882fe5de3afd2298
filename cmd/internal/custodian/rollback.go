package custodian

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// rollbackSuffix ends the name of the copy that keepForRollback makes.
const rollbackSuffix = ".f15aee9"

// keepForRollback copies an identity file that is still as release f15aee9 wrote it for a cluster. That release cannot read the file
// once this one has changed it, and the former cluster cannot be unsealed without it.
func (h *Holder) keepForRollback(clusterID string, say Progress) error {
	changed := func(p ceremony.Pin) bool { return p.ClusterID == clusterID && (p.Version != 0 || p.AgreedOn != "") }
	if slices.ContainsFunc(h.Pins(), changed) {
		return nil
	}
	content, err := os.ReadFile(h.path)
	defer clear(content)
	if err == nil {
		err = wholefile.Create(h.path+rollbackSuffix, content, 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("keeping a copy of the identity file for release 0.1: %w", err)
	}
	say.sayf("%s is your identity file as release 0.1 reads it. Delete it when the migration is complete.", h.path+rollbackSuffix)
	return nil
}
