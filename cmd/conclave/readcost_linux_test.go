package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/cmd/e2e/reads"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// BenchmarkReads runs every read against one node, with 10,000 keys and then with 100,000. It reports the CPU time of client and node
// together, without the start of the program. "growth" is the ratio between the sizes, and should be about 1 for reads.Small, and at
// most about 10 for the others. "exports" is the cost in multiples of conclave export. Run it with -benchtime 1x.
func BenchmarkReads(b *testing.B) {
	r, before := newReadBench(b), map[string]time.Duration{}
	for _, keys := range []int{10_000, 100_000} {
		r.fill(keys)
		costs := map[string]time.Duration{}
		for _, group := range []struct {
			name  string
			reads []string
			runs  int
		}{{"small", reads.Small, 5}, {"search", reads.Searches, 1}, {"whole", reads.Whole, 1}} {
			for _, line := range group.reads {
				b.Run(fmt.Sprintf("%d/%s/%s", keys, group.name, strings.ReplaceAll(line, "/", ":")), func(b *testing.B) {
					first, least := r.measure(b, line, group.runs*b.N)
					costs[line] = least
					reportRead(b, first, least, before[line], costs["export"])
				})
			}
		}
		before = costs
	}
}

// reportRead reports the cost of a read, and its ratios to those that were measured: of the smaller node, and of an export.
func reportRead(b *testing.B, first, least, smaller, export time.Duration) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(least.Seconds()*1000, "cpu-ms")
	b.ReportMetric(first.Seconds()*1000, "first-cpu-ms")
	for unit, base := range map[string]time.Duration{"growth": smaller, "exports": export} {
		if base > 0 {
			b.ReportMetric(float64(least)/float64(base), unit)
		}
	}
}

// TestTheMeasuredReadsSucceed keeps the benchmark working.
func TestTheMeasuredReadsSucceed(t *testing.T) {
	if testing.Short() {
		t.Skip("it runs more than a hundred commands")
	}
	r := newReadBench(t)
	r.addKey()
	r.useEveryKey(t)
	for _, line := range slices.Concat(reads.Small, reads.Searches, reads.Whole, busyReads) {
		r.measure(t, line, 1)
	}
}

// readBench is a node with one of everything, and its administrator's command line and browser.
type readBench struct {
	cluster *transporttest.Cluster
	env     map[string]string // also the variables in the lines
	browser *http.Client
	keys    int
}

func newReadBench(tb testing.TB) *readBench {
	tb.Helper()
	home := tb.TempDir()
	tb.Chdir(home)
	c := transporttest.Start(tb, "n1")
	transporttest.Files(tb, c.AdminCertificate, "admin.crt", "admin.key")
	jar, err := cookiejar.New(nil)
	if err := errors.Join(err, os.WriteFile("ca.crt", c.CA(), 0o600), os.WriteFile("rules.yaml", []byte(reads.Rules), 0o600)); err != nil {
		tb.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{c.AdminCertificate}}}
	tb.Cleanup(transport.CloseIdleConnections)
	r := &readBench{cluster: c, browser: &http.Client{Transport: transport, Jar: jar}, env: map[string]string{
		"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": "ca.crt", "CONCLAVE_CERT": "admin.crt", "CONCLAVE_KEY": "admin.key", "HOME": home,
	}}
	for _, line := range reads.Setup {
		r.command(tb, line, io.Discard)
	}
	for name, line := range reads.Variables {
		var out strings.Builder
		r.command(tb, line, &out)
		r.env[name] = strings.TrimSpace(out.String())
	}
	r.page(tb, http.MethodPost, "/login", "by=certificate")
	return r
}

// fill makes keys without an HSM, because they are only looked at.
func (r *readBench) fill(keys int) {
	admin := r.cluster.Admin
	r.cluster.Admin = r.cluster.Cluster.Client(fsm.RoleAdministrator, fmt.Sprint("filler-", keys)) // each identity's writes are limited
	for r.keys < keys {
		r.addKey()
	}
	r.cluster.Admin = admin
	runtime.GC()
}

func (r *readBench) addKey() {
	r.keys++
	r.cluster.Propose(fsm.CreateKey{
		ID: fsm.KeyID(uuid.NewString()), Name: fsm.KeyName(fmt.Sprintf("team-%d/customer-%07d", r.keys%100, r.keys)), Algorithm: "aes-256-gcm",
		Class: fsm.ClassStandard, Material: fsm.Material{Generation: 1, Blob: make([]byte, 40), MAC: make([]byte, 32)},
	})
}

// measure returns the cost of the first run, and the lowest, which has least of the node's background work in it.
func (r *readBench) measure(tb testing.TB, line string, runs int) (first, least time.Duration) {
	tb.Helper()
	costs := make([]time.Duration, runs)
	for i := range costs {
		r.addKey() // a cluster in use is never asked twice about the same state
		r.env["OUT"] = fmt.Sprint("out-", r.keys)
		if line := os.Expand(line, r.getenv); strings.HasPrefix(line, "/") {
			costs[i] = r.page(tb, http.MethodGet, line, "")
		} else {
			costs[i] = r.command(tb, line, io.Discard)
		}
	}
	return costs[0], slices.Min(costs)
}

func (r *readBench) getenv(name string) string { return r.env[name] }

// verdicts are the exit codes of commands that work, and answer no.
var verdicts = map[string]int{reads.OpensRequest: kind.ExitApproval, "node can-restart n1": kind.ExitUnavailable}

func (r *readBench) command(tb testing.TB, line string, stdout io.Writer) time.Duration {
	tb.Helper()
	var stderr bytes.Buffer
	var began time.Duration
	d := deps()
	d.Stdin, d.Stdout, d.Stderr = strings.NewReader("text"), stdout, &stderr
	d.Getenv = func(name string) string {
		if began == 0 && name == "CONCLAVE_ADDR" { // the program has started, and is about to connect
			began = cpuTime(tb)
		}
		return r.getenv(name)
	}
	code := cli.Run(tb.Context(), d, strings.Fields(line))
	cost := cpuTime(tb) - began
	if began == 0 || (code != kind.ExitOK && code != verdicts[line]) {
		tb.Errorf("conclave %s: exit code %d, connected: %t\n%s", line, code, began != 0, &stderr)
	}
	return cost
}

func (r *readBench) page(tb testing.TB, method, path, form string) time.Duration {
	tb.Helper()
	address := "https://" + r.cluster.Addresses()[0] + console.Prefix + path[1:]
	request, err := http.NewRequestWithContext(tb.Context(), method, address, strings.NewReader(form))
	if err != nil {
		tb.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	began := cpuTime(tb)
	reply, err := r.browser.Do(request)
	if err != nil {
		tb.Fatal(err)
	}
	_, err = io.Copy(io.Discard, reply.Body)
	loggedOut := strings.HasSuffix(reply.Request.URL.Path, "/login")
	if err := errors.Join(err, reply.Body.Close()); err != nil || reply.StatusCode != http.StatusOK || loggedOut {
		tb.Errorf("%s: %s at %s, %v", path, reply.Status, reply.Request.URL, err)
	}
	return cpuTime(tb) - began
}

func cpuTime(tb testing.TB) time.Duration {
	tb.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
