package tron_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

func inRescue(raw []byte) chain.Request {
	return chain.Request{Transaction: request(raw, "").Transaction, Rescue: true}
}

func TestOnlyARescueUnstakes(t *testing.T) {
	for does, c := range map[string]struct {
		kind   uint64
		name   string
		fields []byte
	}{
		"unstake 1000 TRX staked for ENERGY":             {55, "UnfreezeBalanceV2Contract", append(number(2, 1e9), number(3, 1)...)},
		"unstake 0.05 TRX staked for BANDWIDTH":          {55, "UnfreezeBalanceV2Contract", number(2, 50_000)},
		"withdraw the unstaked TRX to the sender":        {56, "WithdrawExpireUnfreezeContract", nil},
		"withdraw the voting rewards to the sender":      {13, "WithdrawBalanceContract", nil},
		"unstake all TRX of Stake 1.0 staked for ENERGY": {12, "UnfreezeBalanceContract", number(10, 1)},
		"take back the BANDWIDTH of 2 TRX, delegated to " + shop: {
			58, "UnDelegateResourceContract", append(number(3, 2e6), blob(4, shopBytes)...),
		},
	} {
		b := raw(contract(c.kind, c.name, owner, c.fields))
		fails(t, request(b, ""), c.name, true)
		d, err := wallet.Decode(inRescue(b))
		want := fsm.Transfer{Kind: fsm.KindTransfer, From: first, Method: c.name, Details: []string{does}}
		if diff := cmp.Diff(want, d.Command.Transfer); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", does, err, diff)
		}
		fails(t, inRescue(raw(contract(c.kind, c.name, blob(1, shopBytes), c.fields))), "owner_address is "+shop, false)
	}
	fails(t, inRescue(raw(contract(55, "UnfreezeBalanceV2Contract", owner, number(3, 9)))), "unknown resource 9", false)
	fails(t, inRescue(raw(contract(54, "FreezeBalanceV2Contract", owner, number(2, 1)))), "only pays", true)
	fails(t, inRescue(delegation()), "only to the wallet's own addresses", true)
}
