package ethereum_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/ethereum"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const never = `"refusal":"never"`

func asker(t *testing.T, api grpc.ClientConnInterface) func(path, body string) string {
	return func(path, body string) string {
		w := httptest.NewRecorder()
		ethereum.New(api).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "POST", "/rpc/ethereum"+path, strings.NewReader(body)))
		return w.Body.String()
	}
}

func TestARequestThatCanNeverBeSignedSaysSo(t *testing.T) {
	c, first, _ := start(t)
	api := c.Client(nil)
	must(api.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "plain", Algorithm: "aes-256-gcm"}))
	ask, pay := asker(t, api), payment(first, 0, 1)
	const withdrawal = `{"confirmation":{"withdrawal_id":"w1"}}`
	expect(t, ask("", call("eth_signTransaction", pay, withdrawal)), `"result"`)

	with := func(field string) string { return "{" + field + "," + pay[1:] }
	for _, path := range []string{"", "/hot"} {
		for _, transaction := range []string{
			with(`"authorizationList":[]`), with(`"type":"0x4"`), with(`"type":"0x3"`), with(`"blobs":[]`), with(`"nonce":1`),
			strings.Replace(pay, `"chainId":1,`, "", 1), strings.Replace(pay, first, "0x12", 1), `"text"`, `null`, `{}`,
		} {
			got := ask(path, call("eth_signTransaction", transaction))
			if expect(t, got, never); strings.Contains(got, kind.MetaSignedWithdrawal) {
				t.Errorf("without an id: %s", got)
			}
			expect(t, ask(path, call("eth_signTransaction", transaction, withdrawal)), never, `"signed_withdrawal":"w1"`)
		}
		expect(t, ask(path, call("eth_sign", `"0x12"`, `"hello"`)), never)
		expect(t, ask(path, call("eth_signTypedData_v4", `"`+first+`"`, `{}`)), never)
	}
	for _, path := range []string{"/absent", "/plain", "/hot?path=x", "/%ff", "?paht=0/1", "2"} {
		expect(t, ask(path, call("eth_signTransaction", pay)), never)
	}
	expect(t, ask("/absent", call("eth_chainId")), never)
	for body := range badRequests {
		if got := ask("", body); got != "" { // a notification has no answer
			expect(t, got, never)
		}
	}
}

// The caller may be repeating a call that was signed, and these errors come from a node that has not looked, or may not tell.
func TestAnErrorThatMayFollowASignatureHasNoRefusal(t *testing.T) {
	sign := call("eth_signTransaction", payment(receiver, 0, 1))
	check := func(got string) {
		t.Helper()
		if expect(t, got, `"error"`); strings.Contains(got, `"refusal"`) {
			t.Errorf("it has a refusal: %s", got)
		}
	}
	for _, k := range []kind.Kind{
		kind.Unavailable, kind.Deadline, kind.Sealed, kind.Internal, kind.Unauthenticated, kind.Denied, kind.KeyState, kind.NotFound,
	} {
		check(asker(t, &recorder{err: kind.New(k, "no", nil)})("", sign))
	}
	c, _, _ := start(t)
	check(asker(t, c.Client(nil))("", sign)) // an unknown sender must look like a wallet that the caller may no longer use
}

// startTwoChains returns a client of a cluster with the wallet "both", whose chains are 1 and 8453, and that wallet's address.
func startTwoChains(t *testing.T) (api *client.Client, address string) {
	api = transporttest.Start(t).Client(nil)
	rules := &vaultpb.WalletRules{Period: durationpb.New(time.Hour)}
	for _, id := range []uint64{1, 8453} {
		rules.Chains = append(rules.Chains, &vaultpb.ChainRules{
			ChainId: id, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"},
			Limits: []*vaultpb.WalletLimit{{Asset: "ETH", To: []string{"any"}, PerPeriod: "3"}},
		})
	}
	must(api.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: "both", Chain: "ethereum", Rules: rules}))
	return api, must(api.GetWalletAddress(t.Context(), &vaultpb.GetWalletAddressRequest{Name: "both"})).GetAddress()
}

func TestTheURLChoosesOneOfAWalletsChains(t *testing.T) {
	api, from := startTwoChains(t)
	on := func(chain string) string {
		return call("eth_signTransaction", strings.Replace(payment(from, 0, 1), `"chainId":1`, chain, 1))
	}
	ask := asker(t, api)
	for _, wallet := range []string{"", "/both"} {
		expect(t, ask(wallet, call("eth_chainId")), "[1 8453]", "?chain_id=1", never)
		expect(t, ask(wallet+"?chain_id=1", call("eth_chainId")), `"result":"0x1"`)
		expect(t, ask(wallet+"?chain_id=8453", call("eth_chainId")), `"result":"0x2105"`)
		expect(t, ask(wallet+"?chain_id=0x2105", call("eth_chainId")), `"result":"0x2105"`)
		expect(t, ask(wallet+"?chain_id=10", call("eth_chainId")), "-32602", "[1 8453]", never)
		expect(t, ask(wallet+"?chain_id=10", on(`"chainId":10`)), never)
		expect(t, ask(wallet+"?chain_id=8453", on(`"chainId":"0x2105"`)), `"result"`)
		expect(t, ask(wallet+"?chain_id=8453", on(`"chainId":1`)), "-32602", never)
		for _, twice := range []string{`"chainId":1,"chainId":8453`, `"chainId":8453,"chainId":1`, `"chainId":1,"CHAINID":8453`} {
			expect(t, ask(wallet+"?chain_id=8453", on(twice)), never)
		}
	}
}

func TestNothingForAnotherChainReachesTheWallet(t *testing.T) {
	typed := func(chain string) string { return fmt.Sprintf(`{"domain":{"chainId":%s}}`, chain) }
	for chain, passes := range map[string]bool{
		`10`: true, `"10"`: true, `"0xa"`: true, `"0x0A"`: true, `"010"`: true,
		`1`: false, `"0x10"`: false, `"012"`: false, `null`: false, `-10`: false, `10.5`: false, `"18446744073709551626"`: false, `[10]`: false,
	} {
		for _, body := range []string{
			call("eth_signTransaction", `{"chainId":`+chain+`}`),
			call("eth_signTransaction", `{"chainId":`+chain+`}`, `{"wallet":"hot"}`),
			call("eth_signTypedData", `"0xab"`, typed(chain)),
			call("eth_signTypedData_v4", `"0xab"`, string(must(json.Marshal(typed(chain))))),
		} {
			r := new(recorder)
			got := r.serve("POST", "/rpc/ethereum?chain_id=10", body)
			if (len(r.requests) == 1) != passes || strings.Contains(got, never) == passes {
				t.Errorf("%s: %s", body, got)
			}
		}
	}
	r := new(recorder)
	for _, query := range []string{"chain_id=", "chain_id=0", "chain_id=base", "chain_id=-1", "chain_id=1&chain_id=1"} {
		expect(t, r.serve("POST", "/rpc/ethereum?"+query, call("eth_chainId")), "400 ", "chain_id", never)
	}
	expect(t, r.serve("POST", "/rpc/ethereum?chain_id=10", call("eth_signTransaction", `{"chainId":1}`, `{"chain_id":1}`)), never)
	if len(r.requests) > 0 {
		t.Errorf("the API was called with %v", r.requests)
	}
}
