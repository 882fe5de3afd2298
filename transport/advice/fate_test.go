package advice_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheWordsForAVersionsState(t *testing.T) {
	const aes, hmac = "aes-256-gcm", "hmac-sha256"
	ended := &fsm.Dates{ProcessingEndedAt: 1}
	for _, c := range []struct {
		want    string
		key     fsm.Key
		version fsm.KeyVersion
		fate    fsm.Fate
	}{
		{"in use", fsm.Key{Algorithm: aes, Primary: 1}, fsm.KeyVersion{State: fsm.StateActive}, fsm.Fate{}},
		{"in use", fsm.Key{Algorithm: "ecdsa-p256", Issues: fsm.IssuesX509}, fsm.KeyVersion{State: fsm.StateActive}, fsm.Fate{}},
		{"decrypts only unless named", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateActive}, fsm.Fate{}},
		{"decrypts only", fsm.Key{Algorithm: "ecdh-p256"}, fsm.KeyVersion{State: fsm.StateDeactivated}, fsm.Fate{}},
		{"verifies only, kept", fsm.Key{Algorithm: hmac}, fsm.KeyVersion{State: fsm.StateDeactivated}, fsm.Fate{Kept: new(fsm.Keep)}},
		{"deactivated", fsm.Key{Algorithm: "ml-kem-768", PublicOnly: true}, fsm.KeyVersion{State: fsm.StateDeactivated}, fsm.Fate{}},
		{"no longer decrypts", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateDeactivated, Dates: ended}, fsm.Fate{}},
		{"no longer verifies", fsm.Key{Algorithm: hmac}, fsm.KeyVersion{State: fsm.StateDeactivated, Dates: ended}, fsm.Fate{}},
		{"verifies only", fsm.Key{Algorithm: "ed25519"}, fsm.KeyVersion{State: fsm.StateDeactivated, Dates: ended}, fsm.Fate{}},
		{"not yet active", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StatePreActive}, fsm.Fate{}},
		{
			"suspended, goes on 2030-01-01", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateSuspended},
			fsm.Fate{DestroyAt: fsm.TimeOf(keptAt.AsTime()), CallsHold: true},
		},
		{"destruction held", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateDestroyScheduled}, fsm.Fate{}},
		{"being destroyed", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateDestroying}, fsm.Fate{}},
		{"destroyed, compromised", fsm.Key{Algorithm: aes}, fsm.KeyVersion{State: fsm.StateDestroyedCompromised}, fsm.Fate{}},
	} {
		c.version.Version = 1
		c.key.Versions = []fsm.KeyVersion{c.version}
		if got := advice.VersionStanding(fsm.New().State(), &c.key, &c.version, c.fate, 0); got != c.want {
			t.Errorf("%s, %s: %q, want %q", c.key.Algorithm, c.version.State, got, c.want)
		}
	}
}

func TestTheRetirementOfAFolderIsNotBlamedOnTheClass(t *testing.T) {
	v := &vaultpb.KeyVersion{
		Version: 1, State: "destroy-scheduled",
		Finish: &vaultpb.VersionFinish{Finished: true, Statement: "sign-off", WithFolder: true},
		Fate:   &vaultpb.VersionFate{Kind: advice.FateDated, StopsAt: keptAt, DestroyAt: keptAt, WithFolder: true},
	}
	k := &vaultpb.Key{Name: "k", Steps: []*vaultpb.KeyStep{{Step: "retire"}}, Versions: []*vaultpb.KeyVersion{v}}
	interrupted := advice.HeldDestructions(k)
	recalled := advice.Withdrawal(&vaultpb.VersionFinish{WithdrawnAt: keptAt, WithdrawnFor: string(fsm.BecauseRecalled)})
	for _, got := range []string{advice.FateText(v), advice.FinishText(v.GetFinish()), strings.Join(interrupted, ""), recalled} {
		if !strings.Contains(got, "its folder") || strings.Contains(got, "class") {
			t.Error(got)
		}
	}
}

func TestAProtectedVersionShowsTheDatesThatMatter(t *testing.T) {
	fate := &vaultpb.VersionFate{Kind: advice.FateUndated, WaitsFor: "order", ProtectedUntil: keptAt, NeededUntil: keptAt}
	const want = "no date: it stays until someone destroys it; " +
		"its class protects it, so it can be destroyed from 2030-01-01 00:00 UTC at the earliest"
	if got := advice.FateText(&vaultpb.KeyVersion{Fate: fate}); got != want {
		t.Error(got)
	}
}

func TestALateDestructionIsCalledOverdue(t *testing.T) {
	due := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	k := fsm.Key{Algorithm: "aes-256-gcm", Versions: []fsm.KeyVersion{{Version: 1, State: fsm.StateDestroyScheduled}}}
	fate := fsm.Fate{DestroyAt: fsm.TimeOf(due), CallsHold: true}
	for late, want := range map[time.Duration]string{0: "goes on 2020-01-01", 24 * time.Hour: "goes on 2020-01-01, overdue"} {
		if got := advice.VersionStanding(fsm.New().State(), &k, &k.Versions[0], fate, fsm.TimeOf(due.Add(late))); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	at := timestamppb.New(due)
	dated := &vaultpb.VersionFate{Kind: advice.FateDated, StopsAt: at, DestroyAt: at, CallsHold: true}
	text := advice.FateText(&vaultpb.KeyVersion{Fate: dated})
	if !strings.Contains(text, "was due to be destroyed on 2020-01-01") || strings.Contains(text, "before then") {
		t.Error(text)
	}
}
