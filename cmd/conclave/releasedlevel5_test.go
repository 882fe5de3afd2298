package main

import (
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/fsm"
)

// level5Works uses what a release stored from feature level 5 on, on a node that serves its corpus.
func (s *shell) level5Works() {
	for field, want := range map[string]string{
		"data_lifetime": "86400h", "publish_before": "48h", "auto_destroy": "84000h",
	} {
		s.prints("class show automatic --field "+field, want)
	}
	s.prints("key show life/withdrawn -o json", `"withdrawn_for":"command"`)
	s.prints("key show life/used -o json", `"withdrawn_for":"used"`)
	s.prints("key show life/written -o json", `"statement":"data-lifetime"`)
	s.prints("grant list --path life -o json", `"key.sign-off"`, `"key.usage"`)
	s.prints("ca show pki/servers --field auto_renew.parent", "pki/root")
	s.prints("wallet history solana -o json", `"references":["1111111111111111111111111111111t"]`)
	s.run("apply -f folder-policy.yaml --check")

	// A restore or the passing of time changes the rest, so it is read from the backup.
	then := s.backupState()
	first := func(name fsm.KeyName) *fsm.KeyVersion { return then.KeyRecord(name).VersionRecord(1) }
	for what, kept := range map[string]bool{
		"the sign-off":                      first("life/signed-off").SignedOff(),
		"the condition of the destruction":  first("life/retired").DestroyIfFinished,
		"the cancellation of a destruction": first("life/spared").Spared || keptFor(first("life/spared"), fsm.BecauseCancelled),
		"the time of the late write":        first("life/written").WrittenAt != 0,
		"the lifetime of the CA's renewals": then.KeyRecord("pki/servers").Renewal.Life == 1000*24*time.Hour,
		"where a credential was used":       usedFrom(then, "127.0.0.1"),
	} {
		if !kept {
			s.t.Errorf("the backup has lost %s", what)
		}
	}
}

// usedFrom reports whether any credential is recorded as presented from an address.
func usedFrom(state *fsm.State, address string) bool {
	for c := range state.Credentials() {
		if state.CredentialUse(c.Serial).Machine(address).Last != 0 {
			return true
		}
	}
	return false
}

// signOffsStand is not for a restored cluster, because a restore may withdraw them.
func (s *shell) signOffsStand() {
	s.prints("key show life/signed-off -o json", `"finished":true`, `"statement":"sign-off"`)
}

// wantRestoredSetting checks what the restore has read from the backup, and keeps for the nodes that join.
func (s *shell) wantRestoredSetting(name, want string) {
	saved := savedsettings.Parse(savedsettings.Kept(s.path("restored"), time.Now()))
	if saved == nil || saved.Nodes["n1"][name] != want {
		s.t.Errorf("the restore has kept these settings of the lost node: %+v", saved)
	}
}
