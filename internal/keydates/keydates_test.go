package keydates_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/keydates"
)

func TestOnlyWhatIsStillAheadIsListed(t *testing.T) {
	at := func(n int64) time.Time { return time.Unix(n, 0) }
	for state, want := range map[string][]keydates.Event{
		"pre-active":        {keydates.Activation, keydates.OriginatorEnd, keydates.RecipientEnd, keydates.Rotation},
		"suspended":         {keydates.OriginatorEnd, keydates.RecipientEnd, keydates.Rotation},
		"deactivated":       {keydates.RecipientEnd, keydates.Rotation},
		"destroy-scheduled": {keydates.Destruction, keydates.Rotation},
		"destroyed":         {keydates.Rotation},
	} {
		v := keydates.Version{State: state, Activation: at(1), OriginatorEnd: at(2), RecipientEnd: at(3), Destruction: at(4)}
		var got []keydates.Event
		for _, d := range keydates.Coming(at(5), []keydates.Version{v}) {
			got = append(got, d.Event)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", state, got, want)
		}
	}
}
