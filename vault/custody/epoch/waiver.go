package epoch

import "strings"

// waiver marks a request to open a backup even though its records do not match the digest in its manifest. The mark is a prefix of the
// request's reason. It is not a separate field, because every release already shows the reason to custodians, has them sign it, and
// records it in the lifecycle log.
const waiver = "digest waived, any record may be wrong: "

// WaiverWarning is the warning for custodians and operators when a request skips the check of a backup's digest.
const WaiverWarning = "the backup's digest is not compared, so any record in it may be wrong: a key, a grant or a wallet's rules. " +
	"Prefer another node's backup"

// AddWaiverPrefix adds a prefix to a request's reason, which marks the request as skipping the check of the backup's digest.
func AddWaiverPrefix(reason string) string { return waiver + reason }

// WaivesDigest reports whether the request restores or rehearses a backup without comparing its digest.
func (r Request) WaivesDigest() bool {
	opensBackup := r.Generation != 0 && len(r.Wallets) == 0 && !r.Migrates()
	return opensBackup && strings.HasPrefix(r.Begin.Reason, waiver)
}
