package e2e_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

const monitoringFiles = "../../scripts/package/monitoring/"

// promtool is that program's path, quoted for a script, whose PATH is not ours.
func promtool(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("promtool")
	if err != nil {
		t.Fatalf("%v; scripts/test.sh e2e fetches it", err)
	}
	return fmt.Sprintf("%q", path)
}

// TestAlertRules: promtool accepts the rules, and runs their tests. Package alert checks that each rule has one.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	caller{dir: monitoringFiles, env: map[string]string{}}.bash(t, promtool(t)+" check rules --lint-fatal alerts.yml; "+promtool(t)+" test rules alerts_test.yml")
}

// TestMonitoring plays the manual's page with a real Prometheus, which then watches the cluster lose its quorum, and a node come back sealed.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	var spans harness.Buffer
	collector := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var sent tracepb.TracesData
		if err := proto.Unmarshal(body, &sent); err != nil {
			fmt.Fprintln(&spans, err)
		}
		for _, resource := range sent.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				for _, s := range scope.GetSpans() {
					fmt.Fprintf(&spans, "%x-%x %v\n", s.GetTraceId(), s.GetParentSpanId(), s)
				}
			}
		}
	}))
	t.Cleanup(collector.Close)
	c := unfounded(t, "ceremony")
	first := c.nodes[0]
	c.docs[0].Backup = map[string]string{"every": "24h", "directory": c.dir}
	c.docs[0].Traces = map[string]string{"endpoint": collector.URL + "/v1/traces", "ca_file": file(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: collector.Certificate().Raw}))}
	c.docs[0].write(t, first)
	c.found(t)
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)

	who := c.admin.at(first.api)
	who.dir = t.TempDir()
	who.bash(t, manualtest.Open(t, "monitoring.md").Script())
	p := startPrometheus(t, who, c.addresses())
	const shell = `node=https://$CONCLAVE_ADDR; prom="--cert prom/prometheus.crt --key prom/prometheus.key"
		answers() { test "$(curl -sS -o body -w '%{http_code}' --cacert prom/ca.crt "${@:2}")" = $1 || { cat body; false; }; }
		`
	const trace, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	who.bash(t, shell+`conclave key create secret-name --algorithm ed25519 --rotate-every 2d
		conclave sign secret-name --in prom/ca.crt --out signature
		traced="traceparent: 00-`+trace+`-`+parent+`-01"
		answers 403 $prom -H "$traced" $node/api/v1/keys/secret-name:sign -d '{"data": "aGk="}'
		answers 200 --cert $CONCLAVE_CERT --key $CONCLAVE_KEY -H "$traced" $node/api/v1/keys/secret-name:rotate -d '{}'
		answers 404 $node/secret-name
		answers 401 $node/metrics
		answers 200 $prom $node/metrics
		`+promtool(t)+` check metrics <body`)
	eventually(t, time.Minute, "the collector has the spans", func() error {
		for _, part := range []string{trace + "-" + parent, "conclave.vault.v1.Keys/RotateKey", "key.rotate", "call the leader", "DENIED"} {
			if !strings.Contains(spans.String(), part) {
				return fmt.Errorf("no %s in %s", part, spans.String())
			}
		}
		return nil
	})
	if all := spans.String() + string(read(t, filepath.Join(who.dir, "body"))); strings.Contains(all, "secret-name") {
		t.Errorf("a key is named in\n%s", all)
	}
	p.finds(t, `sum(conclave_serving) == 3`, `sum(conclave_is_leader) == 1`, `min(conclave_rotations_due) == 1`, `max(conclave_rotations_overdue) == 0`,
		`conclave_calls_total{action="key.sign", outcome="DENIED"} == 1`, `conclave_call_duration_seconds_count{action="key.sign"} == 1`,
		`conclave_call_duration_seconds_count{action="key.rotate"} == 1`, `absent(conclave_call_duration_seconds_count{action="none"})`,
		`count(conclave_certificate_expiry_timestamp_seconds - time() > 21 * 86400) == 9`, `absent(ALERTS{alertname!~"Conclave(Disk|Backup|UsesSlow|ManyElections).*"})`)

	dashboard := read(t, monitoringFiles+"dashboard.json")
	p.finds(t, regexp.MustCompile(`\b(conclave|process|go)_\w+`).FindAllString(string(dashboard)+string(read(t, monitoringFiles+"alerts.yml")), -1)...)
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(dashboard, &board); err != nil || len(board.Panels) == 0 {
		t.Fatalf("the dashboard has no panels: %v", err)
	}
	who.bash(t, shell+"answers 401 $node/metrics") // a refusal between two scrapes
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			p.finds(t, strings.NewReplacer("$job", "conclave", "$__rate_interval", "5m", "offset 1m", "offset 1s").Replace(target.Expr))
		}
	}

	who.bash(t, shell+`conclave client-cert issue --role user --name gone --out gone/
		conclave client-cert revoke --role user --name gone --reason retired
		answers 401 --cert gone/gone.crt --key gone/gone.key $node/metrics`)

	c.stop(t, c.nodes[1])
	c.stop(t, c.nodes[2])
	p.finds(t, `sum(up) == 1`, `sum(conclave_lease_valid) == 0`, `ALERTS{alertname="ConclaveNoLeader"}`, `ALERTS{alertname="ConclaveNoLease"}`, `ALERTS{alertname="ConclaveNoNodeServes"}`)
	who.bash(t, shell+"answers 503 $node/healthz; answers 200 $node/health; answers 200 $prom $node/metrics")

	c.start(t, c.nodes[1])
	p.finds(t, `sum(conclave_serving) == 1`, `ALERTS{alertname="ConclaveSealed", instance="`+c.nodes[1].api+`"}`)
	p.finds(t, `ALERTS{alertname="ConclaveMemberGone", member="m3"}`)
	who.at(c.nodes[1].api).bash(t, shell+"answers 503 $node/healthz")
}

// prometheus is the address of one that runs.
type prometheus string

// startPrometheus runs it with the configuration of the manual, at a faster pace.
func startPrometheus(t *testing.T, who caller, targets []string) prometheus {
	t.Helper()
	_, config, _ := strings.Cut(manualtest.Markdown(t, "monitoring.md"), "```yaml\n")
	config, _, _ = strings.Cut(config, "```")
	config = strings.NewReplacer("15s", "1s", "10.0.0.1:7443, 10.0.0.2:7443, 10.0.0.3:7443", strings.Join(targets, ", ")).Replace(config)
	who.bash(t, "cp "+file(t, []byte(config))+" prometheus.yml; cp "+file(t, read(t, monitoringFiles+"alerts.yml"))+" alerts.yml")
	addr := free(t, 1)[0]
	cmd := exec.Command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+addr)
	cmd.Dir = who.dir
	process, err := harness.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := process.Stop(stopTime); err != nil || t.Failed() {
			t.Logf("prometheus: %v\n%s", err, process.Output())
		}
	})
	return prometheus(addr)
}

// finds waits until each query has a result.
func (p prometheus) finds(t *testing.T, queries ...string) {
	t.Helper()
	for _, query := range queries {
		eventually(t, time.Minute, query, func() error {
			r, err := http.Get("http://" + string(p) + "/api/v1/query?query=" + url.QueryEscape(query))
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if answer, _ := io.ReadAll(r.Body); !strings.Contains(string(answer), `"value":`) {
				return fmt.Errorf("the answer is %s", answer)
			}
			return nil
		})
	}
}
