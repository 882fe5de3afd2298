package epoch

import "strings"

// waiver is the prefix of the reason of a request to open a backup whose records do not match their manifest's
// digest. It is part of the reason rather than a separate field, because every release shows the reason to
// custodians, has them sign it, and records it in the lifecycle log.
const waiver = "digest waived, any record may be wrong: "

// WaiverWarning is what custodians and operators must know of such a request.
const WaiverWarning = "the backup's digest is not compared, so any record in it may be wrong: a key, a grant or a wallet's rules. " +
	"Prefer another node's backup"

// WithWaiver returns the reason for a request that waives the digest.
func WithWaiver(reason string) string { return waiver + reason }

// WaivesDigest reports whether the request restores or rehearses a backup without comparing its digest.
func (r Request) WaivesDigest() bool {
	opensBackup := r.Generation != 0 && len(r.Wallets) == 0 && !r.Migrates()
	return opensBackup && strings.HasPrefix(r.Begin.Reason, waiver)
}
