package kmip_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/ceph"
	"github.com/conclave-vault/conclave/interop/rig"
)

// TestRadosGatewayByKMIP: with SSE-KMS, Ceph locates the key by its name and fetches it for each write and each read.
func TestRadosGatewayByKMIP(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	first := c.Leader(t)
	var killed atomic.Bool
	address := balancer(t, func() []rig.Node {
		return slices.DeleteFunc(slices.Clone(c.Nodes), func(n rig.Node) bool { return (n.ID == first.ID) == killed.Load() })
	})
	settings := c.Run(t, "conclave kmip client ceph --out ceph --for ceph --kmip-addr "+address+" -o json | jq -r .settings")
	key := c.Run(t, "conclave kmip create bucket --folder kmip/ceph -o json | jq -j .key")
	gateway := ceph.Start(t, c.Shell, settings)
	says(t, gateway.S3(t, "PUT", "/cards", ""), "200 ")
	says(t, gateway.S3(t, "PUT", "/cards/one", "4111 1111", ceph.Encrypted("bucket")...), "200 ")

	killed.Store(true)
	first.Signal(t, syscall.SIGKILL)
	// The gateway reuses a broken connection until it finds it idle for five seconds, and looks every five seconds.
	seldom := time.NewTicker(12 * time.Second)
	defer seldom.Stop()
	rig.Eventually(t, "the object through another node", func() error {
		<-seldom.C
		if answer := gateway.S3(t, "GET", "/cards/one", ""); answer != "200 4111 1111" {
			return fmt.Errorf("the gateway answers %s", answer)
		}
		return nil
	})
	c.Leader(t)
	c.Run(t, "conclave key suspend "+key+" --reason drill")
	if answer := gateway.S3(t, "GET", "/cards/one", ""); strings.HasPrefix(answer, "200") {
		t.Errorf("the object can be read while its key is suspended: %s", answer)
	}
	c.Run(t, "conclave key resume "+key+" --reason drill")
	reuseTheName(t, c.Shell, gateway, key)
	scheduleDestruction(t, c.Shell, gateway, key)
}

// TestRetiringTheKeyOfARadosGateway rotates as the guide says, by a key with a new name.
func TestRetiringTheKeyOfARadosGateway(t *testing.T) {
	t.Parallel()
	c := rig.StartWithClock(t, "--nodes", "1")
	settings := c.Run(t, "conclave kmip client gateway --out ceph --for ceph --folder kmip/ceph -o json | jq -r .settings")
	key := c.Run(t, "conclave kmip create photos --folder kmip/ceph -o json | jq -j .key")
	old := ceph.Start(t, c.Shell, settings).WriteOldData(t, "photos", "photos-2028")
	c.Run(t, "conclave kmip create photos-2028 --folder kmip/ceph")

	old.Kind = rig.KMIPObject
	old.Key = key
	old.Version = 1
	old.Dependant = "gateway"
	c.Retire(t, c.Page(t, "storage.md"), old)
}

// reuseTheName checks that the key's name goes to other bytes only with the override, and that it can go back.
func reuseTheName(t *testing.T, s *rig.Shell, gateway *ceph.Gateway, key string) {
	s.Run(t, "conclave kmip rename "+key+" bucket-old")
	says(t, s.Run(t, "! conclave kmip create bucket --folder kmip/ceph 2>&1"), `the name "bucket" has belonged to `+key)
	other := s.Run(t, "conclave kmip create bucket --folder kmip/ceph --reuse-name -o json | jq -j .key")
	if answer := gateway.S3(t, "GET", "/cards/one", ""); !strings.HasPrefix(answer, "200 ") || answer == "200 4111 1111" {
		t.Errorf("with another key, the gateway answers %q; the guide says that it returns garbage", answer)
	}
	s.Run(t, "conclave kmip rename "+other+" stray")
	s.Run(t, "conclave kmip rename "+key+" bucket")
	says(t, gateway.S3(t, "GET", "/cards/one", ""), "200 4111 1111")
}

// scheduleDestruction checks that a read raises the alert, although Ceph gets no further than Locate.
func scheduleDestruction(t *testing.T, s *rig.Shell, gateway *ceph.Gateway, key string) {
	s.Run(t, "conclave key deactivate "+key+" --reason drill --yes")
	s.Run(t, "conclave key destroy "+key+" --unneeded --reason drill")
	if answer := gateway.S3(t, "GET", "/cards/one", ""); strings.HasPrefix(answer, "200") {
		t.Errorf("the object can be read while its key awaits destruction: %s", answer)
	}
	var alerts string
	rig.Eventually(t, "the alert", func() error {
		alerts = s.Run(t, "conclave alerts -o json || true")
		if !strings.Contains(alerts, "scheduled-key-used") {
			return fmt.Errorf("the alerts are %s", alerts)
		}
		return nil
	})
	says(t, alerts, "ceph tried LocateObjects with key "+key)
	says(t, alerts, `a search for the name \"bucket\"`)
	s.Run(t, "conclave key cancel-destroy "+key+" --reason drill")
	says(t, gateway.S3(t, "GET", "/cards/one", ""), "200 4111 1111")
}

// balancer passes each connection to the first of some nodes that accepts it, and returns its address.
func balancer(t *testing.T, nodes func() []rig.Node) string {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_, _ = to.Close(), from.Close()
	}
	running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			var node net.Conn
			for _, n := range nodes() {
				if node, err = new(net.Dialer).DialContext(t.Context(), "tcp", n.KMIP); err == nil {
					break
				}
			}
			if err != nil {
				_ = client.Close()
				continue
			}
			context.AfterFunc(t.Context(), func() { _ = client.Close() })
			running.Go(func() { pass(node, client) })
			running.Go(func() { pass(client, node) })
		}
	})
	return l.Addr().String()
}
