package offline

import (
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

// reread returns what this package reads from the product's record.
func reread[Ours, Products any](record Products) (read Ours) { // any: both are structs with CBOR tags
	checked(0, cbor.Unmarshal(checked(cbor.Marshal(record)), &read))
	return read
}

func TestKeysAreStoppedAsInTheCluster(t *testing.T) {
	team, locked := fsm.Label{Name: "team", Value: "web"}, func(s fsm.Selector) fsm.Cluster {
		return fsm.Cluster{Lockdowns: []fsm.Lockdown{{Selector: s}}}
	}
	keys := []fsm.Key{
		{}, {Class: "cards"}, {CreatedAt: 20}, {ReleasedAt: 6}, {HeldAt: 7, ReleasedAt: 6}, {Labels: []fsm.Label{team}},
		{Labels: []fsm.Label{{Name: "team", Value: "web,db"}}}, {Labels: []fsm.Label{{Name: fsm.UsersLabel, Value: "ada, bob"}}},
		{Owner: "spiffe://c/user/bob"}, {Owner: "spiffe://c/user/jimbob"}, {Owner: "spiffe://c/administrator/ada"},
		{Owner: "spiffe://c/foreign/corp/Eve"},
	}
	for _, cluster := range []fsm.Cluster{
		{Hold: &fsm.Hold{Index: 5, Since: 10}}, {Hold: &fsm.Hold{Index: 5, Since: 10, Named: true}},
		{Hold: &fsm.Hold{Index: 5, Since: 10, Classes: []string{"cards"}, Labels: []fsm.Label{team}}},
		locked(fsm.Selector{Class: "cards"}), locked(fsm.Selector{Label: team}), locked(fsm.Selector{Owner: "bob"}),
		locked(fsm.Selector{Owner: "administrator/ada"}), locked(fsm.Selector{Owner: "corp/eve"}),
		locked(fsm.Selector{Label: fsm.Label{Name: fsm.UsersLabel, Value: "bob"}}),
	} {
		cluster.FeatureLevel = fsm.FeatureLevel
		stops, stopped := Stops{cluster: reread[clusterRecord](cluster)}, 0
		for _, k := range keys {
			want := cluster.Hold.Holds(&k) || cluster.Lockdown(&k) != nil
			if got := stops.OfKey(new(reread[Key](k))); (got != "") != want {
				t.Errorf("under %+v and %+v, the key %+v is %q", cluster.Hold, cluster.Lockdowns, k, got)
			}
			if want {
				stopped++
			}
		}
		if stopped == 0 {
			t.Errorf("%+v and %+v stop no key", cluster.Hold, cluster.Lockdowns)
		}
	}
}

func TestARecipientPeriodStopsOnlyDecryption(t *testing.T) {
	v := reread[Version](fsm.KeyVersion{State: fsm.StateDeactivated, Dates: &fsm.Dates{ProcessingEndedAt: 1}})
	for algorithm, want := range map[string]bool{"aes-256-gcm": true, "rsa-2048-oaep": true, "rsa-2048": false, "hmac-sha256": false} {
		if got := (Stops{}).OfVersion(&Key{Algorithm: algorithm}, v); (got != "") != want {
			t.Errorf("%s: got %q", algorithm, got)
		}
	}
}

func TestAMovedKeyIsRead(t *testing.T) {
	k := reread[Key](fsm.Key{Move: &fsm.Move{Source: "source", Complete: true}, NoRotation: true})
	if k.Move.Source != "source" || !k.NoRotation {
		t.Errorf("got %+v", k)
	}
}
