package tron

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// The types of contracts that only a rescue signs.
const (
	unstakeV1Type = 12
	rewardsType   = 13
	unstakeType   = 55
	withdrawType  = 56
)

// rescueContracts can credit only their owner_address.
var rescueContracts = map[uint64]schema{
	unstakeV1Type: {"UnfreezeBalanceContract", map[protowire.Number]field{
		1: blob("owner_address"), 10: number("resource"), 15: blob("receiver_address"),
	}},
	rewardsType: {"WithdrawBalanceContract", map[protowire.Number]field{1: blob("owner_address")}},
	unstakeType: {"UnfreezeBalanceV2Contract", map[protowire.Number]field{
		1: blob("owner_address"), 2: number("unfreeze_balance"), 3: number("resource"),
	}},
	withdrawType: {"WithdrawExpireUnfreezeContract", map[protowire.Number]field{1: blob("owner_address")}},
}

var resources = map[uint64]string{0: "BANDWIDTH", energy: "ENERGY", 2: "TRON_POWER"}

var _ chain.PartialRescuer = Chain{}

// LeftBehind implements chain.PartialRescuer.
func (Chain) LeftBehind() string {
	return "TRC-10 tokens, NFTs, deposits in contracts, or the funds of an account that needs a Permission_id"
}

// reclaims reports whether the transaction is a step that only a rescue may take to free the wallet's own TRX. A stake cannot be unstaked
// while it is delegated, and an attacker who has the key can delegate it to anyone, so a rescue takes back every delegation.
func (t *transaction) reclaims(own bool) bool {
	_, is := rescueContracts[t.contract]
	return is || t.contract == undelegateType && (!own || t.body.numbers["resource"] != energy)
}

// reclamation is a transfer without payments, because nothing leaves the wallet. Replicas of every release with Tron accept that in a
// rescue. Approvers sign its detail, so the wording must not change.
func (t *transaction) reclamation() (fsm.Transfer, error) {
	resource, known := resources[t.body.numbers["resource"]]
	if !known {
		return fsm.Transfer{}, fmt.Errorf("%s has the unknown resource %d", t.body.name, t.body.numbers["resource"])
	}
	var does string
	switch t.contract {
	case unstakeType:
		does = fmt.Sprintf("unstake %s staked for %s", inTRX(t.body.numbers["unfreeze_balance"]), resource)
	case unstakeV1Type:
		does = "unstake all TRX of Stake 1.0 staked for " + resource
	case undelegateType:
		does = fmt.Sprintf("take back the %s of %s", resource, inTRX(t.body.numbers["balance"]))
	case withdrawType:
		does = "withdraw the unstaked TRX to the sender"
	case rewardsType:
		does = "withdraw the voting rewards to the sender"
	}
	if len(t.body.blobs["receiver_address"]) > 0 {
		receiver, err := t.body.address("receiver_address")
		if err != nil {
			return fsm.Transfer{}, err
		}
		does += ", delegated to " + receiver.String()
	}
	return fsm.Transfer{Kind: fsm.KindTransfer, From: t.owner.String(), Method: t.body.name, Details: []string{does}, Memo: t.memo}, nil
}

func inTRX(sun uint64) string {
	return strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%d.%06d", sun/1e6, sun%1e6), "0"), ".") + " TRX"
}
