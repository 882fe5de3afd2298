package doctor

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestReach(t *testing.T) {
	c := healthy(t)
	c.patience = time.Second
	find := func(name string) Result {
		t.Helper()
		for _, r := range c.reach(t.Context()) {
			if r.Name == name {
				return r
			}
		}
		t.Fatalf("no check %q", name)
		return Result{}
	}
	is(t, find("cluster"), NotApplicable)
	dir, cluster := t.TempDir(), transporttest.Start(t, "n1", "n2")
	n1, n2 := cluster.Server("n1"), cluster.Server("n2")
	c.caller = Credentials{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), Addresses: []string{n1.Addr}}
	must(t, os.WriteFile(c.caller.CA, cluster.CA(), 0o600))
	transporttest.Files(t, cluster.AdminCertificate, c.caller.Cert, c.caller.Key)
	is(t, find("cluster"), OK, cluster.ID+", 2 nodes, leader n1")
	is(t, find("node n2"), OK, n2.Addr)
	is(t, find("versions"), OK, "all of 2 nodes run test")
	is(t, find("cluster clock"), NotApplicable)
	is(t, find("replicas"), NotApplicable, "not compared yet")
	is(t, find("weakest node"), OK, "PIN only: n1, n2")

	// altered has n1 say something else.
	altered := func(alter func(*vaultpb.StatusReply)) {
		n1.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			reply, err := handle(ctx, req)
			if s, ok := reply.(*vaultpb.StatusReply); ok {
				alter(s)
			}
			return reply, err
		})
	}
	altered(func(s *vaultpb.StatusReply) { s.Nodes[0].Sealed, s.Nodes[1].Sealed = true, true })
	is(t, find("cluster"), Warn, "sealed: n1, n2")
	altered(func(s *vaultpb.StatusReply) { s.RosterVersion = 0 })
	is(t, find("cluster"), Warn, "leader n1")
	altered(func(s *vaultpb.StatusReply) { s.Nodes[1].Version, s.Nodes[0].Sealed, s.Leader = "v2", true, "" })
	is(t, find("cluster"), Warn, "leader none", "sealed: n1")
	is(t, find("versions"), Warn, "n1 test, n2 v2")
	is(t, find("datacenters"), NotApplicable)
	altered(func(s *vaultpb.StatusReply) { s.Nodes[1].Datacenter, s.UnsealedDatacenter = "dc2", "" })
	is(t, find("datacenters"), Warn, "if datacenter dc1 is lost the cluster stops")
	altered(func(s *vaultpb.StatusReply) {
		s.Nodes[0].Sealed, s.Nodes[0].Standing, s.Nodes[0].Addr = true, "witness", "nowhere:1"
	})
	is(t, find("node n1"), NotApplicable, "serves no client")
	if r := find("cluster"); strings.Contains(r.Found, "sealed") {
		t.Errorf("a witness is always sealed: %s", r.Found)
	}
	altered(func(s *vaultpb.StatusReply) { s.Nodes[0].Addr = n2.Addr })
	is(t, find("node n1"), Warn, "node n2 answers at its address")
	altered(func(s *vaultpb.StatusReply) { s.Nodes[1].Addr, s.Nodes[1].Error = "", "connection refused" })
	is(t, find("node n2"), Warn, "connection refused")
	altered(func(s *vaultpb.StatusReply) {
		s.Nodes[1].AnchorTrouble, s.Nodes[1].DiskTrouble = "its usage log is behind its anchor", "its disk is full"
		s.Nodes[0].AnchorTrouble, s.Nodes[0].Addr = "its usage log was behind its anchor", ""
	})
	is(t, find("anchors"), Warn, "node n1: its usage log was behind", "node n2: its usage log is behind", "conclave help audit")
	is(t, find("network"), NotApplicable)
	far := func(s *vaultpb.StatusReply) {
		s.LeaseLength, s.RevocationWait = durationpb.New(10*time.Second), durationpb.New(12*time.Second)
		s.Nodes[0].Links = []*vaultpb.NodeLink{{To: "n2", RoundTrip: durationpb.New(80 * time.Millisecond), Steady: true, Distant: true}}
	}
	altered(far)
	is(t, find("network"), Warn, "the same datacenter label: dc1")
	altered(func(s *vaultpb.StatusReply) { far(s); s.Nodes[1].Datacenter = "dc2" })
	is(t, find("network"), OK, "dc1 to dc2 80ms; lease 10s; a revocation waits 12s")
	altered(func(s *vaultpb.StatusReply) { s.Nodes[0].Standing, s.Nodes[1].Standing = "no lease", "drained" })
	is(t, find("cluster"), Warn, "no node uses keys")
	is(t, find("node n2"), Warn, "uses no keys: drained")
	altered(func(s *vaultpb.StatusReply) {
		s.Leaderless, s.NeededDatacenters = "n2 leads, but cannot reach this node", nil
	})
	is(t, find("cluster"), Warn, "cannot reach this node")
	is(t, find("datacenters"), NotApplicable)
	altered(func(s *vaultpb.StatusReply) {
		s.Nodes[1].Sealed, s.Nodes[1].Standing, s.Nodes[1].Error = true, "sealed", "its HSM is lost"
	})
	is(t, find("cluster"), Warn, "sealed: n2")
	is(t, find("node n2"), Warn, "its HSM is lost")
	altered(func(s *vaultpb.StatusReply) {
		s.Nodes[1] = &vaultpb.NodeStatus{Id: "n2", Standing: "witness", Role: "unreachable", Error: "it does not answer"}
	})
	is(t, find("node n2"), Warn, "it does not answer")
	is(t, find("versions"), NotApplicable, "1 of 2 nodes")
	is(t, find("anchors"), NotApplicable, "node n2")
	altered(func(s *vaultpb.StatusReply) {
		s.MasterExposure, s.Alerts = "copied", []*vaultpb.Alert{{Name: "keys-not-backed-up"}}
		s.Nodes[1].Backup = &vaultpb.BackupStatus{Error: "no such directory"}
	})
	is(t, find("alerts"), Warn, "backup-failed, keys-not-backed-up, master-exposed")
	is(t, find("node n2"), Warn, "no such directory")
	is(t, c.backups(), NotApplicable, "node n2 does")
	n1.Intercept(nil)
	is(t, find("alerts"), OK)
	is(t, find("anchors"), OK)
	n2.Stop()
	is(t, find("node n2"), Warn, "refused")
	n1.Stop()
	is(t, find("cluster"), Fail, "refused")
}
