package e2e_test

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// signs counts the signatures that a receiver is sent. It does little, because it shares the client's process.
type signs struct{ atomic.Int64 }

func (s *signs) read(r io.Reader) {
	mark, window := []byte(`"done"`), make([]byte, 32<<10)
	for kept := 0; ; {
		n, err := r.Read(window[kept:])
		s.Add(int64(bytes.Count(window[:kept+n], mark)))
		if kept = copy(window, window[max(0, kept+n-len(mark)+1):kept+n]); err != nil {
			return
		}
	}
}

// receivers starts a webhook and a syslog receiver, and returns the settings that give every use to them, to files and to an archive in dir.
func receivers(b *testing.B, dir string, hooked, logged *signs) (settings string) {
	siem := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { hooked.read(r.Body) }))
	b.Cleanup(siem.Close)
	syslog, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: siem.TLS.Certificates})
	if err != nil {
		b.Fatal(err)
	}
	var running sync.WaitGroup
	b.Cleanup(func() { _ = syslog.Close(); running.Wait() })
	running.Go(func() {
		for conn, err := syslog.Accept(); err == nil; conn, err = syslog.Accept() {
			running.Go(func() { logged.read(conn); _ = conn.Close() })
		}
	})
	ca := file(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: siem.Certificate().Raw}))
	return fmt.Sprintf(`syslog: [{name: siem, address: %q, ca: %[3]s}]
webhooks: [{name: hook, url: %[2]q, ca: %[3]s}]
files: [{name: shipper, directory: %[4]s, format: ocsf}]
archive: {directory: %[4]s, every: 1m}
`, syslog.Addr(), siem.URL, ca, dir)
}

// BenchmarkEvidence gives one follower syslog, a webhook, files and an archive, each with every use, and the other follower none. Both sign 1,000 times a second, in turns.
// It reports the first one's time for a signature, and its processor time, as ratios to the other's. What no setting turns off is in both.
//
// Receivers and the archive work on after a turn. So the price in processor time is the difference of the two nodes over the whole run, until the archive has every use.
// It is set against what the other node computed in its own turns.
func BenchmarkEvidence(b *testing.B) {
	const rounds, calls = 6, 3000
	var hooked, logged signs
	dir := b.TempDir()
	settings := receivers(b, dir, &hooked, &logged)
	c := dev(b)
	leader := c.leader(b)
	followers := slices.DeleteFunc(slices.Clone(c.nodes), func(n *member) bool { return n == leader })
	if err := os.WriteFile(followers[0].config(), append(read(b, followers[0].config()), settings...), 0o600); err != nil {
		b.Fatal(err)
	}
	followers[0].signal(b, syscall.SIGKILL)
	c.admin.ok(b, "key", "create", "k", "--algorithm", "ecdsa-p256")
	c.serving(b, time.Minute)
	var took [2][]time.Duration
	var signing [2]float64
	apis := []*client.Client{c.sdk(b, c.admin, followers[0].api), c.sdk(b, c.admin, followers[1].api)}
	difference := func() float64 { return processorTicks(b, followers[0]) - processorTicks(b, followers[1]) }
	atFirst := difference()
	for turn := range 2 * rounds {
		i, pace := turn%2, time.Tick(time.Millisecond)
		before := processorTicks(b, followers[i])
		for range calls {
			<-pace
			begun := time.Now()
			if _, err := apis[i].Sign(b.Context(), &vaultpb.SignRequest{Name: "k", Data: []byte("x")}); err != nil {
				b.Fatal(err)
			}
			took[i] = append(took[i], time.Since(begun))
		}
		signing[i] += processorTicks(b, followers[i]) - before
		eventually(b, time.Minute, "the receivers have the uses", func() error {
			if n := min(hooked.Load(), logged.Load()); n < int64(len(took[0])) {
				return fmt.Errorf("one has %d", n)
			}
			return nil
		})
	}
	eventually(b, 3*time.Minute, "the archive has the uses", func() error {
		folders, _ := filepath.Glob(filepath.Join(dir, "*", "usage"))
		s, err := usage.Walk(strings.Join(folders, ""), nil, nil)
		if err == nil && s.Uses < rounds*calls {
			err = fmt.Errorf("it has %d", s.Uses)
		}
		return err
	})
	const tick = 10_000 // µs
	price := difference() - atFirst
	b.ReportMetric(1+price/signing[1], "cpu-ratio")
	b.ReportMetric(price*tick/(rounds*calls), "cpu-µs-more")
	b.ReportMetric(signing[1]*tick/(rounds*calls), "cpu-µs-without")
	slices.Sort(took[0])
	slices.Sort(took[1])
	for name, at := range map[string]int{"median": rounds * calls / 2, "p99": rounds * calls * 99 / 100} {
		b.ReportMetric(float64(took[0][at])/float64(took[1][at]), name+"-ratio")
		b.ReportMetric(float64(took[1][at].Microseconds()), name+"-µs-without")
	}
}

// processorTicks is the time that a node's process has computed, in the kernel's ticks.
func processorTicks(t testing.TB, n *member) (sum float64) {
	pid, err := n.pid()
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range strings.Fields(string(read(t, fmt.Sprintf("/proc/%d/stat", pid))))[13:15] {
		ticks, err := strconv.ParseFloat(field, 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += ticks
	}
	return sum
}
