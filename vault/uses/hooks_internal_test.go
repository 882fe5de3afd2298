package uses

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// This function is for tests that need a cluster, which only the external test package can import.

// ReaderView is what a caller without usage.list sees of each record.
func ReaderView(s *fsm.State, reader policy.Principal) func(usage.Entry) (usage.Entry, bool) {
	return usesReader{s, reader}.entryFilter()
}
