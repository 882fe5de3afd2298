package advice

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CalendarGaps lists what is missing from a page of the calendar.
func CalendarGaps(page *vaultpb.ListCalendarReply) (gaps []string) {
	if page.GetPartial() {
		gaps = append(gaps, "the dates of anything that you may not read")
	}
	for _, node := range page.GetSilentNodes() {
		gaps = append(gaps, fmt.Sprintf("the dates of node %s, which did not report them", node))
	}
	return gaps
}

// CalendarName names an entry's subject, with a key's version or a holder's role.
func CalendarName(e *vaultpb.CalendarEntry) string {
	switch {
	case e.GetVersion() != 0:
		return fmt.Sprintf("%s v%d", e.GetName(), e.GetVersion())
	case e.GetRole() != "" && e.GetRole() != string(fsm.RoleUser):
		return e.GetRole() + "/" + e.GetName()
	}
	return e.GetName()
}

// CalendarDetails tells an entry apart from others of its name, and says where it is used.
func CalendarDetails(e *vaultpb.CalendarEntry) (details []string) {
	if e.GetRole() != "" {
		details = append(details, fmt.Sprintf("id %.8s", e.GetId()))
	}
	if len(e.GetAddresses()) > 0 {
		details = append(details, "used from "+strings.Join(e.GetAddresses(), ", "))
	}
	if e.GetDetail() != "" {
		details = append(details, e.GetDetail())
	}
	return details
}

// CalendarRunBy says who must run an entry's command, if having the right is not enough: the command acts on the caller's own
// credential, or is refused to the holder of a grant. It is empty for other commands.
func CalendarRunBy(e *vaultpb.CalendarEntry) string {
	switch {
	case e.GetKind() == "drill":
		return "the custodian"
	case e.GetKind() == "grant-review":
		return "a reviewer to whom the grant does not apply"
	case e.GetCommand() != "conclave client-cert renew":
		return ""
	case e.GetKind() == "administrators":
		return "an administrator"
	case e.GetKind() == "approvers":
		return "each of these approvers"
	}
	return "the holder"
}
