package advice

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/quote"
)

// Unfinished says why a version may be needed however long it has been idle, or returns "". Stored data counts only against a
// destruction, because a deactivated version still decrypts.
func Unfinished(v *vaultpb.VersionDependants, destroying bool) string {
	switch r := v.GetRemainder(); {
	case r == nil && v.GetLastUsedAt() != nil:
		return "it was used, and a node of release 0.5 cannot tell whether its callers have moved on"
	case destroying && r.GetWrites() > r.GetRewraps():
		return fmt.Sprintf("stored data may need it: %s, %s",
			plain.Count(int(r.GetWrites()), "write"), plain.Count(int(r.GetRewraps()), "rewrap"))
	case r.GetSigners() > 0:
		return plain.Count(int(r.GetSigners()), "signer") + " never signed with a later version"
	}
	return ""
}

// versionsNamed bounds the versions on one caller's line.
const versionsNamed = 3

// UnfinishedByCaller has one line for each caller whom an officer must ask about some of these unfinished versions.
func UnfinishedByCaller(versions []*vaultpb.VersionDependants) (lines []string) {
	const unnamed = "unnamed callers"
	byCaller := map[string][]string{}
	for _, v := range versions {
		version := fmt.Sprintf("version %d of %s", v.GetVersion(), v.GetKey())
		principals := v.GetRemainder().GetPrincipals()
		if len(principals) == 0 {
			byCaller[unnamed] = append(byCaller[unnamed], version)
		}
		for _, principal := range principals {
			name := string(fsm.WhoOf(fsm.Actor(principal)))
			byCaller[name] = append(byCaller[name], version)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byCaller)) {
		list := byCaller[name]
		if more := len(list) - versionsNamed; more > 0 {
			list = append(list[:versionsNamed], fmt.Sprintf("and %d more", more))
		}
		lines = append(lines, quote.Line(name+": "+strings.Join(list, ", ")))
	}
	return lines
}
