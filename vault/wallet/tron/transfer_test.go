package tron_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/address/v2/base58"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/tron"
)

// The first two addresses of the phrase of BIP-39's test vectors, and that of the private key 1.
const first, second, shop = "TUEZSdKsoDHQMeZwihtdoBiN46zxhGWYdH", "TSeJkUh4Qv67VNFwY8LaAxERygNdy6NQZK", "TMVQGm1qAQYVdetCeGRRkTWYYrLXuHK2HC"

var (
	wallet, _ = ofPhrase(strings.Repeat("abandon ", 11) + "about")

	owner       = blob(1, fromHex("41c8599111f29c1e1e061265b4af93ea1f274ad78a"))
	secondBytes = fromHex("41b6e708a39781c96bd399c7657780ff9fe9f052a8")
	shopBytes   = fromHex("417e5f4552091a69125d5dfcb7b8c2659029395bdf")
	block       = slices.Concat(blob(1, []byte("ab")), blob(4, []byte("12345678")), number(8, 1798761660000))
	payment     = contract(1, "TransferContract", owner, blob(2, shopBytes), number(3, 5))
	toShop      = fromHex(fmt.Sprintf("a9059cbb%064x%064x", shopBytes[1:], 7))
)

func number(field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), v)
}

func blob(field protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), slices.Concat(parts...))
}

func contract(kind uint64, name string, fields ...[]byte) []byte {
	return slices.Concat(number(1, kind), blob(2, blob(1, []byte("type.googleapis.com/protocol."+name)), blob(2, fields...)))
}

func raw(contract ...[]byte) []byte { return slices.Concat(block, blob(11, contract...)) }

func call(fields ...[]byte) []byte {
	token := blob(2, fromHex("41a614f803b6fd780986a42c78ec9c7f77e6ded13c"))
	return raw(contract(31, "TriggerSmartContract", owner, token, slices.Concat(fields...)))
}

func delegation(more ...[]byte) []byte {
	return raw(contract(57, "DelegateResourceContract", owner, number(2, 1), number(3, 9), blob(4, secondBytes), slices.Concat(more...)))
}

func request(raw []byte, toPath string) chain.Request {
	return chain.Request{Transaction: hex.AppendEncode(nil, raw), ToPath: toPath}
}

func TestWhatATransactionDoes(t *testing.T) {
	pays := func(p fsm.Payment) fsm.Transfer {
		return fsm.Transfer{Kind: fsm.KindTransfer, From: first, Payments: []fsm.Payment{p}}
	}
	noted, lent := pays(fsm.Payment{To: shop, Amount: "5"}), fsm.Delegation{To: second, Staked: "9"}
	noted.Memo = "für 7"
	for name, c := range map[string]struct {
		request chain.Request
		want    fsm.Transfer
		fee     int64 // beside the bandwidth
	}{
		"TRX, whose fee_limit is idle": {request(append(raw(payment), number(18, 99)...), ""), pays(fsm.Payment{To: shop, Amount: "5"}), 1.1e6},
		"a memo":                       {request(slices.Concat(block, blob(10, []byte("für 7")), blob(11, payment)), ""), noted, 2.1e6},
		"a token": {
			request(append(call(blob(4, toShop)), number(18, 99)...), ""), pays(fsm.Payment{Token: usdt, To: shop, Amount: "7"}), 99,
		},
		"a top-up": {
			request(raw(contract(1, "TransferContract", owner, blob(2, secondBytes), number(3, 5))), "0/1"),
			pays(fsm.Payment{To: second, Amount: "5", Own: true}), 1.1e6,
		},
		"a delegation": {request(delegation(), "0/1"), fsm.Transfer{Kind: fsm.KindDelegation, From: first, Delegation: lent}, 0},
		"its end": {
			request(raw(contract(58, "UnDelegateResourceContract", owner, number(2, 1), number(3, 9), blob(4, secondBytes))), "0/1"),
			fsm.Transfer{Kind: fsm.KindUndelegation, From: first, Delegation: lent}, 0,
		},
	} {
		d, err := wallet.Decode(c.request)
		if diff := cmp.Diff(c.want, d.Command.Transfer); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", name, err, diff)
		}
		if fee := d.Command.Fee.Int().Int64() - 1000*int64(d.Command.Size); fee != c.fee || (d.Command.Address == 1) != (c.request.ToPath != "") {
			t.Errorf("%s: a fee of %d, and the address %d", name, fee, d.Command.Address)
		}
	}
}

func fails(t *testing.T, r chain.Request, says string, refused bool) {
	t.Helper()
	if _, err := wallet.Decode(r); err == nil || !strings.Contains(err.Error(), says) || errors.Is(err, chain.ErrRefused) != refused {
		t.Errorf("%v; want %s", err, says)
	}
}

func TestWhatNoWalletSigns(t *testing.T) {
	for says, b := range map[string][]byte{
		`46 ("AccountPermissionUpdateContract")`: raw(contract(46, "AccountPermissionUpdateContract", owner)),
		"method 0x095ea7b3":                      call(blob(4, fromHex("095ea7b3"), toShop[4:])),
		"call_value":                             call(number(3, 1), blob(4, toShop)),
		"call_token_value":                       call(blob(4, toShop), number(5, 1)),
		"token_id":                               call(blob(4, toShop), number(6, 1)),
		"Permission_id":                          raw(payment, number(5, 2)),
		"provider":                               raw(payment, blob(3, []byte("x"))),
		"scripts":                                append(raw(payment), blob(12, []byte("x"))...),
		"auths":                                  slices.Concat(block, blob(9, []byte("x")), blob(11, payment)),
		"UTF-8":                                  slices.Concat(block, blob(10, []byte("\xff")), blob(11, payment)),
		"has lock,":                              delegation(number(5, 1)),
		"lock_period":                            delegation(number(6, 1)),
		"not ENERGY":                             raw(contract(57, "DelegateResourceContract", owner, number(3, 9), blob(4, secondBytes))),
		"only to the wallet's own addresses":     delegation(),
	} {
		fails(t, request(b, ""), says, true)
	}
	for kind := range uint64(100) {
		if !slices.Contains([]uint64{0, 1, 31, 57, 58}, kind) {
			fails(t, request(raw(contract(kind, "TransferContract", owner, blob(2, shopBytes))), ""), "only pays", true)
		}
	}
}

func TestMalformedTransactions(t *testing.T) {
	paying := func(fields ...[]byte) []byte { return raw(contract(1, "TransferContract", fields...)) }
	to, padded := blob(2, shopBytes), slices.Clone(toShop)
	padded[4+11] = 0x42
	for _, c := range []struct {
		says string
		raw  []byte
	}{
		{"canonical", paying(to, owner)},
		{"canonical", paying(owner, to, number(3, 0))},
		{"canonical", paying(owner, to, []byte{0x18, 0x85, 0x00})},
		{"canonical", paying(owner, to, []byte{0x98, 0x00, 0x05})},
		{"canonical", paying(owner, []byte{0x12, 0x95, 0x00}, shopBytes)},
		{"canonical", slices.Concat(blob(11, payment), block)},
		{"canonical", slices.Concat(block, blob(10), blob(11, payment))},
		{"contract twice", append(raw(payment), blob(11, payment)...)},
		{"amount twice", paying(owner, to, number(3, 1), number(3, 2))},
		{"unknown field 4", paying(owner, to, number(4, 1))},
		{"amount has the wrong type", paying(owner, to, blob(3, []byte("1")))},
		{"amount is negative", paying(owner, to, number(3, 1<<63))},
		{"fee_limit is negative", append(raw(payment), number(18, 1<<64-1)...)},
		{"cut off", raw(payment)[:40]},
		{"to_address is not", paying(owner, blob(2, shopBytes[1:]))},
		{"owner_address is not", paying(to)},
		{"its parameter is", raw(contract(1, "TransferAssetContract", owner, to))},
		{"no contract", block},
		{"ref_block_bytes", blob(11, payment)},
		{"have 65 bytes", call(blob(4, toShop, []byte{0}))},
		{"only zeros and 0x41", call(blob(4, padded))},
		{"the limit is 2048", slices.Concat(block, blob(10, make([]byte, 2048)), blob(11, payment))},
	} {
		fails(t, request(c.raw, ""), c.says, false)
	}
	text := request(raw(payment), "").Transaction
	for says, r := range map[string]chain.Request{
		"name the sender's path":   {Transaction: text, Path: "0/1"},
		"and the recipient is":     {Transaction: text, ToPath: "0/1"},
		"outside the wallet's":     {Transaction: text, ToPath: "0/100"},
		"from: the transaction's":  {Transaction: text, From: second},
		"probably mistyped":        {Transaction: text, From: first[:33] + "J"},
		"is not a Tron address":    {Transaction: text, From: "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf"},
		"and no message":           {Message: []byte("hello")},
		"to_path: it leads to TUE": request(delegation(), "0/0"),
	} {
		fails(t, r, says, false)
	}
}

func TestTheFormsOfInput(t *testing.T) {
	b := raw(payment)
	object := fmt.Sprintf(`{"visible": true, "txID": "%x", "raw_data": {"contract": [{"type": "ignored"}]}, "raw_data_hex": "%x"}`,
		sha256.Sum256(b), b)
	for _, text := range []string{
		fmt.Sprintf("%x\r\n", b), fmt.Sprintf("%X", b), fmt.Sprintf(`"0x%x"`, b), " " + object,
		`{"result": {"result": true}, "transaction": ` + object + "}",
	} {
		if d, err := wallet.Decode(chain.Request{Transaction: []byte(text), From: first}); err != nil || d.Command.Transfer.From != first {
			t.Errorf("%s: %v", text, err)
		}
	}
	for says, text := range map[string]string{
		"txID is not the hash": strings.Replace(object, "3132", "3133", 1),
		"no raw_data_hex":      fmt.Sprintf(`{"txID": "%x"}`, sha256.Sum256(b)),
		"get_sign_weight":      `{"txID": "", "raw_data": {}, "signature": []}`,
		"balance is not":       `{"Error": "balance is not sufficient"}`,
		"both":                 `{"raw_data_hex": "00", "transaction": ` + object + "}",
		"not the JSON":         object + object,
		"even number":          "abc",
		"the limit is 65536":   object + strings.Repeat(" ", tron.MaxInput),
	} {
		fails(t, chain.Request{Transaction: []byte(text)}, says, false)
	}
}

// FuzzTransaction demands that what is accepted is built again, byte for byte, from what the rules are told.
func FuzzTransaction(f *testing.F) {
	for _, b := range [][]byte{raw(payment), call(blob(4, toShop)), delegation(), fromHex(minedRaw)} {
		f.Add(b, false)
		f.Add(b, true)
	}
	f.Fuzz(func(t *testing.T, b []byte, own bool) {
		d, err := wallet.Decode(request(b, map[bool]string{true: "0/1"}[own]))
		if err != nil {
			return
		}
		x := d.Command.Transfer
		if x.From != first || !slices.ContainsFunc(encodings(x), func(c []byte) bool { return bytes.Contains(b, blob(11, c)) }) ||
			x.Memo != "" && !bytes.Contains(b, blob(10, []byte(x.Memo))) {
			t.Errorf("%x is not %+v", b, x)
		}
	})
}

// encodings lists the contracts that make a transfer.
func encodings(x fsm.Transfer) (all [][]byte) {
	unprefixed := func(address string) []byte { b, _, _ := base58.CheckDecode(address); return b }
	at := func(field protowire.Number, address string) []byte {
		return blob(field, []byte{0x41}, unprefixed(address))
	}
	amount := func(n fsm.Units) []byte {
		if n == "" {
			return nil
		}
		return number(3, n.Int().Uint64())
	}
	switch d := x.Delegation; {
	case x.Kind == fsm.KindDelegation:
		return [][]byte{contract(57, "DelegateResourceContract", owner, number(2, 1), amount(d.Staked), at(4, d.To))}
	case x.Kind == fsm.KindUndelegation:
		return [][]byte{contract(58, "UnDelegateResourceContract", owner, number(2, 1), amount(d.Staked), at(4, d.To))}
	case x.Payments[0].Token == "":
		return [][]byte{contract(1, "TransferContract", owner, at(2, x.Payments[0].To), amount(x.Payments[0].Amount))}
	}
	for _, prefix := range []int{0, 0x41} {
		p := x.Payments[0]
		data := fromHex(fmt.Sprintf("a9059cbb%024x%x%064x", prefix, unprefixed(p.To), p.Amount.Int()))
		all = append(all, contract(31, "TriggerSmartContract", owner, at(2, p.Token), blob(4, data)))
	}
	return all
}

func FuzzInput(f *testing.F) {
	f.Add(fmt.Sprintf(`{"transaction": {"txID": "%s", "raw_data_hex": "%x"}}`, "", raw(payment)))
	f.Add(hex.EncodeToString(raw(payment)))
	f.Add(paymentJSON)
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := wallet.Decode(chain.Request{Transaction: []byte(text)}); err == nil && d.Command.Transfer.From != first {
			t.Errorf("%q is from %s", text, d.Command.Transfer.From)
		}
	})
}

func FuzzAddress(f *testing.F) {
	f.Add(first)
	f.Add(hex.EncodeToString(shopBytes))
	f.Add("T" + strings.Repeat("€", 11))
	f.Fuzz(func(t *testing.T, text string) {
		spelled, err := tron.Chain{}.ParseAddress("", text)
		if err != nil {
			return
		}
		b, prefix, err := base58.CheckDecode(spelled)
		if err != nil || spelled != text && !strings.EqualFold(text, fmt.Sprintf("%x%x", prefix, b)) {
			t.Errorf("%q is spelled %s", text, spelled)
		}
	})
}
