package calendar_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// shortKey is a cluster with one key of short periods.
type shortKey struct {
	*vaulttest.Cluster
	t  *testing.T
	id fsm.KeyID
}

const aDay = 24 * time.Hour

func withShortKey(t *testing.T, change func(*fsm.Class, *vault.NewKey)) shortKey {
	c := vaulttest.Start(t, "n1")
	class := fsm.Class{
		Name: "short", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: aDay,
		RotateEvery: 7 * aDay, OriginatorPeriod: 14 * aDay, RecipientPeriod: 28 * aDay,
	}
	key := vault.NewKey{Name: "k", Class: "short", Algorithm: hsm.AES256GCM}
	change(&class, &key)
	c.Propose(fsm.CreateClass{Class: class})
	k, _, err := c.Node("n1").Keys.Create(t.Context(), c.Admin, vaulttest.Request(), key)
	if err != nil {
		t.Fatal(err)
	}
	return shortKey{c, t, k.ID}
}

func (k shortKey) use() {
	k.Propose(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: k.id, Version: 1, At: fsm.TimeOf(time.Now())}}})
}

func (k shortKey) announced(after time.Duration, want string) {
	k.t.Helper()
	all := calendar.Calendar{State: k.Node("n1").Replica.State(), Now: fsm.TimeOf(time.Now().Add(after))}.Announced()
	if got := strings.Join(slices.Sorted(maps.Keys(all)), " "); got != want {
		k.t.Errorf("announced: %q, want %q", got, want)
	}
}

func TestOnlyAVersionThatMayBeNeededIsAnnounced(t *testing.T) {
	const both = "decryption-ending versions-ending"
	for name, c := range map[string]struct {
		change       func(*fsm.Class, *vault.NewKey)
		unused, used string
	}{
		"ordinary":               {func(*fsm.Class, *vault.NewKey) {}, "", both},
		"finished in time":       {func(c *fsm.Class, _ *vault.NewKey) { c.DataLifetime = 6 * aDay }, "", ""},
		"finished in between":    {func(c *fsm.Class, _ *vault.NewKey) { c.DataLifetime = 10 * aDay }, "", "versions-ending"},
		"without a next version": {func(_ *fsm.Class, k *vault.NewKey) { k.Algorithm = hsm.Ed25519 }, "versions-ending", "keys-ending"},
		"anyone can encrypt": {
			func(_ *fsm.Class, k *vault.NewKey) { k.Algorithm = "ml-kem-768" },
			"decryption-ending keys-ending", "decryption-ending keys-ending",
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := withShortKey(t, c.change)
			k.announced(0, c.unused)
			k.use()
			k.announced(0, c.used)
		})
	}
}

func TestAVersionThatIsStillWrittenWithGetsAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		lifetime time.Duration
		idle     string
	}{
		"ordinary":         {0, "versions-ending"},
		"finished in time": {aDay, ""},
	} {
		t.Run(name, func(t *testing.T) {
			k := withShortKey(t, func(class *fsm.Class, key *vault.NewKey) {
				class.RecipientPeriod = 0
				class.DataLifetime = c.lifetime
				key.Algorithm = hsm.HMACSHA256
			})
			k.use()
			if _, _, err := k.Node("n1").Keys.Rotate(t.Context(), k.Admin, vaulttest.Request(), "k", time.Time{}, false); err != nil {
				t.Fatal(err)
			}
			k.announced(0, c.idle)
			now := fsm.TimeOf(time.Now())
			k.Propose(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: k.id, Version: 1, At: now, WroteAt: now}}})
			k.announced(0, "versions-ending-in-use")
			k.announced(13*aDay, "versions-ending-in-use")
		})
	}
}

func TestTheLimitOfVersionsIsListedLongBefore(t *testing.T) {
	k := withShortKey(t, func(c *fsm.Class, _ *vault.NewKey) { c.RotateEvery = aDay })
	state := k.Node("n1").Replica.State()
	limit := state.KeyRecord("k").CreatedAt.Add(1000 * aDay)
	isLimit := func(e calendar.Entry) bool { return e.Kind == calendar.VersionLimit && e.At == limit }
	for within, want := range map[time.Duration]bool{999 * aDay: false, 1001 * aDay: true} {
		all := slices.Collect(calendar.Calendar{State: state, Now: state.Time()}.Within(within))
		if slices.ContainsFunc(all, isLimit) != want {
			t.Errorf("within %s: %+v", within, all)
		}
	}
}
