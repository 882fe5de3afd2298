package e2e_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
)

// Every port gets as many idle connections as the node has descriptors.
func TestIdleConnectionsLeaveAReserve(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const limit = 256
	c := unplanned(t)
	n := c.plan(t, "ceremony", func(*nodeConfig) {})
	n.program = filepath.Join(t.TempDir(), "limited")
	// A child writes the script: a parallel test's fork could inherit this process's descriptor, and keep it from running.
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d && exec '%s' \"$@\"\n", limit, program)
	if _, err := c.admin.shell().Output(t.Context(), "install", file(t, []byte(script)), n.program); err != nil {
		t.Fatal(err)
	}
	c.form(t)
	c.admin.ok(t, "key", "create", "pay", "--algorithm", "ed25519")
	app := pairOf(t, c.issued(t, "user", "app"))
	keep := func(conn net.Conn, err error) {
		if err == nil { // the node may refuse any of them
			t.Cleanup(func() { _ = conn.Close() })
		}
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.servers[n.id].Pid()))
		if err != nil || len(open) > limit*7/8 {
			t.Fatalf("the node has %d of %d descriptors open: %v", len(open), limit, err)
		}
	}
	dialer := &net.Dialer{Timeout: time.Minute}
	for i := range limit {
		keep(tls.DialWithDialer(dialer, "tcp", n.api, &tls.Config{Certificates: []tls.Certificate{app}, InsecureSkipVerify: true}))
		keep(dialer.Dial("unix", filepath.Join(n.data(), datadir.HealthFile)))
		host := net.Dialer{Timeout: time.Minute, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i%16))}}
		for _, addr := range []string{n.api, c.docs[0].Cluster.Bind, c.docs[0].Gossip.Bind} {
			keep(host.Dial("tcp", addr))
		}
	}
	c.admin.ok(t, "key", "suspend", "pay", "--reason", "a drill")
}
