package ethereum_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
)

// TestViemSignsOnTwoChainsThroughTheAgent replays viem's signTransaction. It asks for the chain id in a call without params, and puts
// the answer into the transaction.
func TestViemSignsOnTwoChainsThroughTheAgent(t *testing.T) {
	const token = "the-token-of-the-agents-port"
	client, from := startTwoChains(t)
	ctx, stop := context.WithCancel(t.Context())
	l, ended := must(agent.ListenLoopback("127.0.0.1:0")), make(chan error)
	go func() {
		ended <- agent.ServeLoopback(ctx, l, token, client, api.Relayed, slog.New(slog.DiscardHandler))
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	send := func(query, body string) string {
		r := must(http.NewRequestWithContext(ctx, "POST", "http://"+l.Addr().String()+"/rpc/ethereum"+query, strings.NewReader(body)))
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("Content-Type", "application/json")
		response := must((&http.Transport{DisableKeepAlives: true}).RoundTrip(r))
		defer func() { _ = response.Body.Close() }()
		return string(must(io.ReadAll(response.Body)))
	}
	result := regexp.MustCompile(`"result":"(0x[0-9a-f]+)"`)
	signTransaction := func(query, fields string) string {
		answer := send(query, `{"jsonrpc":"2.0","id":0,"method":"eth_chainId"}`)
		chain := result.FindStringSubmatch(answer)
		if chain == nil {
			return answer
		}
		const transaction = `{%s"gas":"0x5208","maxFeePerGas":"0x2","maxPriorityFeePerGas":"0x1","nonce":"0x0","to":%q,"value":"0x1",` +
			`"chainId":%q,"from":%q}`
		return send(query, call("eth_signTransaction", fmt.Sprintf(transaction, fields, receiver, chain[1], from)))
	}

	// The RLP of an EIP-1559 transaction begins with its length, the chain id, the nonce and the fees.
	for query, id := range map[string]string{"?chain_id=1": "01", "?chain_id=8453": "822105", "/both?chain_id=8453": "822105"} {
		if got := signTransaction(query, ""); !regexp.MustCompile(`"result":"0x02f8..` + id + "800102").MatchString(got) {
			t.Errorf("%s: %s", query, got)
		}
	}
	expect(t, signTransaction("", ""), "ambiguous", never)
	expect(t, signTransaction("?chain_id=10", ""), "chain_id=10", never)
	delegation := `"authorizationList":[{"address":"` + receiver + `","chainId":"0x1","nonce":"0x1","r":"0x1","s":"0x1","yParity":"0x0"}],`
	expect(t, signTransaction("?chain_id=1", delegation), "EIP-7702", `"kind":"DENIED"`, never)
}
