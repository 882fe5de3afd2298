package tron_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// paymentJSON has both forms of one transaction.
var paymentJSON = fmt.Sprintf(`{"raw_data": {"contract": [{"type": "TransferContract", "parameter": {
	"type_url": "type.googleapis.com/protocol.TransferContract", "value": {"amount": 5, "owner_address": %q, "to_address": %q}}}],
	"ref_block_bytes": "6162", "ref_block_hash": "3132333435363738", "expiration": 1798761660000}, "raw_data_hex": "%x"}`,
	first, shop, raw(payment))

func warns(t *testing.T, r chain.Request, want string) {
	t.Helper()
	d, err := wallet.Decode(r)
	if got := d.Contradiction + strings.Join(d.Warnings, "\n"); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s: got %q and %v, want %q", r.Transaction, got, err, want)
	}
}

func TestAnEditOfRawDataIsNoticed(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{shop, fmt.Sprintf("%X", shopBytes), ""},
		{`: 5`, `: "5"`, ""},
		{`"type": "TransferContract"`, `"type": 1, "Permission_id": 0`, ""},
		{`"expiration"`, `"data": null, "fee_limit": 0, "expiration"`, ""},
		{shop, second, "in the contract's to_address,"},
		{`: 5`, `: 6`, "in the contract's amount,"},
		{`"amount": 5,`, ``, "in the contract's amount,"},
		{`1798761660000`, `1798761760000`, "in expiration,"},
		{`"expiration"`, `"data": "3137", "fee_limit": 1, "expiration"`, "in data, fee_limit,"},
		{`"type"`, `"Permission_id": 2, "type"`, "in Permission_id,"},
		{`"TransferContract"`, `"TransferAssetContract"`, "in type,"},
		{`protocol.Transfer`, `protocol.Other`, "in type_url,"},
		{`"value"`, `"other"`, "in parameter,"},
		{`[{`, `[{}, {`, "in contract,"},
	} {
		text := strings.Replace(paymentJSON, c.before, c.after, 1)
		warns(t, chain.Request{Transaction: []byte(text)}, c.want)
		warns(t, chain.Request{Transaction: []byte(`{"transaction": ` + text + `}`)}, c.want)
	}
}

func TestATokenTransferWithoutAFeeLimitGetsAWarning(t *testing.T) {
	warns(t, request(call(blob(4, toShop)), ""), "no fee_limit")
	warns(t, request(append(call(blob(4, toShop)), number(18, 99)...), ""), "")
}
