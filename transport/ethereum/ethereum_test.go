package ethereum_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/ethereum"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const receiver = "0x1111111111111111111111111111111111111111"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// call writes a call whose params are given as JSON.
func call(method string, params ...string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":7,"method":%q,"params":[%s]}`, method, strings.Join(params, ","))
}

func payment(from string, nonce, ether int) string {
	return fmt.Sprintf(`{"from":%q,"to":%q,"chainId":1,"nonce":%d,"gas":21000,"gasPrice":1,"value":"%d000000000000000000"}`,
		from, receiver, nonce, ether)
}

// start returns a cluster with the HD wallet "hot", which the user shop may use, and its first two addresses.
func start(t *testing.T) (c *transporttest.Cluster, first, second string) {
	c = transporttest.Start(t, "n1")
	wallets := vaultpb.NewWalletsClient(c.Client(nil))
	must(wallets.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{
		RequestId: string(vaulttest.Request()), Name: "hot", Chain: "ethereum", Hd: true,
		Labels: []*vaultpb.Label{{Name: "users", Value: "shop"}},
		Rules: &vaultpb.WalletRules{Period: durationpb.New(time.Hour), Messages: []string{"hello"}, Chains: []*vaultpb.ChainRules{{
			ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"},
			Limits: []*vaultpb.WalletLimit{{Asset: "ETH", To: []string{"any"}, PerTransaction: "2", PerPeriod: "3"}},
		}}},
	}))
	address := func(path string) string {
		return must(wallets.GetWalletAddress(t.Context(), &vaultpb.GetWalletAddressRequest{Name: "hot", Path: path})).GetAddress()
	}
	return c, address("0/0"), address("0/1")
}

func post(t *testing.T, client *http.Client, url, body string) string {
	t.Helper()
	response := must(client.Post(url, "application/json", strings.NewReader(body)))
	defer func() { _ = response.Body.Close() }()
	return fmt.Sprintf("%d %s", response.StatusCode, must(io.ReadAll(response.Body)))
}

func expect(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%.400s\nlacks %s", got, part)
		}
	}
}

func TestANodeSignsUnderTheCallersRightsAndTheRules(t *testing.T) {
	c, first, second := start(t)
	as := func(who ...tls.Certificate) func(path, body string) string {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(c.CA())
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: who}}}
		t.Cleanup(client.CloseIdleConnections)
		return func(path, body string) string {
			return post(t, client, "https://"+c.Addresses()[0]+"/rpc/ethereum"+path, body)
		}
	}
	shop, other := as(c.Issue(fsm.RoleUser, "shop", time.Hour, 0)), as(c.Issue(fsm.RoleUser, "other", time.Hour, 0))
	sign := func(from string, nonce, ether int, options ...string) string {
		return call("eth_signTransaction", append([]string{payment(from, nonce, ether)}, options...)...)
	}

	expect(t, as()("", sign(first, 0, 1)), "401 ", `"kind":"UNAUTHENTICATED"`)
	expect(t, other("", call("eth_accounts")), `"result":[]`)
	expect(t, other("", sign(first, 0, 1)), `"code":-32000`)
	expect(t, other("/hot", sign(first, 0, 1)), `"code":-32003`, `"kind":"DENIED"`)

	expect(t, shop("", call("eth_accounts")), `200 {"jsonrpc":"2.0","id":7,"result":["`+first+`"]}`)
	expect(t, shop("/hot?path=0/1", call("eth_accounts")), `["`+second+`"]`)
	expect(t, shop("", sign(first, 0, 1)), `"result":"0xf8`)
	expect(t, shop("/hot?path=0/1", sign(second, 0, 1)), `"result":"0xf8`)
	expect(t, shop("", sign(second, 1, 1, `{"wallet":"hot","path":"0/1"}`)), `"result":"0xf8`)
	expect(t, shop("", sign(first, 1, 3)), "200 ", `"code":-32003`)
	expect(t, shop("", sign(first, 1, 1)), "200 ", `"code":-32005`, `"kind":"BUDGET"`)
	expect(t, shop("", call("eth_signTransaction", `{"from":"`+first+`","chainId":1}`)), `"code":-32602`, "nonce")

	signature := shop("", call("eth_sign", `"`+first+`"`, `"hello"`))
	expect(t, signature, `"result":"0x`)
	expect(t, shop("", call("personal_sign", `"0x68656c6c6f"`, `"`+first+`"`, `""`)), signature)
}

func TestTheChainIDIsAnsweredWhereItIsUnambiguous(t *testing.T) {
	api := transporttest.Start(t).Client(nil)
	create := func(name, family string, ids ...uint64) {
		rules := &vaultpb.WalletRules{Period: durationpb.New(time.Hour)}
		for _, id := range ids {
			rules.Chains = append(rules.Chains, &vaultpb.ChainRules{ChainId: id, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"}})
		}
		must(api.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: name, Chain: family, Rules: rules}))
	}
	ask := func(path string) string {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), "POST", "/rpc/ethereum"+path, strings.NewReader(call("eth_chainId")))
		ethereum.New(api).ServeHTTP(w, r)
		return w.Body.String()
	}
	create("btc", "bitcoin", 0)
	for _, path := range []string{"", "/btc", "/absent"} {
		expect(t, ask(path), "-32000")
	}
	create("a", "ethereum", 8453)
	create("b", "ethereum", 8453)
	expect(t, ask(""), `"result":"0x2105"`)
	create("both", "ethereum", 10, 1)
	expect(t, ask(""), "-32602", "[1 10 8453]", "name one")
	expect(t, ask("/both"), "-32602", "[1 10]")
	expect(t, ask("/a"), `"result":"0x2105"`)
}

func TestTheAgentServesHTTPAndIPCOnOneSocket(t *testing.T) {
	c, first, _ := start(t)
	dir := must(os.MkdirTemp("", "agent")) // a socket's path must be short
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "sock")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	l, client, ended := must(net.Listen("unix", socket)), c.Client(nil), make(chan error)
	go func() { ended <- agent.Serve(ctx, l, client, api.Relayed, slog.New(slog.DiscardHandler)) }()

	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	web := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	expect(t, post(t, web, "http://localhost/rpc/ethereum", call("eth_accounts")), first)
	expect(t, post(t, web, "http://localhost/rpc/ethereum?chain_id=10", call("eth_chainId")), "chain_id=10", never)

	conn := must(net.Dial("unix", socket))
	defer func() { _ = conn.Close() }()
	must(io.WriteString(conn, call("eth_accounts")+"\n["+call("eth_gasPrice")+"]"))
	replies := bufio.NewReader(conn)
	expect(t, must(replies.ReadString('\n')), first)
	expect(t, must(replies.ReadString('\n')), `[{`, "-32601")

	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := replies.ReadByte(); err == nil {
		t.Error("the connection outlives the agent")
	}
}

// recorder stands for the API. It keeps the requests, and answers each with one error.
type recorder struct {
	grpc.ClientConnInterface
	requests []proto.Message
	err      error
}

func (r *recorder) Invoke(_ context.Context, _ string, args, _ any, _ ...grpc.CallOption) error {
	r.requests = append(r.requests, args.(proto.Message))
	return r.err
}

func (r *recorder) serve(method, target, body string) string {
	w := httptest.NewRecorder()
	ethereum.New(r).ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return fmt.Sprintf("%d %s", w.Code, w.Body)
}

var badRequests = map[string]string{
	``:                                      `"id":null,"error":{"code":-32700`,
	call("eth_sign", `"a"`, "\"\xff\""):     "-32700",
	`[]`:                                    "1 to 100 calls",
	`[1]`:                                   `[{"jsonrpc":"2.0","id":null,"error":{"code":-32600`,
	`{"id":"a","method":"eth_accounts"}`:    `"id":"a","error":{"code":-32600`,
	call("eth_sendTransaction", "{}"):       "never contacts a chain",
	call("eth_signTransaction"):             "are [transaction]",
	call("eth_sign", `"a"`, `"0x1"`):        "message: ",
	call("eth_sign", `null`, `"hello"`):     "address: ",
	call("eth_accounts", `{"walet":"hot"}`): "the last param",
	`{"jsonrpc":"2.0","method":"eth_signTransaction","params":[{}]}`:      "204 ",
	`{"jsonrpc":"2.0","id":1,"method":"eth_signTransaction","params":{}}`: "-32602",
	"[" + strings.Repeat(call("eth_accounts")+",", 100) + "1]":            "1 to 100 calls",
}

func TestABadRequestIsExplainedAndReachesNoWallet(t *testing.T) {
	r := new(recorder)
	for body, want := range badRequests {
		expect(t, r.serve("POST", "/rpc/ethereum", body), want)
	}
	huge := call("eth_sign", `"a"`, `"`+strings.Repeat("a", 1<<20)+`"`)
	expect(t, r.serve("POST", "/rpc/ethereum", huge), "413 ", "at most")
	expect(t, r.serve("POST", "/rpc/ethereum?paht=0/1", call("eth_accounts")), "400 ", "the query")
	expect(t, r.serve("POST", "/rpc/ethereum2", call("eth_accounts")), "404 ")
	expect(t, r.serve("GET", "/rpc/ethereum", ""), "405 ")
	expect(t, r.serve("GET", "/rpc/ethereum/upcheck", ""), "200 OK")
	for text, want := range map[string]string{huge: "at most", "{]" + call("eth_accounts"): "-32700"} {
		var out bytes.Buffer
		ethereum.New(r).ServeStream(t.Context(), strings.NewReader(text), &out)
		expect(t, out.String(), want)
	}
	if len(r.requests) > 0 {
		t.Errorf("the API was called with %.200v", r.requests)
	}
}

func TestOptionsAndErrorsPassThrough(t *testing.T) {
	r := &recorder{err: kind.New(kind.NeedsApproval, "ask the treasury", map[string]string{kind.MetaRequest: "r1"})}
	body := call("eth_signTypedData_v4", `"0xab"`, `{"a": 1,"a":2}`, `{"confirmation":{"withdrawal_id":"w","issued_at":5,"signature":"AQ=="}}`)
	expect(t, r.serve("POST", "/rpc/ethereum/treasury/hot?path=0/1&to_path=0/2", body), "200 ", "ask the treasury", `"r1"`, "NEEDS_APPROVAL")
	want := &vaultpb.SignTransactionRequest{
		Name: "treasury/hot", From: "0xab", TypedData: `{"a": 1,"a":2}`, Path: "0/1", ToPath: "0/2",
		Confirmation: &vaultpb.Confirmation{WithdrawalId: "w", IssuedAt: 5, Signature: []byte{1}},
	}
	if !proto.Equal(r.requests[0], want) {
		t.Errorf("the API got %v", r.requests[0])
	}
	r.err = kind.New(kind.Sealed, "sealed", nil)
	expect(t, r.serve("POST", "/rpc/ethereum", body), "503 ", "-32002")
}

// FuzzEveryReplyIsJSON also checks that no call is served with a query that would be ignored in part.
func FuzzEveryReplyIsJSON(f *testing.F) {
	serve := func(r *recorder, query, body string) *httptest.ResponseRecorder {
		w, request := httptest.NewRecorder(), httptest.NewRequest("POST", "/rpc/ethereum/hot", strings.NewReader(body))
		request.URL.RawQuery = query
		ethereum.New(r).ServeHTTP(w, request)
		return w
	}
	sign := call("eth_signTransaction", payment(receiver, 0, 1))
	for _, query := range []string{"chain_id=1", "path=0%2F1&to_path=0/2&chain_id=0x1"} {
		r := new(recorder)
		if w := serve(r, query, sign); len(r.requests) == 0 {
			f.Fatalf("the seed %s reaches no wallet: %s", query, w.Body)
		}
		f.Add(query, sign)
	}
	f.Add("", sign+call("personal_sign", `"0x00"`, `"a"`, "null"))
	for body := range badRequests {
		f.Add("", body)
	}
	understood := regexp.MustCompile(`^(?s:path=.*|to_path=.*|chain_id=(0*[1-9][0-9]*|0x0*[1-9a-fA-F][0-9a-fA-F]*))$`)
	f.Fuzz(func(t *testing.T, query, body string) {
		r := new(recorder)
		w := serve(r, query, body)
		if w.Code != http.StatusBadRequest {
			for name, values := range must(url.ParseQuery(query)) {
				if len(values) != 1 || strings.Contains(name, "=") || !understood.MatchString(name+"="+values[0]) {
					t.Errorf("the call is served with %s=%q", name, values)
				}
			}
		}
		ethereum.New(r).ServeStream(t.Context(), strings.NewReader(body), w.Body)
		for line := range bytes.Lines(w.Body.Bytes()) {
			if !json.Valid(line) {
				t.Fatalf("the reply is %q", line)
			}
		}
	})
}

func TestARequestToSignHoldsTheDestructionOfAWallet(t *testing.T) {
	c, first, _ := start(t)
	admin := c.Client(nil)
	must(admin.Keys().Suspend(t.Context(), "hot", "closed"))
	_, err := admin.Keys().Destroy(t.Context(), "hot", "closed", 0)
	asked := &vaultpb.GetRequestRequest{Id: kind.Metadata(err)[kind.MetaRequest]}
	for _, identity := range c.Custodians[:2] {
		certificate := must(pki.Custodian(c.ID, string(identity.Name()), custodianKey{identity}))
		custodian := c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
		must(custodian.Decide(t.Context(), must(custodian.GetRequest(t.Context(), asked)).GetRequest(), true, ""))
	}
	must(admin.Keys().Destroy(t.Context(), "hot", "closed", 0))
	c.WantDated("hot", 0)
	expect(t, asker(t, admin)("", call("eth_signTransaction", payment(first, 0, 1))), `"error"`)
	c.WantHeld("hot", 0, c.Admin.ID.Name())
}

type custodianKey struct{ *ceremony.Identity }

func (k custodianKey) Public() crypto.PublicKey {
	return ed25519.PublicKey(k.Identity.Public().SigningKey)
}

func (k custodianKey) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	return k.Identity.Sign(message), nil
}

func TestALimitThatPassesSaysWhenToRetry(t *testing.T) {
	sign := call("eth_sign", `"0xab"`, `"0x01"`)
	r := &recorder{err: kind.New(kind.Limit, "wait", map[string]string{kind.MetaRetryAfter: "90"})}
	byCall, byPipeline := httptest.NewRecorder(), httptest.NewRecorder()
	ethereum.New(r).ServeHTTP(byCall, httptest.NewRequest("POST", "/rpc/ethereum", strings.NewReader(sign)))
	ethereum.Refuse(byPipeline, r.err)
	for _, w := range []*httptest.ResponseRecorder{byCall, byPipeline} {
		expect(t, fmt.Sprint(w.Code, " after ", w.Header().Get("Retry-After"), w.Body), "429 after 90", "-32005")
	}
	expect(t, r.serve("POST", "/rpc/ethereum", "["+sign+"]"), "200 ", `"retry_after":"90"`) // other calls of a batch may have been signed
	r.err = kind.New(kind.Limit, "full", nil)
	expect(t, r.serve("POST", "/rpc/ethereum", sign), "200 ", "-32005")
}
