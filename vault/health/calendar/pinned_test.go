package calendar_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/keyinfo/keypin"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// withAddress has a secp256k1 key that has never signed, in a class like the packaged class signing.
func withAddress(t *testing.T, change func(*fsm.Class, *vault.NewKey)) shortKey {
	return withShortKey(t, func(c *fsm.Class, k *vault.NewKey) {
		c.RotateEvery = 90 * aDay
		c.PublishBefore = 2 * aDay
		c.OriginatorPeriod = 365 * aDay
		c.RecipientPeriod = 0
		k.Algorithm = hsm.ECDSASecp256k1
		change(c, k)
	})
}

func (k shortKey) addresses(days time.Duration, want string) {
	k.t.Helper()
	now := calendar.Calendar{State: k.Node("n1").Replica.State(), Now: fsm.TimeOf(time.Now().Add(days * aDay))}
	var got []string
	for e := range now.Within(0) {
		if strings.Contains(e.Command(), "key rotate") && fsm.HasAddress(now.State.KeyRecord("k").Algorithm) {
			k.t.Errorf("%s advises a rotation", e.Kind)
		}
		if e.Alert == calendar.AddressesEnding {
			got = append(got, fmt.Sprintf("%s %s v%d", e.Kind, e.Key(), e.Version))
		}
	}
	if slices.Sort(got); strings.Join(got, ", ") != want {
		k.t.Errorf("on day %d: %q, want %q", days, got, want)
	}
}

func TestEachDateOfAnAddressIsAnnounced(t *testing.T) {
	k := withAddress(t, func(c *fsm.Class, _ *vault.NewKey) { c.DataLifetime = aDay })
	k.addresses(59, "")
	k.addresses(61, "address-change k v1")
	if _, _, err := k.Node("n1").Keys.Rotate(t.Context(), k.Admin, vaulttest.Request(), "k", time.Time{}, false); err != nil {
		t.Fatal(err)
	}
	k.addresses(59, "")
	k.addresses(334, "address-change k v2")
	k.addresses(336, "address-change k v2, address-end k v1, address-end k v2")

	k.Propose(fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "rotation", Value: "refused"}}})
	k.addresses(61, "address-change k v2")
	k.Propose(fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{keypin.Acceptance}})
	k.addresses(336, "")
}

func TestAcceptingRotationDoesNotHideTheEndOfAKey(t *testing.T) {
	k := withAddress(t, func(c *fsm.Class, k *vault.NewKey) {
		c.PublishBefore = 0
		k.Labels = []fsm.Label{keypin.Acceptance}
	})
	k.addresses(334, "")
	k.addresses(336, "address-end k v1")
}

func TestOtherCurvesHaveNoAddress(t *testing.T) {
	withAddress(t, func(_ *fsm.Class, k *vault.NewKey) { k.Algorithm = hsm.ECDSAP256 }).addresses(336, "")
}
