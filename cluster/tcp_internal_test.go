package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestARestartWithoutDNSUsesTheLastAddresses(t *testing.T) {
	for fault, server := range map[string]func(context.Context, string, string) (net.Conn, error){
		"down":  func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("refused") },
		"hangs": func(ctx context.Context, _, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
	} {
		t.Run(fault, func(t *testing.T) {
			notes, names := t.TempDir(), []string{"own.invalid", "peer.invalid"}
			before := openTCP(notes)
			for _, name := range names {
				before.note(name+":1", name+":1", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1})
			}
			if err := before.save(); err != nil || len(before.unresolved()) > 0 {
				t.Fatal(err, before.unresolved())
			}
			if fault == "hangs" && testing.Short() {
				t.Skip("slow")
			}
			after := openTCP(notes)
			after.resolver = &net.Resolver{PreferGo: true, Dial: server}
			listenAndDial(t, after, names[0], names[1])
			if got := after.unresolved(); !slices.Equal(got, names) {
				t.Errorf("unresolved: %q", got)
			}
		})
	}
}

func TestOnlyNamesAreRememberedAndADamagedFileIsIgnored(t *testing.T) {
	notes := t.TempDir()
	if err := os.WriteFile(filepath.Join(notes, addressesFile), []byte(`{"n1":`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, hosts := range [][2]string{{"localhost", "127.0.0.1"}, {"127.0.0.1", "localhost"}} {
		network := openTCP(notes)
		listenAndDial(t, network, hosts[0], hosts[1])
		if len(network.hosts) != 1 || !network.hosts["localhost"].IP.IsLoopback() || len(network.changed) != 1 {
			t.Errorf("%q: remembered %v, with %d changes to save", hosts, network.hosts, len(network.changed))
		}
	}
}

func listenAndDial(t *testing.T, network *tcp, own, peer string) {
	t.Helper()
	l, err := network.Listen(own + ":0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	conn, err := network.Dial(t.Context(), peer+":"+port)
	if err == nil {
		err = conn.Close()
	}
	if err := errors.Join(err, l.Close()); err != nil {
		t.Fatal(err)
	}
}
