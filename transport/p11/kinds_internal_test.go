package p11

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A key on the token that cannot sign breaks every program that takes the first key.
func TestTheTokenOffersOnlyKindsThatSign(t *testing.T) {
	active := []*vaultpb.KeyVersion{{Version: 1, State: "active"}}
	for _, name := range append(fsm.KindNames(), "of-a-later-release") {
		is := fsm.KindNamed(name)
		got := len(offered(&vaultpb.Key{Kind: name, Versions: active})) > 0
		if got != is.IsVisibleTo(fsm.ProtocolPKCS11) || got && !is.Allows(fsm.OpSign) {
			t.Errorf("%s is offered: %t", name, got)
		}
	}
}
