package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// treasury follows an approver through two transfers and a change of rules, and an administrator through the usage log.
func treasury(t *testing.T, c *rig.Cluster) {
	c.Run(t, `usdc=0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48 supplier=5aaeb6053f3e94c9b9a09f33669435e7ef1beaed
		cat >payouts.yaml <<-EOF
		{period: 24h, chains: [{chain_id: 1, fees: {per_transaction: "0.02", per_period: "1"}, tokens: {USDC: {contract: "$usdc", decimals: 6}},
		 limits: [{asset: ETH, to: any, per_period: "20", approval_after: "10"},
		  {asset: USDC, to: any, per_period: "2000000", approval_after: "500000"}]}]}
		EOF
		conclave wallet create treasury/payouts --chain ethereum --rules payouts.yaml
		pay() { echo "{\"chainId\": 1, \"nonce\": $1, \"gas\": 60000, \"gasPrice\": 1000000000, $2}" >tx.json
			conclave wallet sign treasury/payouts --transaction tx.json --reason "$3" || true; }
		ether() { echo "\"to\": \"0x$supplier\", \"value\": \"${1}000000000000000000\""; }
		dollars() { printf '"to": "%s", "data": "0xa9059cbb%024d%s%064x"' $usdc 0 $2 ${1}000000; }
		pay 0 "$(ether 4)" ""
		pay 1 "$(dollars 350000 $supplier)" ""
		pay 2 "$(ether 7)" "invoice 2291 for hosting"
		pay 3 "$(dollars 1000000 6666666666666666666666666666666666666666)" "settlement with the new exchange"
		pay 4 "$(ether 30)" ""
		sed s/2000000/5000000/ payouts.yaml >wider.yaml
		conclave wallet set-rules treasury/payouts --rules wider.yaml --reason "the end of the year" || true`)
	alice := locally(t, c, "conclave console --identity "+secret(c, "alice.custodian"))
	alice.Click("Approvals")
	await(alice, "Pay 7 ETH on Ethereum to 0x5aAe…eAed", "yes, the wallet signed", "“invoice 2291 for hosting”")
	look(alice, "transfers")
	alice.Click("Pay 1,000,000 USDC on Ethereum to 0x6666…6666")
	await(alice, "no (searched the wallet's whole history of 2 transactions)", "and 650,000 after this request")
	var copied string // the groups of an address are not divided by spaces
	if alice.Eval(`getSelection().selectAllChildren(document.querySelector(".address")), String(getSelection())`, &copied); len(copied) != 42 {
		t.Errorf("the address is copied as %q", copied)
	}
	alice.Eval(`getSelection().removeAllRanges()`, nil)
	approvesOnAPhone(t, alice)
	look(alice, "transfer")
	alice.Click("Approvals")
	alice.Click("Change the rules of wallet treasury/payouts")
	alice.Await("per period changes from 2,000,000 to 5,000,000")
	approvesOnAPhone(t, alice)
	look(alice, "rules")

	b := administrator(t, c, c.Nodes[0])
	look(b, "first-page")
	b.Open(address(c.Nodes[0]) + "wallet?name=treasury/payouts")
	b.Await("1,650,000 of 2,000,000 remains")
	look(b, "limits")
	b.Click("Its key")
	await(b, "Uses and refusals", "2 uses")
	look(b, "chart")
	b.Click("Show them in the usage log")
	b.Await("it has spent 4 of its limit of 20 in the last 24")
	look(b, "usage")
}
