package usage

import (
	"fmt"
	"testing"
)

func TestASummaryOfSeveralIdentitiesNamesNone(t *testing.T) {
	var common share
	for i := range 2 * maxSummaries {
		common.summarise(&Entry{Principal: fmt.Sprint("user-", i), KeyID: "k", Action: "key.sign", Outcome: Done})
	}
	for _, sum := range common.summaries {
		if sum.Count > 1 && sum.Principal != "" {
			t.Errorf("%s used the key once, and is said to have %d times", sum.Principal, sum.Count)
		}
	}
}
