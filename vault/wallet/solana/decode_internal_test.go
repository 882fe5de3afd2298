package solana

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

const legacy = 0

var (
	versions = []byte{legacy, version0, version1}
	key      = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	own      = address(key[32:])

	customer, other, mint = filled(2), filled(3), filled(4)
)

func filled(b byte) address { return address(bytes.Repeat([]byte{b}, 32)) }

func tokenAccount(owner, mint address) address { return token{tokenProgram, mint}.account(owner) }

func le64(tag []byte, n uint64) []byte { return binary.LittleEndian.AppendUint64(slices.Clone(tag), n) }

func pay(to address, lamports uint64) instruction {
	return instruction{systemProgram, []address{own, to}, le64([]byte{2, 0, 0, 0}, lamports)}
}

func payTokens(owner address, amount uint64) instruction {
	accounts := []address{tokenAccount(own, mint), mint, tokenAccount(owner, mint), own}
	return instruction{tokenProgram, accounts, append(le64([]byte{12}, amount), 6)}
}

func create(owner address) instruction {
	return instruction{accountProgram, []address{own, tokenAccount(owner, mint), owner, mint, systemProgram, tokenProgram}, []byte{1}}
}

func limit(units uint32) instruction {
	return instruction{program: budgetProgram, data: binary.LittleEndian.AppendUint32([]byte{2}, units)}
}

func price(micro uint64) instruction {
	return instruction{program: budgetProgram, data: le64([]byte{3}, micro)}
}

func memo(text string) instruction { return instruction{program: memoProgram, data: []byte(text)} }

// with replaces one account.
func (in instruction) with(i int, a address) instruction {
	in.accounts = slices.Clone(in.accounts)
	in.accounts[i] = a
	return in
}

// compile writes a message. Settings are the mask of version 1 and its values. It marks no account as read-only.
func compile(version byte, settings []byte, all ...instruction) []byte {
	accounts := []address{own}
	position := func(a address) byte {
		if !slices.Contains(accounts, a) {
			accounts = append(accounts, a)
		}
		return byte(slices.Index(accounts, a))
	}
	sized := func(b []byte) []byte { return append(binary.AppendUvarint(nil, uint64(len(b))), b...) }
	var headers, body, addresses []byte
	for _, in := range all {
		program, positions := position(in.program), []byte(nil)
		for _, a := range in.accounts {
			positions = append(positions, position(a))
		}
		if version == version1 {
			headers = binary.LittleEndian.AppendUint16(append(headers, program, byte(len(positions))), uint16(len(in.data)))
			body = slices.Concat(body, positions, in.data)
		} else {
			body = slices.Concat(body, []byte{program}, sized(positions), sized(in.data))
		}
	}
	for _, a := range accounts {
		addresses = append(addresses, a[:]...)
	}
	blockhash := bytes.Repeat([]byte{9}, 32)
	if version == version1 {
		if settings == nil {
			settings = make([]byte, 4)
		}
		counts := []byte{byte(len(all)), byte(len(accounts))}
		return slices.Concat([]byte{version, 1, 0, 0}, settings[:4], blockhash, counts, addresses, settings[4:], headers, body)
	}
	b := slices.Concat([]byte{1, 0, 0, byte(len(accounts))}, addresses, blockhash, []byte{byte(len(all))}, body)
	if version == version0 {
		return slices.Concat([]byte{version}, b, []byte{0})
	}
	return b
}

func request(b []byte) chain.Request {
	return chain.Request{Transaction: base64.StdEncoding.AppendEncode(nil, b)}
}

func decoded(t *testing.T, r chain.Request) chain.Decoded {
	t.Helper()
	d, err := account{own}.Decode(r)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func fails(t *testing.T, r chain.Request, want error, says string) {
	t.Helper()
	if _, err := (account{own}).Decode(r); !errors.Is(err, want) || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want %v: %s", err, want, says)
	}
}

func units(n uint64) fsm.Units { return fsm.UnitsOf(new(big.Int).SetUint64(n)) }

func TestEveryFormGivesTheSameTransferAndSignature(t *testing.T) {
	want := fsm.Transfer{Kind: fsm.KindTransfer, From: own.String(), Memo: strings.Repeat("é", 100), Payments: []fsm.Payment{
		{To: other.String(), Amount: units(math.MaxUint64)},
		{To: customer.String(), Token: mint.String(), Amount: units(7)},
		{To: own.String(), Amount: units(1), Own: true},
	}}
	for _, version := range versions {
		m := compile(version, nil, pay(other, math.MaxUint64), create(customer), payTokens(customer, 7), pay(own, 1), memo(want.Memo))
		signature := ed25519.Sign(key, m)
		signed := slices.Concat([]byte{1}, signature, m)
		forms := [][]byte{m, signed, slices.Concat([]byte{1}, make([]byte, 64), m), slices.Concat([]byte{0}, m)}
		if version == version1 {
			signed = slices.Concat(m, signature)
			forms = [][]byte{m, signed, slices.Concat(m, make([]byte, 64))}
		}
		for _, b := range forms {
			in64 := base64.StdEncoding.EncodeToString(b)
			for _, text := range []string{in64, in64[:76] + "\r\n" + in64[76:] + "\n", base58.Encode(b), hex.EncodeToString(b)} {
				d := decoded(t, chain.Request{Transaction: []byte(text)})
				if !reflect.DeepEqual(d.Command.Transfer, want) || int(d.Command.Size) != len(signed) {
					t.Fatalf("%s is %+v", text, d.Command)
				}
				got, err := d.Assemble([][]byte{ed25519.Sign(key, d.Inputs[0].Plain.Message)})
				if err != nil || !bytes.Equal(got.Transaction, signed) || got.ID != base58.Encode(signature) ||
					got.Text != base64.StdEncoding.EncodeToString(signed) {
					t.Fatalf("%s is signed as %+v: %v", text, got, err)
				}
			}
		}
	}
}

func TestTheFeeIsTheMostThatTheChainCanCharge(t *testing.T) {
	one := pay(customer, 1)
	for want, m := range map[string][]byte{
		"5000":                 compile(legacy, nil, limit(300), one),
		"5001":                 compile(legacy, nil, limit(300), price(1), one),
		"5450":                 compile(version0, nil, price(1_500_000), one, limit(300)),
		"1405000":              compile(legacy, nil, price(1_000_000), one),
		"2805000":              compile(legacy, nil, limit(math.MaxUint32), price(2_000_000), one),
		"25825441703193377261": compile(legacy, nil, price(math.MaxUint64), one),
		"4083560":              compile(legacy, nil, create(customer), payTokens(customer, 1), create(other), payTokens(other, 1)),
		"18446744073709556615": compile(version1, le64([]byte{3, 0, 0, 0}, math.MaxUint64), one),
		"5077":                 compile(version1, append(le64([]byte{31, 0, 0, 0}, 77), 1, 1, 0, 0, 2, 2, 0, 0, 0, 0, 1, 0), one),
	} {
		if got := decoded(t, request(m)).Command.Fee.Int().String(); got != want {
			t.Errorf("the fee is %s, want %s", got, want)
		}
	}
}

func TestOneOtherInstructionRefusesTheMessage(t *testing.T) {
	longer := pay(customer, 1)
	longer.data = append(longer.data, 0)
	multisig := payTokens(own, 1)
	multisig.accounts = append(multisig.accounts, other)
	for _, c := range []struct {
		says string
		in   instruction
	}{
		{"durable nonce", instruction{systemProgram, []address{other, mint, own}, []byte{4, 0, 0, 0}}},
		{"only Transfer is", instruction{systemProgram, []address{own}, append([]byte{1, 0, 0, 0}, other[:]...)}},
		{"does not name the mint", instruction{tokenProgram, []address{other, customer, own}, le64([]byte{3}, 1)}},
		{"only TransferChecked", instruction{tokenProgram, payTokens(own, 1).accounts, append(le64([]byte{13}, 1), 6)}},
		{"Token-2022", instruction{token2022Program, payTokens(own, 1).accounts, payTokens(own, 1).data}},
		{"Token-2022", create(customer).with(5, token2022Program)},
		{"only CreateIdempotent", instruction{accountProgram, create(customer).accounts, []byte{2}}},
		{"only SetComputeUnitLimit", instruction{budgetProgram, nil, []byte{0, 1, 0, 0, 0, 1, 0, 0, 0}}},
		{"the program " + other.String() + " does (instruction 3)", instruction{program: other}},
		{"12 bytes of data", longer},
		{"4 accounts", multisig},
		{"not from the wallet", pay(customer, 1).with(0, other)},
		{"must come from", payTokens(own, 1).with(0, tokenAccount(other, mint))},
		{"must come from", payTokens(own, 1).with(3, other)},
		{"must be paid by the wallet", create(customer).with(0, other)},
		{"must be paid by the wallet", create(customer).with(2, other)},
		{"must be paid by the wallet", create(customer).with(5, other)},
		{"transfers no tokens to it", create(other)},
		{"more than one memo", memo("second")},
	} {
		for _, version := range versions {
			fails(t, request(compile(version, nil, pay(tokenAccount(other, mint), 1), memo("first"), c.in)), chain.ErrRefused, c.says)
		}
	}
	fails(t, request(compile(legacy, nil, memo("I agree"))), chain.ErrRefused, "no transfer")
	fails(t, request(compile(legacy, nil, instruction{memoProgram, []address{other}, []byte("x")})), chain.ErrRefused, "no other account")
}

func TestAMessageIsRefusedForItsForm(t *testing.T) {
	one := pay(customer, 1)
	m, v0, v1 := compile(legacy, nil, one), compile(version0, nil, one), compile(version1, nil, one)
	set := func(b []byte, at int, to ...byte) []byte { return slices.Concat(b[:at], to, b[at+1:]) }
	const instructions = 4 + 4*32 // their number follows three accounts and the blockhash
	table := set(v0, len(v0)-1, slices.Concat([]byte{1}, other[:], []byte{1, 0, 0})...)
	for _, c := range []struct {
		want error
		says string
		b    []byte
	}{
		{chain.ErrRefused, "lookup table", table},
		{chain.ErrRefused, "lookup table", slices.Concat([]byte{1}, make([]byte, 64), table)},
		{chain.ErrRefused, "2 signers", slices.Concat([]byte{2}, make([]byte, 128), set(m, 0, 2))},
		{chain.ErrRefused, "unknown settings 0x20", set(v1, 4, 0x20)},
		{chain.ErrRefused, "unknown settings 0x1", set(v1, 4, 1)},
		{ErrInvalid, "heap size", compile(version1, []byte{16, 0, 0, 0, 1, 0, 0, 0}, one)},
		{ErrInvalid, "version 2", set(v0, 0, 0x82)},
		{ErrInvalid, "fee payer is", set(m, 4, 0)},
		{ErrInvalid, "no fee payer", set(m, 1, 1)},
		{ErrInvalid, "more accounts", set(m, 2, 3)},
		{ErrInvalid, "1 bytes follow", append(slices.Clone(m), 0)},
		{ErrInvalid, "65 bytes follow", slices.Concat(v1, make([]byte, 65))},
		{ErrInvalid, "shortest form", set(m, instructions, 0x81, 0)},
		{ErrInvalid, "does not have", set(m, instructions+1, 0)},
		{ErrInvalid, "does not have", set(m, instructions+1, 3)},
		{ErrInvalid, "does not have", set(m, instructions+4, 3)},
		{ErrInvalid, "twice", bytes.Replace(m, customer[:], own[:], 1)},
		{ErrInvalid, "too large for the chain", compile(legacy, nil, slices.Repeat([]instruction{one}, 61)...)},
		{ErrInvalid, "at most 64", compile(version1, nil, slices.Repeat([]instruction{one}, 65)...)},
		{ErrInvalid, "characters; the limit", make([]byte, maxText)},
		{ErrInvalid, "SetComputeUnitPrice twice", compile(legacy, nil, price(9), price(1), one)},
		{ErrInvalid, "no effect", compile(version1, nil, price(1), one)},
		{ErrInvalid, "a memo is", compile(legacy, nil, one, memo("\xff"))},
		{ErrInvalid, "a memo is", compile(legacy, nil, one, memo(strings.Repeat("x", fsm.MaxMemo+1)))},
	} {
		fails(t, request(c.b), c.want, c.says)
	}
	decoded(t, request(compile(legacy, nil, slices.Repeat([]instruction{one}, 60)...)))
	for _, whole := range [][]byte{m, v0, v1} {
		for n := 1; n < len(whole); n++ {
			fails(t, request(whole[:n]), ErrInvalid, "")
		}
	}
	fails(t, chain.Request{Transaction: []byte(`{"to": 1}`)}, ErrInvalid, "without quotes or JSON")
	fails(t, chain.Request{Message: m}, ErrInvalid, "only transactions")
}

func TestTokensArePaidToTheProvenOwnerOfAnAccount(t *testing.T) {
	r := request(compile(version0, nil, payTokens(customer, 5)))
	for _, wrong := range [][]string{nil, {other.String()}, {tokenAccount(customer, mint).String()}} {
		r.Recipients = wrong
		fails(t, r, ErrInvalid, "is not known")
	}
	r.Recipients = []string{"0x12"}
	fails(t, r, ErrInvalid, "recipient: ")
	r.Recipients = slices.Repeat([]string{customer.String()}, maxItemsV1+1)
	fails(t, r, ErrInvalid, "at most 64")

	byWithdrawal := chain.Request{Transaction: r.Transaction, Withdrawals: []chain.Withdrawal{{To: customer.String()}}}
	r.Recipients = []string{other.String(), customer.String()}
	for _, r := range []chain.Request{r, byWithdrawal, request(compile(legacy, nil, create(customer), payTokens(customer, 5)))} {
		want := []fsm.Payment{{Token: mint.String(), To: customer.String(), Amount: units(5)}}
		if got := decoded(t, r).Command.Transfer.Payments; !slices.Equal(got, want) {
			t.Errorf("%+v", got)
		}
	}

	r.Rules = &fsm.WalletRules{Chains: []fsm.ChainRules{{Tokens: []fsm.Asset{{Symbol: "USDC", Contract: mint.String(), Decimals: 6}}}}}
	decoded(t, r)
	r.Rules.Chains[0].Tokens[0].Decimals = 9
	fails(t, r, ErrInvalid, "USDC 6 decimals, and the wallet's rules give it 9")
}

// FuzzDecodeSignsOnlyWhatItHasRead also gives the bytes as text, for the decoders of the alphabets.
func FuzzDecodeSignsOnlyWhatItHasRead(f *testing.F) {
	for _, version := range versions {
		m := compile(version, nil, pay(other, 1), create(customer), payTokens(customer, 7), memo("x"))
		f.Add(m)
		f.Add([]byte(base58.Encode(m)))
	}
	f.Add(slices.Concat([]byte{1}, make([]byte, 64), compile(legacy, nil, limit(300), price(1), pay(other, 1))))
	f.Add(compile(version1, le64([]byte{3, 0, 0, 0}, 1), pay(other, 1)))
	f.Add(withReadOnly(1, compile(legacy, nil, budget(1, 32<<10), budget(4, 1), pay(customer, 1).and(other))))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, r := range []chain.Request{request(b), {Transaction: b}} {
			account{own}.Intent(r) // it must not panic
			d, err := account{own}.Decode(r)
			if err != nil {
				if errors.Is(err, ErrInvalid) == errors.Is(err, chain.ErrRefused) {
					t.Fatalf("the error has no single class: %v", err)
				}
				continue
			}
			signed, err := d.Assemble([][]byte{make([]byte, 64)})
			if err != nil || len(signed.Transaction) > MaxTransaction || !bytes.Contains(signed.Transaction, d.Inputs[0].Plain.Message) {
				t.Fatalf("%+v, %v", signed, err)
			}
			again := decoded(t, chain.Request{Transaction: []byte(signed.Text)})
			if !reflect.DeepEqual(again.Command, d.Command) || !reflect.DeepEqual(again.Inputs, d.Inputs) {
				t.Fatalf("the request is %+v, and its result %+v", d.Command, again.Command)
			}
		}
	})
}
