package calendar_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

// listedDates are the stored dates from which entries of each kind follow.
var listedDates = map[calendar.Kind]string{
	calendar.Certificate:  "Credential.NotAfter",
	calendar.Token:        "Token.Expires",
	calendar.Drill:        "Drill.At Master.Since",
	calendar.Grant:        "Grant.ReviewBy",
	calendar.CA:           "Chain.NotAfter Renewal.NotAfter",
	calendar.Deactivation: "Dates.DeactivateAt Object.DeactivateAt KeyVersion.ActivatedAt",
	calendar.RecipientEnd: "Dates.ProcessingEndedAt",
	calendar.Destruction:  "KeyVersion.DestroyAt Destruction.BegunAt Destruction.DoneAt SignOffRecord.WaitFrom SignOffRecord.DestroyFrom",
	calendar.VersionLimit: "KeyVersion.CreatedAt",
}

// exemptDates are the others, by the reason why the calendar omits them.
var exemptDates = map[string]string{
	"it records what has happened": `Allowance.At Anchor.BrokenAt PendingBarrier.At ChangeRequest.EndedAt Consent.At Class.CreatedAt
		Copy.At Ceremony.StartedAt Ceremony.EndedAt CeremonyStep.At Master.PostQuantumSince ShareVerdict.At Certificate.NotBefore
		Cluster.CreatedAt Cluster.Unaccounted FormerNode.LeftAt Key.CreatedAt KeyVersion.ChangedAt KeyVersion.CompromisedAt
		KeyVersion.OccurredAt KeyVersion.WrittenAt Node.JoinedAt BeginEpoch.Known Hold.Since Receipt.At Factor.Answered Denial.At
		Grant.At Grant.ReviewedAt GrantChange.At Issued.At Issued.RevokedAt Issuer.RevokedAt Lockdown.At Dates.ExportedAt
		Misuse.Last Misuse.First Misuse.Raised Misuse.Acknowledged Object.DestroyedAt Object.ChangedAt Object.InitialAt Passkey.At
		Renewal.GivenAt Restart.At SecurityKey.At SignOffRecord.At SignOffRecord.WithdrawnAt signing.At VersionUse.LastUsed
		VersionUse.LastAsked Use.LimitSet Use.Released useLapse.Done useLedger.Since useLedger.WritesSince useLedger.PeriodsSince
		Wallet.ReleasedAt refusedRequest.At withdrawal.Confirmed ClientMachine.First ClientMachine.Last KeptTime.Time
		Keep.At KeyVersion.NamedAt VersionUse.LateWrite VersionUse.LastRewrap SignOffRecord.Since Retirement.Since RetireVersions.ReplacedBefore`,
	"it is copied into sign-offs within minutes": "RetireVersions.DestroyFrom",
	"something begins then": `Dates.ActivateAt Object.ActivateAt KeyVersion.NotBefore Dates.PutOff Factor.LockedUntil
		Spending.Window Use.Window Dates.IssuesAt`,
	"it ends a procedure that a person has just begun": `JoinToken.ExpiresAt Ceremony.ExpiresAt BeginEpoch.Expires FactorShown.Until
		Session.FactorUntil OpenRescue.Until`,
	"nodes renew it all the time":                     "Grace.AskedAt Grace.At",
	"its holder chose it, and others enforce it":      "Issued.NotAfter KeyVersion.IssuedUntil Allowance.Expires",
	"the certificates that it covers expire by then":  "KeyVersion.TrustedUntil",
	"the record is forgotten then, and nothing stops": "withdrawal.Until",
}

func TestEveryStoredDateIsListedOrExempt(t *testing.T) {
	stored := map[string]bool{}
	findDates(reflect.TypeFor[fsm.State](), "", map[reflect.Type]bool{}, stored)
	account := func(fields string) {
		for field := range strings.FieldsSeq(fields) {
			if !stored[field] {
				t.Errorf("%s is not a stored date, or is named twice", field)
			}
			delete(stored, field)
		}
	}
	for _, fields := range listedDates {
		account(fields)
	}
	for _, fields := range exemptDates {
		account(fields)
	}
	for field := range stored {
		t.Errorf("%s is a new stored date: give it an entry in the calendar, or add it to exemptDates", field)
	}
}

// findDates collects the encoded fields that hold a date, also in a list or behind a pointer.
func findDates(typ reflect.Type, field string, visited map[reflect.Type]bool, found map[string]bool) {
	switch kind := typ.Kind(); {
	case typ == reflect.TypeFor[fsm.Time]() || typ == reflect.TypeFor[time.Time]():
		if field != "" {
			found[field] = true
		}
	case kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map:
		findDates(typ.Elem(), field, visited, found)
	case kind == reflect.Interface:
		if values, isTable := typ.MethodByName("Values"); isTable {
			findDates(values.Type.Out(0), "", visited, found)
		}
	case kind == reflect.Struct && !visited[typ]:
		visited[typ] = true
		for f := range typ.Fields() {
			name := ""
			if f.Tag.Get("cbor") != "" {
				name = typ.Name() + "." + f.Name
			}
			findDates(f.Type, name, visited, found)
		}
	}
}
