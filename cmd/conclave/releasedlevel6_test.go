package main

import (
	"bytes"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// level6Works uses what a release stored from feature level 6 on, on a node that serves its corpus.
func (s *shell) level6Works() {
	for key, cause := range map[string]fsm.FateCause{
		"life/used": fsm.BecauseUsed, "held": fsm.BecauseAsked, "life/withdrawn": fsm.BecauseOrdered, "life/spared": fsm.BecauseCancelled,
	} {
		s.prints("key show "+key+" --field versions.0.finish.kept_for", string(cause))
	}
	s.prints("key show evidence/searched -o json", `"withdrawn_for":"searched"`)
	s.prints("key sign-off life/written --below 2 --dry-run -o json", `"skipped":[{`)

	s.run("agree ecdh-deactivated --version 1 --peer made/ecdh-p256.peer --out agreed")
	if !bytes.Equal(s.read("agreed"), s.read("made/ecdh-deactivated.secret")) {
		s.t.Error("the deactivated ECDH version agrees on another secret")
	}
	if stopped := s.run("ca show pki/stopped -o json"); !strings.Contains(stopped, "revoked") {
		s.t.Errorf("the revoked CA is shown as %s", stopped)
	}

	// A restore or the passing of time changes the rest, so it is read from the backup.
	then := s.backupState()
	version := func(name fsm.KeyName, n fsm.Version) *fsm.KeyVersion { return then.KeyRecord(name).VersionRecord(n) }
	use := func(name fsm.KeyName) fsm.VersionUse {
		found, _ := then.Ledger().Record(then.KeyRecord(name).ID).Version(1)
		return found
	}
	stopped, waiting := then.Issuers().Of("pki/stopped"), version("pki/waiting", 2)
	for what, kept := range map[string]bool{
		"the caller who needs a version":   strings.HasSuffix(string(version("life/used", 1).Kept.Caller), "/admin"),
		"the sign-off by name":             version("evidence/named", 1).NamedAt != 0,
		"the condition of the destruction": version("life/retired", 1).DestroyUnlessKept,
		"the late write":                   use("life/written").LateWrite != 0,
		"the rewrap":                       use("evidence/rewrapped").LastRewrap != 0,
		"the stop of the CA":               stopped.StoppedAt != 0 && stopped.Chains[0].Barred,
		"the wait of the CA's version":     waiting.PublishFor == 900*24*time.Hour && waiting.Dates.IssuesAt != 0,
	} {
		if !kept {
			s.t.Errorf("the backup has lost %s", what)
		}
	}
}

func keptFor(v *fsm.KeyVersion, cause fsm.FateCause) bool {
	return v.Kept != nil && v.Kept.Cause == cause
}
