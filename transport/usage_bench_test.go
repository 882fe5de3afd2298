//go:build linux

package transport_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// withUses starts a node whose log has so many records from the two weeks before end. The key quiet has 100, and busy the others.
func withUses(b *testing.B, records int, end time.Time) *client.Client {
	c := transporttest.Start(b, "n1")
	admin, node, ids := c.Client(nil), c.Node("n1"), map[string]string{}
	for _, name := range []string{"quiet", "busy"} {
		made, err := admin.CreateKey(b.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm"})
		if err != nil {
			b.Fatal(err)
		}
		ids[name] = made.GetKey().GetId()
	}
	for left := records - 1; left >= 0; left-- {
		e := usage.Entry{
			Time: end.Add(-14 * 24 * time.Hour / time.Duration(records) * time.Duration(left)), Key: "busy", Version: 1, Outcome: usage.Done,
			Action: string(fsm.OpEncrypt), Principal: fmt.Sprint(c.Admin.ID, left%20), Address: "192.0.2.1:7",
		}
		if left%(records/100) == 0 {
			e.Key = "quiet"
		}
		e.KeyID = ids[e.Key]
		if _, err := node.Uses.Log().Append(b.Context(), &e); err != nil {
			b.Fatal(err)
		}
	}
	return admin
}

// BenchmarkUsageQuestions compares the CPU time of a node and its client at two sizes of the usage log. It needs 3 GB of disk.
func BenchmarkUsageQuestions(b *testing.B) {
	end := time.Now()
	nodes := []*client.Client{withUses(b, 100_000, end), withUses(b, 10_000_000, end)}
	<-time.After(65 * time.Second) // until both summaries are saved, so that neither answers from memory
	cpu := func() float64 {
		var r syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // it cannot fail with these arguments
		return float64(r.Utime.Nano()+r.Stime.Nano()) / 1e6
	}
	measure := func(name string, ask func(*client.Client) (answered bool, err error)) {
		b.Run(name, func(b *testing.B) {
			var ms [2]float64
			for b.Loop() {
				for i, c := range nodes {
					before := cpu()
					if answered, err := ask(c); !answered {
						b.Fatalf("no complete answer: %v", err)
					}
					ms[i] += cpu() - before
				}
			}
			b.ReportMetric(ms[0]/float64(b.N), "cpu-ms/small")
			b.ReportMetric(ms[1]/float64(b.N), "cpu-ms/large")
			b.ReportMetric(ms[1]/ms[0], "ratio")
		})
	}
	list := func(key string, back time.Duration, summary bool) func(*client.Client) (bool, error) {
		return func(c *client.Client) (bool, error) {
			r, err := c.ListUses(b.Context(), &vaultpb.ListUsesRequest{Key: key, Since: timestamppb.New(end.Add(-back)), Summary: summary})
			return len(r.GetItems()) > 0 && r.GetNextPageToken() == "", err
		}
	}
	for _, key := range []string{"quiet", "busy"} {
		measure("incident/"+key, func(c *client.Client) (bool, error) {
			r, err := c.AnalyseIncident(b.Context(), &vaultpb.AnalyseIncidentRequest{Key: key})
			return len(r.GetUses()) > 0 && len(r.GetUnknown()) == 0, err
		})
		measure("chart/"+key, list(key, 7*24*time.Hour, true))
	}
	measure("list/quiet", list("quiet", time.Minute, false))
}
