package main

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// busyReads are the reads whose cost depends on the recorded uses, after the export that they are compared with. The hour of the
// usage list includes every use, however long the benchmark takes.
var busyReads = []string{
	"export", "report inventory", "report inventory --csv", "report inventory -o json",
	"report access", "report access --csv", "report access -o json", "usage list --key quiet --since 1h",
}

// BenchmarkBusyNode is BenchmarkReads for a node on which each key has ten recent uses. Run it with -benchtime 1x.
func BenchmarkBusyNode(b *testing.B) {
	before := map[string]time.Duration{}
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			r := newReadBench(b)
			r.fill(keys)
			r.useEveryKey(b)
			<-time.After(75 * time.Second) // until the summary is saved, so that this work does not count as a read's
			costs := map[string]time.Duration{}
			for _, line := range busyReads {
				b.Run(line, func(b *testing.B) {
					runtime.GC()
					command := line
					if strings.HasPrefix(line, "report") {
						command += " --patience 1h" // or a slow machine would measure a report that leaves out uses
					}
					first, least := r.measure(b, command, 2*b.N)
					costs[line] = least
					reportRead(b, first, least, before[line], costs["export"])
				})
			}
			before = costs
		})
	}
}

// useEveryKey records ten rounds of uses, by two callers. Halfway through, it creates the key quiet and uses it once.
func (r *readBench) useEveryKey(tb testing.TB) {
	tb.Helper()
	node := r.cluster.Node("n1")
	state := node.Replica.State()
	callers := []string{string(r.cluster.Admin.ID), string(r.cluster.Admin.ID) + "-2"}
	for round := range 10 {
		if round == 5 {
			r.command(tb, "key create quiet --algorithm aes-256-gcm", io.Discard)
			r.command(tb, "encrypt quiet", io.Discard)
		}
		for k := range state.Walk(fsm.KeyWalk{Prefix: "team-"}) {
			e := usage.Entry{
				Time: time.Now(), KeyID: string(k.ID), Key: string(k.Name), Class: k.Class, Version: 1, Outcome: usage.Done,
				Action: string(fsm.OpEncrypt), Principal: callers[round%2], Address: "192.0.2.1:7",
			}
			if _, err := node.Uses.Log().Append(tb.Context(), &e); err != nil {
				tb.Fatal(err)
			}
		}
	}
	for behind := true; behind; { // the summary takes longer than the log
		found, err := node.Uses.Log().Lookup(tb.Context(), usage.Lookup{})
		if err != nil {
			tb.Fatal(err)
		}
		behind = slices.ContainsFunc(found.Gaps, func(g usage.Gap) bool { return g.Cause == usage.GapIndexing })
	}
}
