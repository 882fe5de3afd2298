package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// leaver is somebody who belonged here, or could have, with what is left in his hands.
type leaver struct {
	w    *world
	name string
	cert tls.Certificate
	node bool // the certificate is a node's
	// follows: it is a member still, and other members answer it.
	follows bool
}

// encoded is a codec of messages that are encoded already. Nobody reads the answers.
type encoded struct{}

func (encoded) Marshal(m any) ([]byte, error) { return m.([]byte), nil }
func (encoded) Unmarshal([]byte, any) error   { return nil }
func (encoded) Name() string                  { return "proto" }

// plainest is a method's request with nothing in it but what nobody is answered without.
func plainest(m protoreflect.MethodDescriptor) ([]byte, error) {
	q := dynamicpb.NewMessage(m.Input())
	for _, name := range []protoreflect.Name{"data", "plaintext"} {
		if f := m.Input().Fields().ByName(name); f != nil && f.Kind() == protoreflect.BytesKind {
			q.Set(f, protoreflect.ValueOfBytes([]byte("x")))
		}
	}
	if f := m.Input().Fields().ByName("none"); f != nil {
		q.Set(f, protoreflect.ValueOfBool(true))
	}
	if id := m.Input().Fields().ByName("request_id"); id != nil {
		q.Set(id, protoreflect.ValueOfString(string(request())))
	}
	return proto.Marshal(q)
}

func (l leaver) tls(protocol string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{protocol}, Certificates: []tls.Certificate{l.cert}}
}

func (l leaver) dial(ctx context.Context, addr string) (net.Conn, error) {
	return l.w.net.Host("elsewhere").Dial(ctx, addr)
}

// call calls a method.
func (l leaver) call(addr, protocol, method string, message []byte) error {
	l.w.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials.NewTLS(l.tls(protocol))), grpc.WithContextDialer(l.dial),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(encoded{})))
	l.w.must(err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(l.w.ctx(), 20*time.Second)
	defer cancel()
	return conn.Invoke(ctx, method, message, nil)
}

// speaksRaft reports whether a node listens to him as to a leader.
func (l leaver) speaksRaft(addr string) bool {
	l.w.t.Helper()
	raw, err := l.dial(l.w.ctx(), addr)
	l.w.must(err)
	defer raw.Close()
	conn := tls.Client(raw, l.tls("conclave-raft/1"))
	l.w.must(conn.SetDeadline(time.Now().Add(3 * time.Second)))
	_, err = conn.Read(make([]byte, 1)) // who is refused learns it at once; who is not waits for an answer to nothing
	late, is := err.(net.Error)
	return err == nil || is && late.Timeout()
}

// tries everything at every port of a node. Nothing may be answered.
func (l leaver) tries(p *process, when string) {
	l.w.t.Helper()
	at := fmt.Sprintf("%s at %s, %s", l.name, p.id, when)
	services := vaultpb.File_transport_vaultpb_vault_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			message, err := plainest(methods.Get(j))
			l.w.must(err)
			method := fmt.Sprintf("/%s/%s", services.Get(i).FullName(), methods.Get(j).Name())
			err = l.call(p.cfg.API.Bind, "h2", method, message)
			if incomplete := strings.HasSuffix(method, "/ExportKey") || strings.HasSuffix(method, "/Decapsulate"); incomplete && status.Code(err) == codes.InvalidArgument {
				continue // these look first whether the request can be meant
			}
			if anybody := strings.HasSuffix(method, "/GetProvider") || strings.HasSuffix(method, "/Login") ||
				strings.HasSuffix(method, "/RelayLogin") || strings.HasSuffix(method, "/GetPublished"); anybody && status.Code(err) == codes.NotFound {
				continue // there is no provider
			}
			if strings.HasSuffix(method, "/OfferCard") && status.Code(err) == codes.InvalidArgument {
				continue // it needs an invitation instead of a credential
			}
			if strings.Contains(method, "Tang") && status.Code(err) == codes.PermissionDenied {
				continue // Tang has no login, and goes by the caller's network
			}
			if status.Code(err) != codes.Unauthenticated {
				l.w.t.Errorf("%s: %s answers %v", at, method, err)
			}
		}
	}
	if l.speaksRaft(p.cfg.Cluster.Bind) {
		l.w.t.Errorf("%s: he may send entries", at)
	}
	if l.follows {
		return
	}
	for _, method := range []string{"Call", "Renew", "ReadIndex", "Echo", "Tip", "Vouch", "Fence", "Candidacy", "Here"} {
		err := l.call(p.cfg.Cluster.Bind, "conclave-node/1", "/conclave.cluster.v1.Peer/"+method, nil)
		if want := codes.PermissionDenied; l.node && status.Code(err) != want || !l.node && (status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "tls:")) {
			l.w.t.Errorf("%s: %s answers %v", at, method, err)
		}
	}
}

// client is somebody with a certificate.
func (w *world) client(role fsm.Role, name string) leaver {
	w.t.Helper()
	id := request()
	cert, _, _, err := w.node("n1").vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, role, name, time.Hour))
	w.must(err)
	key, _ := w.keys.Load(members.CredentialOf(cert).Key)
	return leaver{w: w, name: name, cert: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}
}

// thief is who has a node's disk and PIN.
func (w *world) thief(id fsm.NodeID, name string) leaver {
	w.t.Helper()
	u := w.usurp(id)
	w.t.Cleanup(func() { _ = u.end() })
	return leaver{w: w, name: name, cert: *u.cert, node: true}
}

// TestLeaversAtEveryPort: a removed node, a stolen one, one that a former roster had, a dismissed administrator, and a user whose certificate was revoked get no answer at any port of
// any node, and a join token is good for one machine, once.
func TestLeaversAtEveryPort(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(5)
		w.create(first, "pay", hsm.Ed25519)
		former, user := w.client(fsm.RoleAdministrator, "former"), w.client(fsm.RoleUser, "bob")
		if err := former.call("n1:2", "h2", "/conclave.vault.v1.Keys/ListKeys", nil); err != nil {
			t.Fatalf("while he is an administrator: %v", err)
		}
		for role, name := range map[fsm.Role]string{fsm.RoleAdministrator: "former", fsm.RoleUser: "bob"} {
			_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RevokeCertificates{Role: role, Name: name, Reason: "left"})
			w.must(err)
		}
		invitation, key := w.invite("n6", first), w.newToken("n6")
		_, err := w.knock("n6", key, invitation, first)
		w.must(err)

		remove := func(id fsm.NodeID, stolen bool) {
			t.Helper()
			_, err := first.vault.Members.ChangeNode(w.ctx(), w.admin, request(), members.NodeChange{Node: id, Action: members.NodeRemove, Reason: "gone", Stolen: stolen})
			w.must(err)
		}
		remove("n6", false)
		remove("n5", false)
		remove("n4", true)
		w.sign("n1", "n1", "n2") // n3 stays a member, and custodians leave it out
		w.within(30*time.Second, "n3 has no vote", func() bool { return len(w.leader().cluster.Voters()) == 2 })
		leavers := []leaver{former, user, w.thief("n5", "a removed node"), w.thief("n4", "a stolen node"), w.thief("n3", "a node of a former roster")}
		leavers[4].follows = true
		w.mu.Lock()
		for _, id := range []fsm.NodeID{"n3", "n4", "n5"} {
			delete(w.nodes, id)
		}
		w.mu.Unlock()

		another := w.newToken("n7")
		try := func(when string) {
			t.Helper()
			for _, p := range w.live() {
				for _, l := range leavers {
					l.tries(p, when)
				}
				for what, machine := range map[string]hsm.Token{"the machine that used it": key, "another": another} {
					if _, err := w.knock("n6", machine, invitation, p); err == nil || !strings.Contains(err.Error(), "unknown, used, expired") {
						t.Errorf("%s takes a used token from %s, %s: %v", p.id, what, when, err)
					}
				}
			}
		}
		try("unsealed")
		_, err = w.leader().vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "night"})
		w.must(err)
		try("sealed")
		w.must(another.Close())
		w.must(key.Close())
	})
}
