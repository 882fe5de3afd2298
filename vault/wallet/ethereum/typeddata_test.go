package ethereum_test

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
)

// typed writes a message for the contract token. Each type is "Name: type member, type member", and the first is the primary one.
func typed(message string, types ...string) string {
	var declared []string
	for _, t := range types {
		name, list, _ := strings.Cut(t, ": ")
		var members []string
		for m := range strings.SplitSeq(list, ", ") {
			kind, member, _ := strings.Cut(m, " ")
			members = append(members, fmt.Sprintf(`{"name":%q,"type":%q}`, member, kind))
		}
		declared = append(declared, fmt.Sprintf(`%q:[%s]`, name, strings.Join(members, ",")))
	}
	primary, _, _ := strings.Cut(types[0], ":")
	return fmt.Sprintf(`{"types":{%s},"primaryType":%q,"domain":{"chainId":1,"verifyingContract":%q},"message":%s}`,
		strings.Join(declared, ","), primary, token, message)
}

func safeTx(operation, gasPrice int) string {
	return typed(fmt.Sprintf(`{"to":%q,"value":"9","data":"0x","operation":%d,"gasPrice":%d,"nonce":4}`, bob, operation, gasPrice),
		"SafeTx: address to, uint256 value, bytes data, uint8 operation, uint256 gasPrice, uint256 nonce")
}

// The figures are those of the example in EIP-712.
func TestTheDigestOfAMail(t *testing.T) {
	text := typed(`{"from":{"name":"Cow","wallet":"0xCD2a3d9F938E13CD947Ec05AbC7FE734Df8DD826"},
		"to":{"name":"Bob","wallet":"0x`+strings.Repeat("b", 40)+`"},"contents":"Hello, Bob!"}`,
		"Mail: Person from, Person to, string contents", "Person: string name, address wallet")
	text = replaced(text, token+`"`, "0x"+strings.Repeat("c", 40)+`","name":"Ether Mail","version":"1"`)
	declared := replaced(text, `"types":{`, `"types":{"EIP712Domain":[{"name":"name","type":"string"},{"name":"version","type":"string"},
		{"name":"chainId","type":"uint256"},{"name":"verifyingContract","type":"address"}],`)
	for _, form := range []string{text, strconv.Quote(text), replaced(declared, `"domain":{`, `"domain":{"salt":"",`)} {
		d := must(ethereum.ParseTypedData([]byte(form)))
		if got := hex.EncodeToString(d.Digest[:]); got != "be609aee343fb3c4b28e1df9e632fca64fcfaede20f02e86244efddf30957bd2" {
			t.Errorf("the digest is %s", got)
		}
		if len(d.Fields) != 5 || d.Fields[2] != (ethereum.Field{Name: "to.name", Value: `"Bob"`}) {
			t.Errorf("the fields are %v", d.Fields)
		}
	}
}

var (
	spender = `"spender":"` + bob + `"`
	granted = `{"token":"` + alice + `","amount":"7"}`

	permits = map[string]string{
		typed(`{"n":1}`, "Order: uint8 n"):                                                          "[]",
		typed(`{`+spender+`,"value":"0x10"}`, "Permit: address spender, uint256 value"):             "[{" + token + " " + bob + " 16}]",
		typed(`{`+spender+`,"allowed":false}`, "Permit: address spender, bool allowed"):             "[{" + token + " " + bob + " 0}]",
		typed(`{`+spender+`,"allowed":true}`, "Permit: address spender, bool allowed"):              "[{" + token + " " + bob + " 11579208923",
		typed(`{"to":"`+bob+`","value":3}`, "TransferWithAuthorization: address to, uint256 value"): "[{" + token + " " + bob + " 3}]",
		typed(`{`+spender+`,"details":`+granted+`}`,
			"PermitSingle: D details, address spender", "D: address token, uint160 amount"): "[{" + alice + " " + bob + " 7}]",
		typed(`{`+spender+`,"permitted":[`+granted+`,`+granted+`]}`,
			"PermitBatchWitnessTransferFrom: D[] permitted, address spender", "D: address token, uint256 amount"): "7} {" + alice,
	}

	malformedMessages = map[string]string{
		typed(`{"n":256}`, "M: uint8 n"):                                                   "message.n: it must be from 0 to 2^8",
		typed(`{"n":128}`, "M: int8 n"):                                                    "message.n: it does not fit",
		typed(`{"n":-129}`, "M: int8 n"):                                                   "message.n: it does not fit",
		typed(`{}`, "M: uint8 n"):                                                          "message.n: it is missing",
		typed(`{"n":1,"amount":2}`, "M: uint8 n"):                                          "message.amount: this field is unknown",
		typed(`{"n":[1]}`, "M: uint8[2] n"):                                                "message.n: it must be an array of 2",
		typed(`{"n":["true"]}`, "M: bool[] n"):                                             "message.n[0]: it must be true or false",
		typed(`{"n":"0x01"}`, "M: bytes2 n"):                                               "message.n: it must be 0x and 4",
		typed(`{"n":{"n":null}}`, "M: M n"):                                                "message.n.n: it is missing",
		typed(`{"n":1}`, "M: uint n"):                                                      `types.M[0].type: the type "uint" is unknown`,
		typed(`{"n":1}`, "M: uint8[ n"):                                                    "types.M[0].type",
		typed(`{"n":1}`, "M: uint8 n,uint8 m"):                                             "types.M[0].name",
		typed(`{"n":1}`, "M: uint8 n, bool n"):                                             "declared twice",
		typed(`{"n":1}`, "M: uint8 n", "address: bool b"):                                  "types.address",
		typed(`{"chainId":1}`, "EIP712Domain: uint256 chainId, address verifyingContract"): "primaryType",
		typed(`{"n":1}`, "M: uint8 n", "EIP712Domain: address verifyingContract"):          "domain.chainId: this field is unknown",
		typed(`{"n":1}`, "M: uint8 n", "EIP712Domain: string chainId"):                     "defines no member string chainId",
		typed(`{`+spender+`,"tokenId":1}`, "Permit: address spender, uint256 tokenId"):     "message.value: it is missing",
		typed(`{`+spender+`,"details":1}`, "PermitSingle: address spender, uint8 details"): "message.details.token",
		typed(`{"to":"`+bob+`"}`, "SafeTx: address to"):                                    "message.value: it is missing",
	}
)

func TestPermitsAreAllowances(t *testing.T) {
	for text, want := range permits {
		d := must(ethereum.ParseTypedData([]byte(text)))
		if got := fmt.Sprint(d.Allowances); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", d.PrimaryType, got, want)
		}
	}
}

func TestASafeMessageShowsItsInnerCall(t *testing.T) {
	s := must(ethereum.ParseTypedData([]byte(safeTx(0, 0)))).Safe
	if got := s.String(); got != "have Safe "+token+" [send 9 wei to "+bob+"]" || s.Nonce.Int64() != 4 {
		t.Errorf("got %s with the nonce %s", got, s.Nonce)
	}
}

func TestBadTypedDataNamesItsField(t *testing.T) {
	for text, want := range malformedMessages {
		_, err := ethereum.ParseTypedData([]byte(text))
		expectError(t, err, ethereum.ErrInvalid, want)
	}
	for text, want := range map[string]string{
		safeTx(1, 0): "message.operation",
		safeTx(0, 1): "message.gasPrice",
		replaced(safeTx(0, 0), `"chainId":1,`, ""):                     "domain.chainId",
		replaced(safeTx(0, 0), `,"verifyingContract":"`+token+`"`, ""): "domain.verifyingContract",
		typed(`{"message":"0x"}`, "SafeMessage: bytes message"):        "SafeMessage",
		typed(`{"callData":"0x"}`, "SafeOp: bytes callData"):           "SafeOp",
		typed(`{"all":true}`, "PermitForAll: bool all"):                "cannot be counted",
	} {
		_, err := ethereum.ParseTypedData([]byte(text))
		expectError(t, err, chain.ErrRefused, want)
	}
}

func FuzzTypedData(f *testing.F) {
	f.Add([]byte(safeTx(0, 0)))
	f.Add([]byte(typed(`{"s":"\u202e\n"}`, "M: string s")))
	for _, seeds := range []map[string]string{permits, malformedMessages} {
		for text := range seeds {
			f.Add([]byte(text))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		d, err := ethereum.ParseTypedData(text)
		if err != nil {
			checkRefusal(t, err)
			return
		}
		if shown := fmt.Sprint(d.PrimaryType, d.Fields, d.Allowances); quote.Printable(shown) != shown || d.ChainID == 0 {
			t.Fatalf("%q on chain %d", shown, d.ChainID)
		}
	})
}
