package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

func TestTheAlertStaysWhileAReplicaHasTheOldCertificate(t *testing.T) {
	s := withKeyAtLevel3(t)
	old := s.hire(fsm.RoleUser, "db", "old").shown.Serial
	s.must(granting(allow("db", "kmip-decrypt", "kmip/db")))
	s.clock = s.clock.Add(45 * aDay)
	next := s.hire(fsm.RoleUser, "db", "next").shown.Serial
	shows := func(serial, address string) { s.must(fsm.RecordClientAddress{Serial: serial, Address: address}) }
	held := func(want ...string) {
		t.Helper()
		var got []string
		now := opening.Add(95 * aDay) // the old one has expired, and the next is not due
		for _, c := range s.m.State().CertificatesInUse(now.Add(30 * aDay)) {
			got = append(got, c.Addresses...)
		}
		if ending := s.m.State().ExpiringObjectClients(now, now.Add(30*aDay)); !slices.Equal(got, want) || len(ending) != min(len(want), 1) {
			t.Errorf("held by %v, want %v; the alert names %v", got, want, ending)
		}
	}
	held()
	shows(old, "10.0.0.1")
	shows(old, "10.0.0.2")
	shows(old, "10.0.0.2")
	shows(next, "10.0.0.1")
	held("10.0.0.2")
	shows(s.hire(fsm.RoleUser, "other", "other").shown.Serial, "10.0.0.2")
	held("10.0.0.2")
	shows(next, "10.0.0.2")
	held()
	shows(old, "10.0.0.1") // a second machine behind that address
	shows(next, "10.0.0.1")
	held("10.0.0.1")

	for i := range 2 * fsm.MaxClientAddresses {
		shows(old, fmt.Sprint("10.0.1.", i))
	}
	if all := s.m.State().CertificateRecord(old).Addresses; len(all) != fsm.MaxClientAddresses+1 || all[len(all)-1] != "others" {
		t.Error(all)
	}
	s.turnsDown(fsm.RecordClientAddress{Serial: old, Address: "others"}, fsm.CodeInvalid, "not an IP address")
	s.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "db", Serial: old, Reason: "replaced"})
	held()
}

func TestOnlyAUsersCertificateLastsForYears(t *testing.T) {
	lasting := func(s *stage, role fsm.Role, life time.Duration) fsm.RecordCertificate {
		c := certificate(role, "nas", "nas", s.clock)
		c.NotBefore = c.NotAfter.Add(-90*aDay - warrant.Backdate)
		c.NotAfter = c.NotBefore.Add(warrant.Backdate + life)
		return fsm.RecordCertificate{Certificate: c, LongLife: life}
	}
	s := clusterAtLevel2(t)
	s.turnsDown(lasting(s, fsm.RoleUser, fsm.MaxApplianceLife), fsm.CodeUnsupported, "feature level 3")

	s = withKeyAtLevel3(t)
	longest := lasting(s, fsm.RoleUser, fsm.MaxApplianceLife)
	s.turnsDown(lasting(s, fsm.RoleAdministrator, 400*aDay), fsm.CodeInvalid, "only a user's")
	s.turnsDown(lasting(s, fsm.RoleUser, fsm.MaxApplianceLife+time.Second), fsm.CodeInvalid, "the limit is")
	s.turnsDown(changed(longest, func(c *fsm.RecordCertificate) { c.LongLife = 400 * aDay }), fsm.CodeInvalid, "its request says")
	s.turnsDown(changed(longest, func(c *fsm.RecordCertificate) { c.LongLife = 0 }), fsm.CodeInvalid, "398 days")
	s.must(longest)
}
