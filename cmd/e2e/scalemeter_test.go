package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	probeKey   = "probe"
	probeEvery = 20 * time.Millisecond
)

// measure runs a step once, and reports its time, the peak memory of any one process, and how the running nodes signed meanwhile.
func (c *largeCluster) measure(b *testing.B, running []*member, step func()) {
	if b.N != 1 {
		b.Fatal("pass -benchtime 1x")
	}
	for _, n := range running {
		c.awaitSignature(b, c.admin, n)
	}
	ctx, stop := context.WithCancel(b.Context())
	var meters sync.WaitGroup
	records := make([]signingRecord, len(running))
	for i, n := range running {
		sign := probeOf(b, c.admin, n)
		meters.Go(func() { records[i] = watchSigning(ctx, sign) })
	}
	var peakKiB int
	meters.Go(func() {
		for tick := time.Tick(5 * probeEvery); ctx.Err() == nil; <-tick {
			peakKiB = max(peakKiB, c.largestProcess())
		}
	})
	began := time.Now()
	defer func() { // also after a step that failed
		took := time.Since(began)
		stop()
		meters.Wait()
		var gap time.Duration
		var outages int
		for i, r := range records {
			gap, outages = max(gap, r.longestGap), outages+len(r.outages)
			if len(r.outages) > 0 {
				b.Errorf("%s stopped signing: %v", running[i].id, errors.Join(r.outages...))
			}
		}
		figures := map[string]float64{"s": took.Seconds(), "peak-MiB": float64(peakKiB >> 10)}
		if len(running) > 0 {
			figures["gap-s"], figures["leases-lost"], figures["disk-MiB"] = gap.Seconds(), float64(outages), diskMiB(b, running[0].data())
		}
		b.ReportMetric(0, "ns/op")
		for unit, value := range figures {
			b.ReportMetric(value, unit)
		}
		if b.Failed() { // the metrics of a failed benchmark are not printed
			b.Log(figures)
		}
	}()
	step()
}

// probeOf returns a function that asks one node for one signature. It does not use the SDK, whose retries would hide a refusal.
func probeOf(b *testing.B, who caller, n *member) func() error {
	pair, err := tls.LoadX509KeyPair(who.env["CONCLAVE_CERT"], who.env["CONCLAVE_KEY"])
	if err != nil {
		b.Fatal(err)
	}
	creds := credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true})
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: probeEvery, Multiplier: 2, MaxDelay: 10 * probeEvery}}
	reconnect.MinConnectTimeout = shotTime
	conn, err := grpc.NewClient("passthrough:///"+n.api, grpc.WithTransportCredentials(creds), grpc.WithConnectParams(reconnect))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(closer(conn))
	return func() error {
		ctx, cancel := context.WithTimeout(b.Context(), shotTime)
		defer cancel()
		_, err := vaultpb.NewCryptoClient(conn).Sign(ctx, &vaultpb.SignRequest{Name: probeKey, Data: []byte("message")})
		return err
	}
}

// signingRecord describes how one node signed during a step.
type signingRecord struct {
	longestGap time.Duration // without a signature
	// outages has the first error of each series of failures. A node without a lease refuses at once, so every lapse that lasts
	// until the next probe is among them.
	outages []error
}

func watchSigning(ctx context.Context, sign func() error) (r signingRecord) {
	last, failing := time.Now(), false
	for tick := time.Tick(probeEvery); ctx.Err() == nil; <-tick {
		err := sign()
		r.longestGap = max(r.longestGap, time.Since(last))
		if err == nil {
			last = time.Now()
		} else if !failing {
			r.outages = append(r.outages, fmt.Errorf("at %s: %w", time.Now().Format(time.StampMilli), err))
		}
		failing = err != nil
	}
	return r
}

// largestProcess returns the highest RssAnon in KiB. That leaves out mapped files, whose pages the kernel can reclaim.
func (c *largeCluster) largestProcess() (largest int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.processes {
		if !p.Running() {
			continue
		}
		status, errRead := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
		_, line, _ := strings.Cut(string(status), "RssAnon:")
		var kib int
		if _, err := fmt.Sscan(line, &kib); err == nil && errRead == nil { // otherwise it has just exited
			largest = max(largest, kib)
		}
	}
	return largest
}

// diskMiB returns the size of a file, or of all files in a directory.
func diskMiB(b *testing.B, path string) float64 {
	var bytes int64
	err := filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			bytes += info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) { // the node deletes files meanwhile
			return err
		}
		return nil
	})
	if err != nil {
		b.Error(err)
	}
	return float64(bytes >> 20)
}
