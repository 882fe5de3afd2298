package rig

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Port reserves a port of 127.0.0.1 until the test ends, for a server that another process starts.
//
// It does what cmd/internal/ports does for the clusters, which this module cannot import. The port is below those that Linux gives to whoever asks for any.
// A socket of the same number on another loopback address keeps other tests and clusters away.
func Port(t testing.TB) int {
	t.Helper()
	var err error
	for range 200 {
		port := 10000 + rand.IntN(32768-10000)
		var guard, probe net.Listener
		if guard, err = net.Listen("tcp", fmt.Sprint("127.255.255.254:", port)); err != nil {
			continue
		}
		t.Cleanup(func() { _ = guard.Close() })
		if probe, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			_ = probe.Close()
			return port
		}
	}
	t.Fatalf("no port is free; the last one: %v", err)
	return 0
}
