package plain_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

func TestText(t *testing.T) {
	const unavailable = "unavailable: a node is unreachable or behind, or there is no leader"
	for text, want := range map[string]string{
		"above 10 ETH in 24h0m0s.":                                      "above 10 ETH in 24 hours.",
		"168h0m0s, not 1h50m0s":                                         "7 days, not 1 hour 50 minutes",
		"(1.5s, 80ms, 0s)":                                              "(1.5 seconds, 80 milliseconds, 0 seconds)",
		"eve tried key.sign-transfer with key logs/key.sign":            "eve tried “sign for a wallet” with key logs/key.sign",
		`from "10s" to k8s; run: conclave grant bob key.sign --for 10s`: `from "10s" to k8s; run: conclave grant bob key.sign --for 10s`,
		"node n2: cluster: node is unreachable: n2: no connection":      "node n2 does not answer",
		unavailable + ": cluster: no leader":                            "no leader",
		unavailable:                                                     "a node is unreachable or behind, or there is no leader",

		"cluster: node is unreachable: n2: dial tcp 127.0.0.1:1: refused; ask n1": "node n2 does not answer; ask n1",
		"cluster: node is unreachable: cluster: outcome unknown: EOF":             "a node does not answer, and the outcome is unknown",
		"rpc error: code = DeadlineExceeded desc = context deadline exceeded":     "no answer came in time",
		"node n1: hsm: the device is lost":                                        "node n1: the device is lost",
		"seal the cluster: it helps":                                              "seal the cluster: it helps",
	} {
		if got := plain.Text(text); got != want {
			t.Errorf("%s\n got: %s\nwant: %s", text, got, want)
		}
	}
}

func TestAmountsAreNotRounded(t *testing.T) {
	for text, want := range map[string]string{"": "", "999": "999", "1000000 USDC": "1,000,000 USDC", "1234.000000001": "1,234.000000001"} {
		if got := plain.Amount(text); got != want {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func TestEveryActionHasANameOfItsOwn(t *testing.T) {
	seen := map[string]fsm.Action{}
	for d := range fsm.Deeds() {
		name := plain.Action(string(d.Action))
		if name == "" || strings.Contains(name, d.Action.On()+".") || seen[name] != "" {
			t.Errorf("%s is called %q (as is %q)", d.Action, name, seen[name])
		}
		seen[name] = d.Action
	}
}
