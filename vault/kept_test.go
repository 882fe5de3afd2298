package vault_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// aging is a cluster in virtual time. Its key k has two versions, and app has written with the first.
type aging struct {
	*vaulttest.Cluster
	t    *testing.T
	app  policy.Principal
	data vault.Ciphertext
}

func withAging(t *testing.T, class fsm.Class, algorithm hsm.Algorithm, test func(*aging)) {
	synctest.Test(t, func(t *testing.T) {
		a := &aging{Cluster: vaulttest.Start(t, "n1", "n2"), t: t}
		class.Name = "aging"
		class.Lease = fsm.LeaseLeased
		class.UsageLog = fsm.UsageBuffered
		class.MinDestroyWait = 24 * time.Hour
		a.Propose(fsm.CreateClass{Class: class})
		a.app = a.Client(fsm.RoleUser, "app")
		key := vault.NewKey{Name: "k", Algorithm: algorithm, Class: class.Name, Labels: []fsm.Label{{Name: "users", Value: "app"}}}
		_, _, err := a.Node("n1").Keys.Create(t.Context(), a.Admin, vaulttest.Request(), key)
		a.must(err)
		if algorithm == hsm.AES256GCM {
			a.data = a.write(0)
		}
		_, _, err = a.Node("n1").Keys.Rotate(t.Context(), a.Admin, vaulttest.Request(), "k", time.Time{}, false)
		a.must(err)
		a.swept()
		test(a)
	})
}

func (a *aging) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

// crypto is a follower's, so that the leader knows only what is reported.
func (a *aging) crypto() *vault.Crypto { return a.Node("n2").Crypto }

func (a *aging) state() *fsm.State { return a.Node("n1").Replica.State() }

func (a *aging) first() *fsm.KeyVersion { return a.state().KeyRecord("k").VersionRecord(1) }

func (a *aging) swept() { time.Sleep(guard.SweepEvery + time.Second) }

func (a *aging) write(n fsm.Version) vault.Ciphertext {
	a.t.Helper()
	out, err := a.crypto().Encrypt(a.t.Context(), a.app, "k", vault.Plaintext{Bytes: []byte("data"), Version: n})
	a.must(err)
	time.Sleep(time.Second)
	return vault.Ciphertext{Bytes: out.Bytes}
}

func (a *aging) read() {
	a.t.Helper()
	_, err := a.crypto().Decrypt(a.t.Context(), a.app, "k", a.data)
	a.must(err)
}

func (a *aging) signOff() uses.SignedOff {
	a.t.Helper()
	out, err := a.Node("n1").Dependants.SignOff(a.t.Context(), a.Admin, vaulttest.Request(), fsm.SignOff{Name: "k", Below: 2}, false)
	a.must(err)
	return out
}

// warning returns what a caller who oversees the key is told by versions-kept.
func (a *aging) warning(who policy.Principal) string {
	all := alert.ForTeam(a.state(), a.state().Time(), who)
	if i := slices.IndexFunc(all, func(one alert.Alert) bool { return one.Name == "versions-kept" }); i >= 0 {
		return all[i].What
	}
	return ""
}

func (a *aging) lead(name string, scope fsm.Scope) policy.Principal {
	lead := a.Client(fsm.RoleUser, name)
	rule := fsm.Rule{Who: fsm.WhoOf(lead.ID), Actions: []string{string(fsm.RoleOfficer)}, Scope: scope}
	a.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
	return lead
}

func TestALateReadKeepsAVersionAndWarns(t *testing.T) {
	withAging(t, fsm.Class{DataLifetime: time.Hour}, hsm.AES256GCM, func(a *aging) {
		time.Sleep(55 * time.Minute)
		a.app = a.Client(fsm.RoleUser, "app") // a certificate lasts an hour
		a.read()                              // the next read is therefore not due for a report
		a.swept()
		if kept := a.first().Kept; kept != nil {
			a.t.Fatalf("a read within the lifetime keeps it: %+v", kept)
		}
		time.Sleep(6 * time.Minute)
		a.read()
		a.swept()
		lead, other := a.lead("lead", "k"), a.lead("other", "elsewhere")
		if got := a.warning(lead); !strings.HasSuffix(got, "(k version 1 read after its data lifetime by app)") {
			a.t.Errorf("the lead is told %q", got)
		}
		if got := a.warning(other); got != "" {
			a.t.Errorf("another team's lead is told %q", got)
		}
		sent := alert.Describe("versions-kept", alert.Facts{State: a.state()})
		if sent == "" || strings.Contains(sent, "app") || strings.Contains(sent, "k version") {
			a.t.Errorf("receivers are told %q", sent)
		}
		// Another node has raised the alert, and the one that is called has not checked yet, or has just restarted.
		for _, own := range [][]alert.Alert{nil, {{Name: "versions-kept", What: sent}}} {
			merged := alert.ForCaller(a.state(), a.Admin, []alert.Alert{{Name: "versions-kept", What: sent}}, own)
			if got := merged[0].What; got != sent+" (k version 1 read after its data lifetime by app)" {
				a.t.Errorf("with %v raised here, an administrator is told %q", own, got)
			}
		}
		if out := a.signOff(); len(out.Versions) != 0 || len(out.Skipped) != 1 || out.Skipped[0].Cause != fsm.BecauseRead {
			a.t.Errorf("a range: %+v", out)
		}
		a.Propose(fsm.WithdrawSignOff{Name: "k", Version: 1})
		if got := a.warning(lead); got != "" {
			a.t.Errorf("after the confirmation, the lead is told %q", got)
		}
	})
}

func TestARangeSkipsAPinnedWriteUntilARewrap(t *testing.T) {
	withAging(t, fsm.Class{}, hsm.AES256GCM, func(a *aging) {
		late := a.write(1)
		a.read()
		if out := a.signOff(); len(out.Versions) != 0 || len(out.Skipped) != 1 || out.Skipped[0].Cause != fsm.BecauseWritten {
			a.t.Fatalf("after the write: %+v", out)
		}
		_, _, err := a.crypto().Rewrap(a.t.Context(), a.app, "k", late, 0)
		a.must(err)
		if out := a.signOff(); len(out.Skipped) != 0 || !a.first().SignedOff() {
			a.t.Errorf("after the rewrap: %+v", out)
		}
	})
}

// The class does not protect versions in use, and the ledger has just heard of another attempt.
func TestAnAttemptHoldsAJobsDestructionAtOnce(t *testing.T) {
	withAging(t, fsm.Class{}, hsm.AES256GCM, func(a *aging) {
		attempt := func() {
			call := misuse.Call{Caller: a.app, Action: fsm.OpEncrypt, Key: "k", Versions: []fsm.Version{1}, Err: guard.ErrKeyState}
			a.Node("n2").Misuse.Observe(call)
			time.Sleep(time.Second)
		}
		a.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDeactivate, Reason: "idle"})
		attempt()
		a.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, UnlessKept: true})
		attempt()
		if v := a.first(); !v.DestroyAt.IsZero() || v.Kept == nil || v.Kept.Caller != a.app.ID {
			a.t.Errorf("it is destroyed at %s, and kept for %+v", v.DestroyAt, v.Kept)
		}
	})
}

func TestADeactivatedVersionAgreesLikeItDecapsulates(t *testing.T) {
	class := fsm.Class{OriginatorPeriod: time.Hour, RecipientPeriod: 2 * time.Hour}
	withAging(t, class, hsm.ECDHP256, func(a *aging) {
		peer := other(a.t, hsm.ECDHX25519)
		agree := func(reason string) ([]byte, error) {
			out, err := a.crypto().Agree(a.t.Context(), a.Admin, "k", 1, peer, reason)
			return out.Bytes, err
		}
		secret, err := agree("")
		a.must(err)
		a.swept()
		if at := a.first().WrittenAt; !at.IsZero() {
			a.t.Errorf("an agreement counts as a write at %s", at)
		}
		for _, step := range []struct {
			wait    time.Duration
			reason  string
			refusal error
		}{{time.Hour, "", nil}, {time.Hour, "", guard.ErrKeyState}, {0, "an old archive", nil}} {
			time.Sleep(step.wait + time.Minute) // the scheduler applies the date
			again, err := agree(step.reason)
			if a.first().State != fsm.StateDeactivated || !errors.Is(err, step.refusal) || (err == nil && !bytes.Equal(again, secret)) {
				a.t.Errorf("%+v: the version is %s: %v", step, a.first().State, err)
			}
		}
	})
}

func TestTheCalendarHasTheDatesOfAVersionsFate(t *testing.T) {
	class := fsm.Class{OriginatorPeriod: 100 * time.Hour, DataLifetime: time.Hour, ProtectInUse: time.Hour, AutoDestroy: time.Hour}
	withAging(t, class, hsm.AES256GCM, func(a *aging) {
		s := a.state()
		fate := s.Schedule().Fates(s.KeyRecord("k"), s.Time())[0]
		got := map[calendar.Kind]fsm.Time{}
		for e := range (calendar.Calendar{State: s, Now: s.Time()}).Within(200 * time.Hour) {
			if e.Name == "k" && e.Version == 1 {
				got[e.Kind] = e.At
			}
		}
		want := map[calendar.Kind]fsm.Time{calendar.EndOfUse: fate.StopsAt, calendar.Destruction: fate.DestroyAt}
		if !maps.Equal(got, want) {
			a.t.Errorf("the calendar has %v, want %v", got, want)
		}
		time.Sleep(time.Until(fate.StopsAt.Time()) - time.Second)
		before := a.first().State
		time.Sleep(5 * time.Second)
		if v := a.first(); before != fsm.StateActive || v.DestroyAt.Sub(fate.DestroyAt).Abs() > 5*time.Second {
			a.t.Errorf("it was %s before its date, and is destroyed at %s; its fate was %+v", before, v.DestroyAt, fate)
		}
	})
}

// withWaitingVersion has a class schedule the destruction of version 1, which only a sign-off has finished.
func withWaitingVersion(t *testing.T, test func(*aging)) {
	withAging(t, fsm.Class{ProtectInUse: time.Hour, AutoDestroy: time.Hour}, hsm.AES256GCM, func(a *aging) {
		a.signOff()
		time.Sleep(time.Hour + time.Minute)
		if v := a.first(); v.DestroyAt.IsZero() {
			a.t.Fatalf("version 1 is %s", v.State)
		}
		test(a)
	})
}

func TestASearchThatHoldsADestructionKeepsTheVersion(t *testing.T) {
	withWaitingVersion(t, func(a *aging) {
		a.Node("n2").Misuse.Observe(misuse.Call{Caller: a.app, Action: fsm.OpDecrypt, Key: "k", Versions: []fsm.Version{1}, Searched: true})
		out := a.signOff() // the leader collects the report first
		if len(out.Versions) != 0 || len(out.Skipped) != 1 || out.Skipped[0].Cause != fsm.BecauseAsked {
			a.t.Errorf("the next range: %+v", out)
		}
		if v := a.first(); v.Held == nil || v.Kept == nil || v.Kept.Caller != a.app.ID {
			a.t.Errorf("it is held for %+v, and kept for %+v", v.Held, v.Kept)
		}
	})
}

func TestARangeSkipsAVersionThatIsHeldAndNotKept(t *testing.T) {
	withWaitingVersion(t, func(a *aging) {
		late := fsm.UsedVersion{Key: a.state().KeyRecord("k").ID, Version: 1, Searched: true}
		a.must(a.Node("n2").Control.Tell(a.t.Context(), fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{late}}))
		if out := a.signOff(); len(out.Versions) != 0 || len(out.Skipped) != 1 || a.first().Held == nil {
			a.t.Errorf("the range: %+v; the hold is %+v", out, a.first().Held)
		}
	})
}

func TestOnlyAStaleMACIsAWarning(t *testing.T) {
	class := fsm.Class{DataLifetime: time.Hour, ProtectInUse: time.Hour, AutoDestroy: time.Hour}
	withAging(t, class, hsm.HMACSHA256, func(a *aging) {
		time.Sleep(2*time.Hour + time.Minute)
		app := a.Client(fsm.RoleUser, "app")
		wantOpen := func(call misuse.Call, wantCritical, wantWarnings int) {
			a.t.Helper()
			call.Key, call.Versions = "k", []fsm.Version{1}
			a.Node("n2").Misuse.Observe(call)
			time.Sleep(10 * time.Second)
			if critical, warning := a.Node("n1").Misuse.Tallies(a.Admin); critical.Open != wantCritical || warning.Open != wantWarnings {
				a.t.Fatalf("after %+v, %d events are critical and %d are warnings", call, critical.Open, warning.Open)
			}
		}
		wantOpen(misuse.Call{Caller: app, Action: fsm.OpVerifyMAC, Searched: true}, 0, 1)
		for i := range fsm.MaxOwnMisuses { // no flood of them is folded into a critical record
			wantOpen(misuse.Call{Caller: a.Client(fsm.RoleUser, fmt.Sprint("app", i)), Action: fsm.OpVerifyMAC, Searched: true}, 0, min(i+2, 10))
		}
		if a.first().DestroyAt.IsZero() {
			a.t.Fatal("a stale MAC has held the destruction")
		}
		wantOpen(misuse.Call{Caller: app, Action: fsm.OpDecrypt, Searched: true}, 1, 10)
		other := a.Client(fsm.RoleUser, "app0")
		wantOpen(misuse.Call{Caller: other, Action: fsm.OpVerifyMAC, Err: guard.ErrKeyState}, 2, 10)
	})
}

// The steps of one key run one after the other, because each changes the key's revision. None waits for the scheduler's next look.
func TestTheScheduleRetiresAllVersionsOfAKeyAtOnce(t *testing.T) {
	withAging(t, fsm.Class{ProtectInUse: time.Hour, AutoDestroy: 2 * time.Hour}, hsm.AES256GCM, func(a *aging) {
		const versions = 30
		for range versions - 2 {
			_, _, err := a.Node("n1").Keys.Rotate(a.t.Context(), a.Admin, vaulttest.Request(), "k", time.Time{}, false)
			a.must(err)
		}
		_, err := a.Node("n1").Dependants.SignOff(a.t.Context(), a.Admin, vaulttest.Request(), fsm.SignOff{Name: "k", Below: versions}, false)
		a.must(err)
		time.Sleep(2*time.Hour + 3*time.Second)
		for _, v := range a.state().KeyRecord("k").Versions[:versions-1] {
			if v.State != fsm.StateDestroyScheduled {
				a.t.Fatalf("version %d is still %s", v.Version, v.State)
			}
		}
	})
}
