package advice

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// Unfinished says why a version may be needed however long it has been idle, or returns "". Stored data counts only against a
// destruction, because a deactivated version still decrypts.
func Unfinished(v *vaultpb.VersionDependants, destroying bool) string {
	switch r := v.GetRemainder(); {
	case v.GetFinish().GetFinished():
		return ""
	case destroying && r.GetWrites() > r.GetRewraps():
		return "stored data may need it: " + WritesAndRewraps(r)
	case r.GetSigners() > 0:
		return plain.Count(int(r.GetSigners()), "signer") + " never signed with a later version"
	}
	return ""
}

// WritesAndRewraps gives the two counts, which are a hint of how far a re-encryption has come.
func WritesAndRewraps(r *vaultpb.VersionRemainder) string {
	return plain.Count(int(r.GetWrites()), "write") + ", " + plain.Count(int(r.GetRewraps()), "rewrap")
}

// Writes reports whether a caller made something that only the same version's secret opens or verifies.
func Writes(c *vaultpb.VersionCaller) bool {
	return slices.Contains(dependence.Writes, fsm.Action(c.GetAction()))
}

// Unmoved names those whom an officer must ask about an unfinished version: its writers, whatever was rewrapped, the signers
// who never used a later version, and anyone who called after a sign-off or has made the version kept.
func Unmoved(v *vaultpb.VersionDependants) (names []string) {
	for _, principal := range v.GetRemainder().GetPrincipals() {
		names = append(names, string(fsm.WhoOf(fsm.Actor(principal))))
	}
	for _, c := range v.GetCallers() {
		if Writes(c) {
			names = append(names, CallerName(c))
		}
	}
	if f := v.GetFinish(); f.GetWithdrawnAt() != nil {
		names = append(names, CallersSince(v, f.GetSignedOffAt().AsTime())...)
	} else if fsm.FateCause(f.GetKeptFor()).IsClientCall() {
		names = append(names, CallersSince(v, f.GetKeptAt().AsTime().Add(-dependence.LedgerSkew))...)
	}
	namesLost := v.GetLastUsedAt() != nil && len(v.GetCallers()) == 0 && len(v.GetGaps()) > 0
	if len(names) == 0 && (namesLost || v.GetRemainder().GetWrites() > 0 || Unfinished(v, true) != "") {
		return []string{unnamedCallers}
	}
	return names
}

// Outlived names those who called a version after its data lifetime.
func Outlived(v *vaultpb.VersionDependants) []string {
	if f := v.GetFinish(); fsm.Statement(f.GetStatement()) == fsm.ByDataLifetime {
		return CallersSince(v, f.GetAt().AsTime())
	}
	return nil
}
