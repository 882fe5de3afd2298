package main

import (
	"os"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// level4Works uses what a release stored from feature level 4 on, on a node that serves its corpus.
func (s *shell) level4Works() {
	s.prints("class show protected --field protect_in_use", "2160h")
	s.prints("class show late --field protect_in_use", "720h") // after a restore, it comes from the increment
	s.prints("key show held -o json", `"deactivated_by_command":true`)

	// A restore removes holds and overrides, because every destruction must then be ordered again.
	then := s.backupState()
	if held := then.KeyRecord("held").VersionRecord(1).Held; held == nil || held.Cause != fsm.BecauseAsked {
		s.t.Errorf("in the backup, the hold of the destruction is %v", held)
	}
	if !then.KeyRecord("overridden").VersionRecord(1).InUseOverridden {
		s.t.Error("in the backup, the destruction has lost its override")
	}

	s.prints("wallet history tron -o json", `"expires_at":"2025-`)
	s.prints("wallet history solana -o json", `"blockhash":"1111111111111111111111111111111b"`)
	s.prints("key show copied -o json", "arn:aws:kms:eu-west-2:111122223333:key/")
	s.prints("key public ecdsa-p256 --jwks", string(s.read("made/ecdsa-p256.jwks")))
}

// dropArchivedUses removes the closed files of the usage log, as archiving does. A node that cannot read its usage summary
// rebuilds it from those files, which would hide the loss.
func (s *shell) dropArchivedUses() {
	files := s.glob("data/usage/*.seg")
	for _, file := range files[:len(files)-1] {
		s.check(os.Remove(s.path(file)))
	}
}

// callersAreRemembered must run before the test itself uses the key.
func (s *shell) callersAreRemembered() {
	callers := func(text []byte) []*vaultpb.VersionCaller {
		var reply vaultpb.ListDependantsReply
		s.check(protojson.Unmarshal(text, &reply))
		return reply.GetItems()[0].GetCallers()
	}
	want := callers(s.read("log/data.dependants"))
	got := callers([]byte(s.run("key dependants data --version 1 -o json")))
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" || len(got) == 0 {
		s.t.Errorf("the usage summary names other callers than in the release:\n%s", diff)
	}
}
