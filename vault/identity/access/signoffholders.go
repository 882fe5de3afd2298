package access

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// These keep the notes about the holders of sign-off readable.
const maxNamedHolders, maxNamedCredentials = 20, 10

// holderWarnings lists the valid credentials of everyone to whom a command gives sign-off, because the grant covers them all.
// Approvers do not sign the list. A credential that is issued while the request waits outdates the request instead.
func holderWarnings(s *fsm.State, command fsm.Command, now fsm.Time) (warnings []string) {
	holders := s.Access().NewSignOffHolders(command)
	if len(holders) == 0 {
		return nil
	}
	named := holders[:min(len(holders), maxNamedHolders)]
	credentials := s.ValidCredentials(named, now)
	for _, who := range named {
		warnings = append(warnings, describeHolder(who, credentials[who]))
	}
	if more := len(holders) - len(named); more > 0 {
		warnings = append(warnings, fmt.Sprintf("further holders (%d) are not listed here", more))
	}
	return warnings
}

func describeHolder(who fsm.Who, credentials []*fsm.Certificate) string {
	if who.Authority() != "" {
		return fmt.Sprintf("the cluster cannot list the credentials of %s: anyone who can get that name from %s can sign off",
			who, who.Authority())
	}
	if len(credentials) == 0 {
		return fmt.Sprintf("%s has no valid credential", who)
	}
	var described []string
	for _, c := range credentials[:min(len(credentials), maxNamedCredentials)] {
		issuer := ""
		if c.By != "" {
			issuer = ", issued by " + string(fsm.WhoOf(c.By))
		}
		described = append(described, fmt.Sprintf("%s %s%s, until %s", c.Kind(), c.Serial, issuer, c.End().Time().UTC().Format(time.DateOnly)))
	}
	if more := len(credentials) - len(described); more > 0 {
		described = append(described, fmt.Sprintf("and %d more (conclave client-cert list, conclave token list)", more))
	}
	return fmt.Sprintf("%s can sign off with each of their valid credentials: %s", who, strings.Join(described, "; "))
}
