package fsm_test

import (
	"crypto/x509"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestWhichRequestsForAppointmentsAreRefused(t *testing.T) {
	type start = fsm.StartAppointment
	b := officersAt(t, 5)
	b.approved(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{custodian("ada").member()}}, b.olga, b.omar)
	stolen, err := x509.MarshalPKIXPublicKey(privateKey("stolen").Public())
	if err != nil {
		t.Fatal(err)
	}
	b.must(importing("stolen", "ed25519", keyPair(string(stolen))))
	b.must(theftOf("stolen", 0))
	b.onDay(31)
	administrator := certificate(fsm.RoleAdministrator, "bob", "d1", b.clock)
	for _, c := range []struct {
		change func(*start)
		code   fsm.Code
		says   string
	}{
		{func(s *start) { s.Certificate = administrator }, fsm.CodeInvalid, "either an administrator or approvers"},
		{func(s *start) { s.DER = []byte("certificate") }, fsm.CodeInvalid, "either an administrator or approvers"},
		{func(s *start) { *s = start{ID: s.ID, Nonce: s.Nonce, Certificate: administrator} }, fsm.CodeInvalid, "the certificate"},
		{func(s *start) { s.Approvers[0].DER = nil }, fsm.CodeInvalid, "the certificate"},
		{func(s *start) { s.Approvers[1].Certificate.Serial = "c1" }, fsm.CodeInvalid, "same approver or key"},
		{func(s *start) { s.Approvers[1].Certificate.Name = "olga" }, fsm.CodeNotFound, "auditor/olga is not an approver"},
		{func(s *start) { s.Approvers[0].Certificate.Name = "ada" }, fsm.CodeNotFound, "not an approver of any"},
		{func(s *start) { s.Approvers[0].Certificate.Key = fingerprint("stolen") }, fsm.CodeExists, "used before"},
	} {
		b.turnsDown(changed(b.reappointing("c", b.olga, b.otto), c.change), c.code, c.says)
	}
	b.round(b.reappointing("c", b.olga, b.otto))
}

func TestAChangeOfTheApproversDoesNotWaitForAReappointment(t *testing.T) {
	b := officersAt(t, 5)
	b.onDay(31)
	ada := custodian("ada")
	bo := custodian("bo")
	b.approved(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{ada.member(), bo.member()}}, ada, bo)
	b.wantCapacity(2)
}
