package api

import (
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

// An entry is not among the conversions, because its kind and its alert must be real ones, and it has private fields.
func TestACalendarEntryForgetsNoField(t *testing.T) {
	e := calendar.Entry{
		Kind: calendar.CA, Name: "pki", Version: 2, ID: "7f", At: 3000, Past: true, LastUse: 1000, Renews: true,
		Alert: calendar.IssuersEnding, Role: "user", Addresses: []string{"10.0.0.1"}, Detail: "why",
	}
	want := &vaultpb.CalendarEntry{
		Kind: "ca", Name: "pki", Key: "pki", Version: 2, Id: "7f", EndsAt: stamp(3000), Ended: true, LastUsedAt: stamp(1000),
		RenewsItself: true, Alert: "issuers-ending", Severity: "warning", Role: "user", Addresses: []string{"10.0.0.1"},
		Detail: "why", Command: "conclave help ca-replace",
	}
	everyFieldIsSet(t, want)
	value := reflect.ValueOf(e)
	for _, f := range fieldsOf(value) {
		if f.IsExported() && value.FieldByIndex(f.Index).IsZero() {
			t.Errorf("field %s of an entry is not tested", f.Name)
		}
	}
	if diff := cmp.Diff(want, calendarEntryToPB(e), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(&vaultpb.CalendarEntry{Ended: true}, calendarEntryToPB(calendar.Entry{Past: true}), protocmp.Transform()); diff != "" {
		t.Errorf("an entry without a date or an alert: %s", diff)
	}
}
