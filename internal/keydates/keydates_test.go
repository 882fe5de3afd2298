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

func TestAnEndOfUseReplacesLaterDates(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2030, 1, n, 0, 0, 0, 0, time.UTC) }
	v := keydates.Version{Number: 1, State: "active", OriginatorEnd: day(9), RecipientEnd: day(10), EndOfUse: day(2), Destruction: day(3)}
	want := []keydates.Date{{At: day(2), Event: keydates.EndOfUse, Version: 1}, {At: day(3), Event: keydates.Destruction, Version: 1}}
	if got := keydates.Coming(time.Time{}, []keydates.Version{v}); !slices.Equal(got, want) {
		t.Errorf("the dates are %v", got)
	}
}
