package uses

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func TestWhatASignOffSaysAboutItsCallers(t *testing.T) {
	k := fsm.Key{ID: "id", Name: "k", Primary: 4, Versions: []fsm.KeyVersion{
		{Version: 1, State: fsm.StateDestroyed},
		{Version: 2, State: fsm.StateActive},
		{Version: 3, State: fsm.StateActive},
		{Version: 4, State: fsm.StateActive},
	}}
	var crowd []Caller
	for i := range usage.MaxLines + 1 {
		crowd = append(crowd, Caller{Who: fsm.Actor(fmt.Sprint("app", i))})
	}
	gap := func(cause usage.Cause) []UseGap { return []UseGap{{Gap: usage.Gap{Cause: cause, To: time.Unix(1, 0)}}} }
	for name, c := range map[string]struct {
		use           VersionUse
		gaps          []UseGap
		others, named int
		incomplete    bool
	}{
		"only the signer":     {use: VersionUse{Callers: []Caller{{Who: "signer"}}}},
		"one caller twice":    {use: VersionUse{Callers: []Caller{{Who: "app"}, {Who: "app"}}}, others: 1, named: 1},
		"too many to name":    {use: VersionUse{Callers: crowd}, others: len(crowd), named: usage.MaxLines},
		"uses without a name": {use: VersionUse{Overflow: usage.Tally{Count: 1}}, incomplete: true},
		"a silent node":       {gaps: gap(usage.GapUnreachable), incomplete: true},
		"a crash":             {gaps: gap(usage.GapCrash)},
	} {
		out := SignedOff{Key: k}
		record := UseRecord{Gaps: c.gaps, versions: map[usage.Version]VersionUse{{KeyID: "id", Version: 2}: c.use}}
		out.addVersions(fsm.New().State(), fsm.SignOff{Below: 3}, 0)
		out.addCallers(fsm.New().State(), "signer", record)
		if !slices.Equal(out.Versions, []fsm.Version{2}) {
			t.Errorf("%s: it covers the versions %v", name, out.Versions)
		}
		if out.OtherCount != c.others || len(out.Others) != c.named || out.Incomplete != c.incomplete {
			t.Errorf("%s: %d others, %d named, incomplete: %t", name, out.OtherCount, len(out.Others), out.Incomplete)
		}
	}
}
