package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	nodes "github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestWhoLeavesTakesNothingAlong: the thief of a node has its disk and its PIN, and speaks the cluster's protocols with a program of his own; others have a used join token,
// or were administrators. They get nothing at any port of any node, sealed or not, and no custodian's share.
func TestWhoLeavesTakesNothingAlong(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.admin.ok(t, "key", "create", "pay", "--algorithm", "ed25519")
	c.admin.ok(t, "client-cert", "issue", "--role", "administrator", "--name", "former", "--out", c.secrets)
	former := c.admin.with("CONCLAVE_CERT", filepath.Join(c.secrets, "former.crt")).with("CONCLAVE_KEY", filepath.Join(c.secrets, "former.key"))
	former.ok(t, "key", "list")
	gone, stay := c.nodes[2], c.nodes[:2]

	c.stop(t, gone) // while its disk is copied
	stolen, thief := c.steal(t, gone, "stolen"), c.steal(t, gone, "tools").open(t)
	c.start(t, gone)
	c.back(t)
	c.unseal(t, "alice", "bob")
	before := c.admin.field(t, "key", "client-cert", "authority")

	c.admin.ok(t, "client-cert", "revoke", "--role", "administrator", "--name", "former", "--reason", "left")
	book := manualtest.Open(t, "compromise.md#machine-stolen")
	saved, _, _ := strings.Cut(strings.Join(book.Args("usage list", "n3", gone.id), " "), " >")
	c.admin.ok(t, strings.Fields(saved)...)
	c.admin.at(stay[0].api, stay[1].api).ok(t, book.Args("node remove", "n3", gone.id)...)
	c.nodes = stay
	c.admin = c.admin.at(c.addresses()...)
	sign := book.Args("ceremony roster")
	for _, name := range []string{"alice", "bob"} {
		c.admin.ok(t, swap(sign, "alice.identity", c.custodian(name))...)
	}
	eventually(t, 30*time.Second, "the cluster makes another authority", func() error {
		if now := c.admin.field(t, "key", "client-cert", "authority"); now == before {
			return errors.New("it has the same")
		}
		return nil
	})
	rest := c.admin
	rest.dir = t.TempDir()
	rest.bash(t, strings.ReplaceAll(book.Script(), "payments/eu", "pay"))
	if _, err := c.servers[gone.id].Stop(stopTime); err != nil {
		t.Error(err)
	}

	try := func(when string) {
		t.Helper()
		for i, n := range stay {
			for _, args := range [][]string{{"status"}, {"key", "list"}, {"sign", "pay", "--in", file(t, []byte("x"))}, {"ceremony", "status"}, {"seal", "--yes"}} {
				former.at(n.api).refuses(t, 4, "was revoked", args...)
			}
			thief.calls(t, n.api, c.docs[i].Cluster.Bind, n.id+", "+when)
		}
	}
	try("unsealed")

	// The node itself, started from the copy: nobody speaks with it, and no custodian gives it a share, whoever points there.
	c.start(t, stolen.member)
	defer func() {
		if _, err := c.servers[stolen.id].Stop(stopTime); err != nil {
			t.Error(err)
		}
	}()
	c.admin.ok(t, "seal", "--yes")
	try("sealed")
	lured := c.admin.at(stolen.api)
	for _, name := range []string{"alice", "bob"} {
		if o := lured.run(t, append([]string{"unseal", "--timeout", "15s"}, c.as(name)...)...); o.code == 0 {
			t.Errorf("%s gave the stolen node a share: %s", name, o.out)
		}
	}
	c.unseal(t, "alice", "bob")
	c.serving(t, 30*time.Second)
	if o := c.admin.run(t, "health", "--config", stolen.config(), "--service", "unsealed"); o.code == 0 {
		t.Errorf("the stolen node is unsealed: %s", o.out)
	}

	// Its join token is used up, also for a machine with a name and keys of its own.
	doc := c.docs[2]
	doc.DataDir = "again"
	again := &member{id: gone.id, api: gone.api, dir: filepath.Join(c.dir, "again")}
	doc.write(t, again)
	o := c.admin.run(t, "server", "--config", again.config())
	if o.code == 0 || !strings.Contains(o.errors+o.out, "unknown, used, expired") {
		t.Errorf("a used join token: exit %d, %s", o.code, o.errors)
	}
}

// stolenNode is a copy of a node's disk, with its PIN.
type stolenNode struct{ *member }

func (c *ownCluster) steal(t *testing.T, n *member, as string) stolenNode {
	t.Helper()
	copied := &member{id: n.id + "-" + as, api: n.api, dir: filepath.Join(c.dir, as)}
	if err := os.CopyFS(copied.dir, os.DirFS(n.dir)); err != nil {
		t.Fatal(err)
	}
	return stolenNode{copied}
}

// thiefsProgram has the node's keys, and speaks for itself.
type thiefsProgram struct {
	asNode   *tls.Certificate // what members show each other
	asServer *tls.Certificate // what the cluster's authority signed for the node
}

func (s stolenNode) open(t *testing.T) thiefsProgram {
	t.Helper()
	cfg, err := config.Load(s.config())
	if err != nil {
		t.Fatal(err)
	}
	opened, err := token.Open(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	m, err := datadir.LoadMembership(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	shown, err := nodes.NewCertificate(m.ClusterID, nodes.NodeID(cfg.Node), opened.Identity())
	if err != nil {
		t.Fatal(err)
	}
	chain, err := datadir.ReadCertificates(filepath.Join(cfg.DataDir, datadir.CertificateFile))
	if err != nil {
		t.Fatal(err)
	}
	return thiefsProgram{asNode: shown, asServer: &tls.Certificate{Certificate: chain, PrivateKey: opened.Identity()}}
}

// calls tries everything that members say to each other, and what a client would ask.
func (p thiefsProgram) calls(t *testing.T, api, peers, at string) {
	t.Helper()
	with := func(cert *tls.Certificate, proto string) *tls.Config {
		return &tls.Config{InsecureSkipVerify: true, NextProtos: []string{proto}, Certificates: []tls.Certificate{*cert}}
	}
	conn, err := tls.Dial("tcp", peers, with(p.asNode, "conclave-raft/1"))
	if err == nil { // in TLS 1.3 a client is done before it is refused
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		n, refused := conn.Read(make([]byte, 1))
		if n != 0 || refused == nil || errors.Is(refused, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the thief speaks raft: %v", at, refused)
		}
		conn.Close()
	}
	for _, method := range []string{"Call", "Renew", "ReadIndex", "Echo", "Tip", "Vouch", "Fence"} {
		err := invoke(t, peers, with(p.asNode, "conclave-node/1"), "/conclave.cluster.v1.Peer/"+method)
		if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "not a member") {
			t.Errorf("%s: %s answers the thief: %v", at, method, err)
		}
	}
	for name, cert := range map[string]*tls.Certificate{"its own": p.asNode, "the authority's": p.asServer} {
		for _, method := range []string{"Cluster/Status", "Cluster/ListNodes", "Ceremonies/GetRosters", "Keys/ListKeys", "Log/ListEvents"} {
			if err := invoke(t, api, with(cert, "h2"), "/conclave.vault.v1."+method); status.Code(err) != codes.Unauthenticated {
				t.Errorf("%s: %s answers the thief with %s certificate: %v", at, method, name, err)
			}
		}
	}
}

// invoke calls a method with an empty message, by a connection of its own.
func invoke(t *testing.T, addr string, cfg *tls.Config, method string) error {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials.NewTLS(cfg)), grpc.WithDefaultCallOptions(grpc.ForceCodec(nothing{})))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return conn.Invoke(ctx, method, nil, nil)
}

// nothing is a codec of empty messages.
type nothing struct{}

func (nothing) Marshal(any) ([]byte, error) { return nil, nil }
func (nothing) Unmarshal([]byte, any) error { return nil }
func (nothing) Name() string                { return "proto" }
