package upgrade_test

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/internal/system"
)

// Each row is measured in turns, so that other work on the machine affects both programs.
const costTurns, costCallers, callsPerTurn = 9, 16, 250

// BenchmarkCallsBesideTheLastRelease compares the CPU time that three nodes spend on an application's call, made with a token.
// The ratio is the median of the turns' ratios.
func BenchmarkCallsBesideTheLastRelease(b *testing.B) {
	released, err := releases.Newest().Program(b.Context())
	must(b, err)
	current, err := harness.Program(b.Context())
	must(b, err)
	before, after := startApplication(b, released), startApplication(b, current)
	data := base64.StdEncoding.EncodeToString(make([]byte, 32))
	for _, row := range []struct{ name, path, body string }{
		{"encrypt", "/v1/transit/encrypt/aes256-gcm96", `{"plaintext":"` + data + `"}`},
		{"decrypt", "/v1/transit/decrypt/aes256-gcm96", `{"ciphertext":"CIPHERTEXT"}`},
		{"ed25519", "/v1/transit/sign/ed25519", `{"input":"` + data + `"}`},
		{"p-256", "/v1/transit/sign/ecdsa-p256", `{"input":"` + data + `"}`},
		{"datakey", "/v1/transit/datakey/plaintext/aes256-gcm96", `{}`},
		{"rest", "/api/v1/keys/aes256-gcm96:encrypt", `{"plaintext":"` + data + `"}`},
	} {
		b.Run(row.name, func(b *testing.B) {
			var spentBefore, spentAfter, ratios []float64
			for range costTurns * b.N {
				x, y := before.measure(b, row.path, row.body), after.measure(b, row.path, row.body)
				spentBefore, spentAfter, ratios = append(spentBefore, x), append(spentAfter, y), append(ratios, y/x)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(spentBefore), "µs/released")
			b.ReportMetric(median(spentAfter), "µs/current")
			b.ReportMetric(median(ratios), "ratio")
		})
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// application calls one follower of a development cluster.
type application struct {
	url, token, ciphertext string
	connections            *http.Transport
	nodes                  []int // process ids
}

func startApplication(b *testing.B, program string) *application {
	b.Helper()
	dir := b.TempDir()
	dev, err := harness.Start(exec.CommandContext(b.Context(), program, "dev", "--dir", dir)) //nolint:gosec // the program under test
	must(b, err)
	b.Cleanup(dev.Kill)
	must(b, dev.Await(b.Context(), harness.Patience, "conclave dev: ready"))
	var nodes []node
	must(b, json.Unmarshal([]byte(read(b, dir, "ports.json")), &nodes))

	const create = `. "$1"/env.sh && "$0" token create --role administrator --name shop --out -`
	token, err := exec.CommandContext(b.Context(), "sh", "-c", create, program, dir).Output() //nolint:gosec // the program under test
	must(b, err)
	a := &application{url: "https://" + nodes[1].API, token: strings.TrimSpace(string(token)), nodes: childrenOf(b, dev.Pid())}
	trusting := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the benchmark's own node
	a.connections = &http.Transport{TLSClientConfig: trusting, MaxIdleConnsPerHost: costCallers}
	b.Cleanup(a.connections.CloseIdleConnections)
	for _, keyType := range []string{"aes256-gcm96", "ed25519", "ecdsa-p256"} {
		a.call(b, "/v1/transit/keys/"+keyType, `{"type":"`+keyType+`"}`)
	}
	var encrypted struct{ Data struct{ Ciphertext string } }
	plaintext := `{"plaintext":"` + base64.StdEncoding.EncodeToString(make([]byte, 32)) + `"}`
	must(b, json.Unmarshal(a.call(b, "/v1/transit/encrypt/aes256-gcm96", plaintext), &encrypted))
	a.ciphertext = encrypted.Data.Ciphertext
	return a
}

func childrenOf(b *testing.B, pid int) (children []int) {
	b.Helper()
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	must(b, err)
	for _, list := range lists {
		text, _ := os.ReadFile(list) //nolint:gosec // a thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			child, err := strconv.Atoi(field)
			must(b, err)
			children = append(children, child)
		}
	}
	if len(children) != 3 {
		b.Fatalf("conclave dev runs the processes %v, and not three nodes", children)
	}
	return children
}

func (a *application) call(b *testing.B, path, body string) []byte {
	r, err := http.NewRequestWithContext(b.Context(), http.MethodPost, a.url+path, strings.NewReader(body))
	if err != nil {
		b.Error(err)
		return nil
	}
	r.Header.Set("Authorization", "Bearer "+a.token)
	r.Header.Set("Content-Type", "application/json")
	answer, err := a.connections.RoundTrip(r)
	if err != nil {
		b.Error(err)
		return nil
	}
	defer func() { _ = answer.Body.Close() }() // it was only read
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusOK {
		b.Errorf("%s: %d %s %v", path, answer.StatusCode, text, err)
	}
	return text
}

// measure returns the nodes' CPU time for one call, in microseconds.
func (a *application) measure(b *testing.B, path, body string) float64 {
	b.Helper()
	body = strings.Replace(body, "CIPHERTEXT", a.ciphertext, 1)
	began := a.cpuTime(b)
	var callers sync.WaitGroup
	for range costCallers {
		callers.Go(func() {
			for i := 0; i < callsPerTurn && !b.Failed(); i++ {
				a.call(b, path, body)
			}
		})
	}
	callers.Wait()
	return float64(a.cpuTime(b)-began) / float64(time.Microsecond) / (costCallers * callsPerTurn)
}

func (a *application) cpuTime(b *testing.B) (sum time.Duration) {
	b.Helper()
	for _, pid := range a.nodes {
		used, err := system.CPUTime(pid)
		must(b, err)
		sum += used
	}
	return sum
}
