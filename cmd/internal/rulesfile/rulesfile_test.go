package rulesfile

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

const everyField = `
period: 7d
approvers: {group: treasury, count: 2}
rescue: 0x0000000000000000000000000000000000000010
addresses: 100
messages: ["Log in: "]
chains:
  - chain_id: 137
    native: POL
    fees: {per_transaction: 0.10, per_period: 1, data_per_byte: 0.000000000000000001}
    tokens: {USDC: {contract: &usdc 0xa0, decimals: 0}}
    limits:
      - {asset: POL, to: any, per_transaction: 5, per_period: 123456789012345678901234567890.5, approval_after: 0, confirmed_by: a2V5}
      - {asset: USDC, to: [*usdc, 0x0b], per_period: "1"}
    calls: [{contract: *usdc, method: deposit(), approval: true}]
    typed_data: [{contract: *usdc, type: Permit, approval: true}]
    safes: [0x0c]
    max_calldata: 100
`

func TestRulesAreReadAsWritten(t *testing.T) {
	rules, err := Parse([]byte("\ufeff" + strings.ReplaceAll(everyField, "\n", "\r\n")))
	if err != nil {
		t.Fatal(err)
	}
	chain := rules.GetChains()[0]
	limit := chain.GetLimits()[0]
	got := []string{rules.GetRescue(), chain.GetFees().GetPerTransaction(), limit.GetPerPeriod(),
		limit.GetApprovalAfter(), chain.GetSafes()[0]}
	if want := "0x0000000000000000000000000000000000000010 0.10 123456789012345678901234567890.5 0 0x0c"; strings.Join(got, " ") != want {
		t.Errorf("a value has passed through a number: %q", got)
	}
}

func TestPrintedAddressesAreQuoted(t *testing.T) {
	rules, err := Parse([]byte(strings.ReplaceAll(everyField, "0x", "0x"+strings.Repeat("1", 38))))
	if err != nil {
		t.Fatal(err)
	}
	text, err := Format(rules)
	if err != nil || strings.Count(text, `"0x`) != 7 || strings.Contains(text, " 0x") {
		t.Errorf("%v:\n%s", err, text)
	}
}

func TestMistakesInARulesFile(t *testing.T) {
	for _, c := range [][3]string{
		{"period: 7d", "", "period is missing"},
		{"period: 7d", "period: 7", "line 2"},
		{"count: 2", "count: 0", "count of at least 1"},
		{", decimals: 0", "", "needs its decimals"},
		{"approval_after: 0", `approval_after: ""`, "line 13: a value is empty"},
		{"approval_after: 0", "approval_after: ", "no value for approval_after"},
		{"approval_after: 0", "approve_after: 0", "field approve_after not found"},
		{"approval_after: 0", "per_period: 0", "already defined"},
		{"to: any", "to: [[a]]", "not a single one"},
		{"chain_id: 137", "chain_id: 0137", "not a whole number"},
	} {
		if _, err := Parse([]byte(strings.Replace(everyField, c[0], c[1], 1))); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %q: %v, want %s", c[1], err, c[2])
		}
	}
}

func TestAPrivateKeyInADescriptorIsNotSent(t *testing.T) {
	digits := strings.Repeat("9", 100)
	for key, private := range map[string]bool{"xprv" + digits: true, "[0a1b2c3d/48h]Zprv" + digits: true, "xpub6Aprv" + digits: false} {
		_, err := Parse([]byte("period: 1h\ndescriptor: wsh(sortedmulti(2," + key + "/0/*))"))
		if (err != nil) != private || private && strings.Contains(err.Error(), digits) {
			t.Errorf("%.30s: %v", key, err)
		}
	}
}

func FuzzPrintedRulesAreReadAgain(f *testing.F) {
	f.Add([]byte(everyField))
	f.Add([]byte(`{"period": "1h", "chains": [{"fees": {"per_transaction": 1, "per_period": "2"},
		"limits": [{"asset": "BTC", "to": "own"}]}]}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		rules, err := Parse(file)
		if err != nil {
			return
		}
		text, err := Format(rules)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Parse([]byte(text))
		if incomplete := err != nil && strings.Contains(err.Error(), "is empty"); !incomplete && !proto.Equal(again, rules) {
			t.Errorf("%v\nwas printed as\n%s\nand read as %v, %v", rules, text, again, err)
		}
	})
}
