package ethereum_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
)

const (
	alice = "0x1111111111111111111111111111111111111111"
	bob   = "0x2222222222222222222222222222222222222222"
	token = "0x3333333333333333333333333333333333333333"
	safe  = "0x4444444444444444444444444444444444444444"

	payment = `{"chainId":"0x1","nonce":"0x9","gas":"0x5208","maxFeePerGas":"0x64","maxPriorityFeePerGas":"0x2","to":"` + alice + `"}`
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// with adds members to the payment.
func with(members string) string { return "{" + members + "," + payment[1:] }

func replaced(text, old, with string) string {
	if !strings.Contains(text, old) {
		panic("there is no " + old)
	}
	return strings.Replace(text, old, with, 1)
}

// words pads hex numbers and addresses to the words of the contract ABI.
func words(values ...string) (all string) {
	for _, v := range values {
		all += fmt.Sprintf("%064s", strings.TrimPrefix(v, "0x"))
	}
	return all
}

func calling(to, data string) string {
	return replaced(with(`"data":"0x`+data+`"`), alice+`"}`, to+`"}`)
}

// exec encodes a Safe's execTransaction without owners' signatures.
func exec(to, data, operation, gasPrice string) string {
	return "6a761202" + words(to, "5", "140", operation, "0", "0", gasPrice, "0", "0", "0", fmt.Sprintf("%x", len(data)/2)) + data
}

func expectError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want %q, with %q", err, kind, text)
	}
}

// The figures are those of the example in EIP-155.
func TestALegacyTransactionIsSignedForItsChain(t *testing.T) {
	to := strings.Repeat("35", 20)
	tx := must(ethereum.ParseTransaction([]byte("\ufeff" + `{"chainId":1,"nonce":9,"gasPrice":"20000000000","gas":"0x5208",
		"to":"0x` + to + `","value":1000000000000000000,"maxFeePerGas":null}` + "\r\n")))
	signature := must(k256.NewPrivateKey(bytes.Repeat([]byte{0x46}, 32))).Sign(tx.Digest()).Recoverable()
	raw, _, err := tx.Signed(signature)
	want := "f86c098504a817c80082520894" + to + "880de0b6b3a76400008025" +
		"a028ef61340bd939bc2195fe537567866003e1a15d3c71ff63e1590620aa636276a067cbe9d8997f761aecb703304b3800ccf555c9f3dc64214b297fb1966a3b6d83"
	if err != nil || hex.EncodeToString(raw) != want {
		t.Errorf("got %x, %v", raw, err)
	}
	if tx.MaxFee().String() != "420000000000000" || tx.Size() != len(raw) {
		t.Errorf("the fee is %s, and the size %d", tx.MaxFee(), tx.Size())
	}
	signature[64] = 2
	if _, _, err := tx.Signed(signature); err == nil {
		t.Error("a recovery id of 2 was encoded")
	}
}

var malformedTransactions = map[string]string{
	``:                                      "transaction: it is not valid JSON",
	`[]`:                                    "transaction: it must be a JSON object",
	`"0x02f8"`:                              "transaction: it must be a JSON object",
	payment + "{}":                          "more text follows",
	with("\"data\":\"\xff\""):               "not UTF-8",
	with(`"Value":"0x1"`):                   "Value: this field is unknown",
	with(`"\u001b[2J":1`):                   `"\x1b[2J": this field is unknown`,
	with(`"to":"` + bob + `"`):              "to: it is given twice",
	with(`"value":"-0x1"`):                  "value: it must be from 0",
	with(`"value":"0x-1"`):                  "value: it must be a whole number",
	with(`"value":1e18`):                    "value: it must be a whole number",
	with(`"value":"0x"`):                    "value: it must be a whole number",
	with(`"gasPrice":"0x1"`):                "gasPrice: an EIP-1559",
	with(`"type":"0x0"`):                    "type: it is 0",
	with(`"data":"0x1"`):                    "data: it must be 0x",
	with(`"data":"0x01","input":"0x02"`):    "input: it differs",
	with(`"from":"0x11"`):                   "from: ",
	with(`"accessList":{}`):                 "accessList: it must be an array",
	with(`"value":"0x1` + words("0") + `"`): "value: it must be from 0 to 2^256",
	with(`"from":"0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAeD"`):                  "from: the checksum",
	with(`"accessList":[{"address":"` + bob + `","storageKeys":["0x01"]}]`):      "accessList[0].storageKeys[0]: ",
	with(`"accessList":` + strings.Repeat("[", 99)):                              "nested 16 deep",
	with(`"accessList":[` + strings.Repeat("0,", 9000) + `0]`):                   "at most 8192 values",
	replaced(payment, `"nonce":"0x9",`, ""):                                      "nonce: it is missing",
	replaced(payment, `"0x9"`, `"0xffffffffffffffff"`):                           "nonce: it must be below",
	replaced(payment, `"0x2"`, `"0x65"`):                                         "maxPriorityFeePerGas: it is above",
	replaced(payment, `"`+alice+`"`, "null"):                                     "to: it is missing",
	replaced(payment, `"maxFeePerGas":"0x64","maxPriorityFeePerGas":"0x2",`, ""): "gasPrice: it is missing",

	calling(token, "a9059cbb"+words(bob)):                            "data: the ERC-20 call 0xa9059cbb has 68 bytes",
	calling(token, "a9059cbb"+words(bob, "1")+"00"):                  "not 69",
	calling(token, "095ea7b3"+words("1"+bob[2:], "1")):               "data: argument 1 is an address",
	calling(safe, "6a761202"+words(bob)):                             "data: argument 2 is missing",
	calling(safe, replaced(exec(bob, "", "0", "0"), "0140", "0141")): "data: argument 3 points outside",
	calling(safe, exec(bob, "aabb", "0", "0")[:8+11*64+2]):           "data: argument 3 points outside",

	calling(safe, exec(safe, exec(safe, exec(safe, exec(bob, "", "0", "0"), "0", "0"), "0", "0"), "0", "0")): "nested at most 3",
}

func TestAMalformedTransactionNamesItsField(t *testing.T) {
	for text, want := range malformedTransactions {
		_, err := ethereum.ParseTransaction([]byte(text))
		expectError(t, err, ethereum.ErrInvalid, want)
	}
}

func TestSizeLimits(t *testing.T) {
	data := strings.Repeat("00", ethereum.MaxData)
	must(ethereum.ParseTransaction([]byte(with(`"data":"0x` + data + `","input":"0x` + data + `"`))))
	_, err := ethereum.ParseTransaction([]byte(calling(bob, data+"00")))
	expectError(t, err, ethereum.ErrInvalid, "data: it has 131073 bytes")
	_, err = ethereum.ParseTypedData(make([]byte, ethereum.MaxJSON+1))
	expectError(t, err, ethereum.ErrInvalid, "the limit is")
	_, err = ethereum.MessageDigest(make([]byte, ethereum.MaxData+1))
	expectError(t, err, ethereum.ErrInvalid, "the limit is")
}

func TestWhatNoRuleCanAllow(t *testing.T) {
	for text, want := range map[string]string{
		replaced(payment, `"chainId":"0x1",`, ""):                     "chainId",
		replaced(payment, `"0x1"`, `"0x0"`):                           "chainId",
		with(`"type":"0x4"`):                                          "EIP-7702",
		with(`"authorizationList":[]`):                                "EIP-7702",
		with(`"type":3`):                                              "type 3",
		calling(safe, exec(bob, "", "1", "0")):                        "data.operation: a delegatecall",
		calling(safe, exec(bob, "", "0", "1")):                        "data.gasPrice: a gas refund",
		calling(safe, exec(token, exec(bob, "", "1", "0"), "0", "0")): "data.data.operation",
		calling(safe, "468721a7"+words(bob, "0", "80", "1", "0")):     "delegatecall",
		calling(safe, "d4d9bdcd"+words("1")):                          "approveHash",
		calling(safe, exec(token, "d4d9bdcd"+words("1"), "0", "0")):   "approveHash",
	} {
		_, err := ethereum.ParseTransaction([]byte(text))
		expectError(t, err, chain.ErrRefused, want)
	}
	_, err := ethereum.MessageDigest(make([]byte, 32))
	expectError(t, err, chain.ErrRefused, "32 bytes")
}

var calls = map[string]string{
	with(`"value":"0x7"`):                                      "send 7 wei to " + alice,
	calling(token, "a9059cbb"+words(bob, "10")):                "send 16 units of token " + token + " to " + bob,
	calling(token, "095ea7b3"+words(bob, "0")):                 "allow " + bob + " to spend 0 units of token " + token,
	calling(token, "39509351"+words(bob, "2")):                 "allow " + bob + " to spend 2 more units",
	calling(token, "23b872dd"+words(safe, bob, "2")):           "send 2 units of token " + token + " from " + safe + " to " + bob,
	calling(bob, "d0e3"):                                       "call 0xd0e3 of " + bob + " with 2 bytes of data (0xd0e3)",
	calling(bob, strings.Repeat("00", 133)):                    "call 0x00000000 of " + bob + " with 133 bytes of data (keccak256 0x",
	replaced(calling(bob, "6000"), `"`+bob+`"`, "null"):        "create a contract from 2 bytes",
	calling(safe, exec(safe, "694e80c3"+words("1"), "0", "0")): "have Safe " + safe + " change its own owners",
	calling(safe, exec(token, "a9059cbb"+words(bob, "3"), "0", "0")): "have Safe " + safe + " [send 3 units of token " + token +
		" to " + bob + ", paying it 5 wei]",
}

func TestCallsAreDecoded(t *testing.T) {
	for text, want := range calls {
		if got := must(ethereum.ParseTransaction([]byte(text))).Call.String(); !strings.HasPrefix(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

func TestAddressesAndMethods(t *testing.T) {
	const mixed = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
	for _, text := range []string{mixed, strings.ToLower(mixed), "0x" + strings.ToUpper(mixed[2:])} {
		if got := must(ethereum.ParseAddress(text)).String(); got != mixed {
			t.Errorf("%s is written as %s", text, got)
		}
	}
	for text, want := range map[string]string{
		"0xA9059CBB": "0xa9059cbb", "transfer(address,uint256)": "0xa9059cbb", "deposit()": "0xd0e30db0",
		"transfer(address,uint)": "", "transfer(address, uint256)": "", "deposit": "", "0xa9": "",
	} {
		if got, err := ethereum.ParseMethod(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func checkRefusal(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ethereum.ErrInvalid) && !errors.Is(err, chain.ErrRefused) || quote.Printable(err.Error()) != err.Error() {
		t.Fatalf("the error %q has no kind, or is not printable", err)
	}
}

func FuzzTransaction(f *testing.F) {
	for _, seeds := range []map[string]string{calls, malformedTransactions} {
		for text := range seeds {
			f.Add([]byte(text))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		tx, err := ethereum.ParseTransaction(text)
		if err != nil {
			checkRefusal(t, err)
			return
		}
		digest := tx.Digest()
		raw, _, err := tx.Signed(append(bytes.Repeat(digest[:], 2), 1))
		if err != nil || len(raw) > tx.Size() || tx.ChainID == 0 || tx.Call.String() == "" || tx.Call.Value != tx.Value {
			t.Fatalf("%+v is signed as %x, %v", tx, raw, err)
		}
	})
}
