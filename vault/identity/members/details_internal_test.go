package members

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/quote"
)

func TestAReceiversWordsAreHidden(t *testing.T) {
	nodes := []NodeStatus{{SyslogTrouble: "siem is behind: 400" + quote.Saying + "bad value merger-of-acme"}}
	hideDetails(nodes)
	if got := nodes[0].SyslogTrouble; strings.Contains(got, "merger") || !strings.HasPrefix(got, "siem is behind: 400") {
		t.Errorf("a user sees %q", got)
	}
}
