package server

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// leastGoal is the size to which a small heap may grow, in bytes.
	leastGoal = 96 << 20
	// leastGrowth is how much a heap of medium size may grow, in bytes. With 100,000 keys, leastPercent alone would
	// save about 30 MiB, and need twice as many collections.
	leastGrowth = 64 << 20
	// A large heap may grow by leastPercent. Collecting sooner would take more of the processor than key operations do.
	leastPercent, mostPercent = 25, 400
)

// paceHeap adjusts the garbage collector after each collection, for the life of the process. It does nothing if GOGC is set.
// By default Go lets a heap double between collections. That makes a node with few keys collect all the time, and one with many keys
// take twice the memory that they need.
func paceHeap() {
	if os.Getenv("GOGC") == "" {
		adjustHeap(struct{}{})
	}
}

func adjustHeap(struct{}) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(heapPercent(live[0].Value.Uint64()))
	runtime.AddCleanup(new(*byte), adjustHeap, struct{}{}) // the next collection frees it
}

func heapPercent(live uint64) int {
	goal := max(leastGoal, live+leastGrowth)
	return int(min(max(100*goal/max(live, 1), 100+leastPercent), 100+mostPercent)) - 100
}
