package fsm

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// signs demands that each field of what people sign changes the message: one that does not can be changed after they have signed, or is among those that need no signature.
func signs[T any](t *testing.T, unsigned []string, message func(T) []byte) {
	t.Helper()
	for f := range reflect.TypeFor[T]().Fields() {
		var none, one T
		some(reflect.ValueOf(&one).Elem().FieldByIndex(f.Index))
		if signed := !bytes.Equal(message(one), message(none)); signed == slices.Contains(unsigned, f.Name) {
			t.Errorf("%s.%s is signed: %t", reflect.TypeFor[T](), f.Name, signed)
		}
	}
}

func TestPeopleSignEveryField(t *testing.T) {
	roster := func(r Roster) []byte { h := RosterHash(r); return h[:] }
	signs(t, []string{"Signatures"}, roster)
	signs(t, nil, func(c Custodian) []byte { return roster(Roster{Custodians: []Custodian{c}}) })
	signs(t, nil, func(n RosterNode) []byte { return roster(Roster{Nodes: []RosterNode{n}}) })
	signs(t, []string{"Signatures"}, EpochMessage)
	signs(t, nil, func(terms warrant.Terms) []byte { serial := warrant.Warrant{Token: &terms}.Serial(); return serial[:] })
	// The rest of a certificate's record is written when it comes into force.
	appointed := func(c Certificate) []byte { return AppointmentMessage([32]byte{}, 1, c, false) }
	// One with a Token is refused.
	signs(t, []string{"IssuedAt", "RevokedAt", "Reason", "By", "With", "Origin", "Addresses", "Token"}, appointed)
	signs(t, nil, func(c Credential) []byte { return appointed(Certificate{Credential: c}) })
	// DER is made of the record, and nobody's before that is in force.
	signs(t, []string{"DER", "Signatures", "Approvers"}, func(a Appointment) []byte {
		return AppointmentMessage([32]byte{}, 1, a.Certificate, a.Sole)
	})
	// An appointment with Approvers has nothing else.
	reappointed := func(c Certificate) []byte {
		return Appointment{Approvers: []Reappointment{{}, {Certificate: c}}}.Message([32]byte{}, 1)
	}
	signs(t, []string{"IssuedAt", "RevokedAt", "Reason", "By", "With", "Addresses", "Token"}, reappointed)
	signs(t, nil, func(c Credential) []byte { return reappointed(Certificate{Credential: c}) })
}

// TestWhoPlansADateSaysSo: the leader stamps such a command only if its clock is good.
func TestWhoPlansADateSaysSo(t *testing.T) {
	plans := map[string]bool{"ActivateAt": true, "DeactivateAt": true}
	var dates func(reflect.Type) bool
	dates = func(typ reflect.Type) bool {
		if typ.Kind() != reflect.Struct {
			return false
		}
		for f := range typ.Fields() {
			if plans[f.Name] || dates(f.Type) {
				return true
			}
		}
		return false
	}
	for command := range numbers {
		if !dates(command) {
			continue
		}
		c := reflect.New(command).Elem()
		some(c)
		if !Dated(c.Interface().(Command)) {
			t.Errorf("%s plans a date in the life of a key, and has no method dated()", command)
		}
	}
}
