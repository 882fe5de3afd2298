package uses

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func TestHolesInUsageLogsAreKeptOverPages(t *testing.T) {
	silent := Unanswered{"n1", errors.New("it does not answer")}
	first := UsePage{Uses: []Use{{"n2", usage.Entry{Kind: usage.KindGap}}, {"n2", usage.Entry{Kind: usage.KindGap}}, {"n3", usage.Entry{Kind: usage.KindLost}}}, Unanswered: []Unanswered{silent}}
	second := UsePage{Uses: []Use{{"n4", usage.Entry{Kind: usage.KindUse}}}, Unanswered: []Unanswered{silent}}
	if all := appendMissingUses(appendMissingUses(nil, first), second); len(all) != 3 || all[1].Node != "n2" || all[2].Node != "n3" {
		t.Errorf("%v", all)
	}
}
