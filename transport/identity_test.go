package transport_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// dial makes a client that any gRPC library would make: it writes as soon as its own side of the handshake is done, and knows
// nothing of how this cluster refuses.
func (s *solo) dial(certificates ...tls.Certificate) *grpc.ClientConn {
	s.t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(s.nodes.Certificate)
	c := &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}
	if len(certificates) != 0 {
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificates[0], nil }
	}
	conn, err := grpc.NewClient("passthrough:///"+s.addr, grpc.WithTransportCredentials(credentials.NewTLS(c)))
	must(s.t, err)
	return conn
}

// status calls with a new connection.
func (s *solo) status(certificates ...tls.Certificate) error {
	s.t.Helper()
	conn := s.dial(certificates...)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	_, err := vaultpb.NewClusterClient(conn).Status(ctx, &vaultpb.StatusRequest{})
	return err
}

// leaf makes a certificate as no cluster would: with any names, and signed by itself.
func leaf(t testing.TB, change func(*x509.Certificate)) tls.Certificate {
	t.Helper()
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	must(t, err)
	key, now := newKey(t), time.Now()
	c := &x509.Certificate{SerialNumber: serial, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}
	change(c)
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	must(t, err)
	parsed, err := x509.ParseCertificate(der)
	must(t, err)
	return pair(parsed, key)
}

func uris(t testing.TB, names ...string) func(*x509.Certificate) {
	t.Helper()
	var all []*url.URL
	for _, n := range names {
		u, err := url.Parse(n)
		must(t, err)
		all = append(all, u)
	}
	return func(c *x509.Certificate) { c.URIs = all }
}

// tries of each refusal: what only works most of the time fails in some of them.
const tries = 50

// refusedLine begins the line of a refused handshake, and calledLine that of a refused call.
const (
	refusedLine = `"msg":"connection refused","port":"api","purpose":"handshake"`
	calledLine  = `"msg":"request refused","port":"api","method":"/conclave.vault.v1.Cluster/Status"`
)

// everyRefusalIsLogged: as many lines as connections. The node may write the last line a moment after the client has read the alert.
func (s *solo) everyRefusalIsLogged(t *testing.T, accepted int64, logged int) {
	t.Helper()
	want := func() int { return int(s.accepted.Load() - accepted) }
	got := func() int { return s.log.count(refusedLine) - logged }
	for deadline := time.Now().Add(patience); got() < want() && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	if got() != want() || want() < tries {
		t.Errorf("%d connections, %d lines", want(), got())
	}
}

// logged: so many lines, and not one more; the node writes its line a moment after it has answered.
func (s *solo) logged(t *testing.T, line string, want int) {
	t.Helper()
	for deadline := time.Now().Add(patience); s.log.count(line) < want && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	if got := s.log.count(line); got != want {
		t.Errorf("%d lines %s, want %d", got, line, want)
	}
}

func (s *solo) nodeCertificate(name string, key crypto.Signer) tls.Certificate {
	s.t.Helper()
	c, err := s.nodes.IssueNode(s.named("node", name), key.Public(), nil, time.Now())
	must(s.t, err)
	return pair(c, key)
}

// serves: the accept loop lives, and who is known is answered.
func (s *solo) serves(t *testing.T) {
	t.Helper()
	known := s.issue(s.named("administrator", "grace"), time.Hour, time.Now())
	s.record(known.Leaf, fsm.RoleAdministrator, "grace")
	if err := s.status(known); err != nil {
		t.Errorf("after the refusals: %v", err)
	}
}

// TestOlderTLSIsRefused: the client reads that it is the version.
func TestOlderTLSIsRefused(t *testing.T) {
	s := newSolo(t)
	known := s.issue(s.named("administrator", "ada"), time.Hour, time.Now())
	for i := range tries {
		_, err := tls.Dial("tcp", s.addr, &tls.Config{
			InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, Certificates: []tls.Certificate{known}, NextProtos: []string{"h2"},
		})
		if err == nil || !strings.Contains(err.Error(), "protocol version not supported") {
			t.Fatalf("try %d: %v", i, err)
		}
	}
	s.everyRefusalIsLogged(t, 0, 0)
	s.serves(t)
}

// TestTheCallRefuses: a certificate that the cluster has not recorded is nobody's, whoever has signed it, and so is one that is not good now.
func TestTheCallRefuses(t *testing.T) {
	s := newSolo(t)
	user := s.named("user", "ada").String()
	recorded := s.issue(s.named("user", "ada"), time.Hour, time.Now())
	s.record(recorded.Leaf, fsm.RoleAdministrator, "ada")
	calls := 0
	other := s.issue(pki.ID{Cluster: "other", Role: "user", Name: "eve"}, time.Hour, time.Now())
	s.record(other.Leaf, fsm.RoleUser, "eve")
	ended := s.issue(s.named("user", "eva"), time.Second, time.Now().Add(-time.Minute))
	node := leaf(t, uris(t, s.named("node", "n1").String()))
	for _, c := range []struct {
		name        string
		certificate tls.Certificate
		says        string
	}{
		{"ended", ended, "it expired on"},
		{"as a node", node, "is not recorded in this cluster"},
		{"as the node itself", tls.Certificate{Certificate: [][]byte{s.nodeCertificate("n1", s.token.Identity()).Certificate[0]}, PrivateKey: s.token.Identity()}, "is not recorded in this cluster"},
		{"as a custodian", leaf(t, uris(t, s.named("custodian", "ada").String())), "no custodian ada has this key"},
		{"no name", leaf(t, func(*x509.Certificate) {}), "this cluster did not issue"},
		{"two names", leaf(t, uris(t, user, s.named("administrator", "ada").String())), "exactly one spiffe:// name"},
		{"another scheme", leaf(t, uris(t, "https://"+s.id+"/user/ada")), "this cluster did not issue"},
		{"a long name", leaf(t, uris(t, user+"/laptop")), "is not spiffe://CLUSTER/ROLE/NAME"},
		{"never recorded", s.issue(s.named("administrator", "ada"), time.Hour, time.Now()), "is not recorded in this cluster"},
		{"recorded for another role", recorded, "was issued to somebody else"},
		{"of another cluster", other, "was issued to somebody else"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := s.status(c.certificate)
			if kind.Of(err) != kind.Unauthenticated || kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v", kind.Of(err), err)
			}
			calls++
			s.logged(t, calledLine, calls)
		})
	}
	if n := s.log.count(refusedLine); n != 0 {
		t.Errorf("%d connections were refused; these are refused by the call", n)
	}
	s.serves(t)
}

// TestWhatWasTriedIsLogged: who, what and from where, by every door; cut where a caller writes long texts, and counted where he goes on.
func TestWhatWasTriedIsLogged(t *testing.T) {
	s := newSolo(t)
	known := s.issue(s.named("user", "bob"), time.Hour, time.Now())
	s.record(known.Leaf, fsm.RoleUser, "bob")
	conn := s.dial(known)
	defer conn.Close()
	by := fmt.Sprintf(`"caller":"spiffe://%s/user/bob","serial":"%s","remote":"127.0.0.1:`, s.id, pki.Serial(known.Leaf))
	refused := func(method, subject string, err error, want kind.Kind) {
		t.Helper()
		if kind.Of(err) != want {
			t.Errorf("%s: %v", method, err)
		}
		s.logged(t, fmt.Sprintf(`"msg":"request refused","port":"api","method":"/conclave.vault.v1.%s","subject":"%s",%s`, method, subject, by), 1)
	}
	_, err := vaultpb.NewClusterClient(conn).Seal(t.Context(), &vaultpb.SealRequest{RequestId: uuid.Must(uuid.NewV7()).String(), Reason: "spite"})
	refused("Cluster/Seal", "", err, kind.Denied)
	verify := func(name string) error { // of all uses the one that this node can decide about without a lease
		_, err := vaultpb.NewCryptoClient(conn).Verify(t.Context(), &vaultpb.VerifyRequest{Name: name, Data: []byte("the secret data"), Signature: []byte{1}})
		return err
	}
	refused("Crypto/Verify", `payments/eu\n`, verify("payments/eu\n"), kind.Denied)
	refused("Crypto/Verify", strings.Repeat("x", 256)+"…", verify(strings.Repeat("x", 1<<20)), kind.Denied)
	s.revoke(t, fsm.RoleUser, "bob")
	conn = s.dial(known) // the other one is closed
	defer conn.Close()
	stream, err := vaultpb.NewLogClient(conn).Watch(t.Context(), &vaultpb.WatchRequest{})
	must(t, err)
	_, err = stream.Recv()
	refused("Log/Watch", "", err, kind.Unauthenticated)
	for range refusal.Burst {
		_ = verify("again")
	}
	if n := s.log.count(`"msg":"request refused"`); n < refusal.Burst || n > refusal.Burst+4 || s.log.count("the secret data") != 0 {
		t.Errorf("%d lines, want %d and what time has earned, without what was to be signed", n, refusal.Burst)
	}
}

// TestRevokingEndsAnOpenConnection: no call on it is answered any more, and the next connection says why.
func TestRevokingEndsAnOpenConnection(t *testing.T) {
	s := newSolo(t)
	known := s.issue(s.named("user", "ada"), time.Hour, time.Now())
	s.record(known.Leaf, fsm.RoleUser, "ada")
	conn := s.dial(known)
	defer conn.Close()
	api := vaultpb.NewClusterClient(conn)
	if _, err := api.Status(t.Context(), &vaultpb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	s.revoke(t, fsm.RoleUser, "ada")
	_, err := api.Status(t.Context(), &vaultpb.StatusRequest{})
	for deadline := time.Now().Add(10 * time.Second); kind.Of(err) == kind.Unavailable && time.Now().Before(deadline); {
		_, err = api.Status(t.Context(), &vaultpb.StatusRequest{}, grpc.WaitForReady(true))
	}
	if kind.Of(err) != kind.Unauthenticated || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

// revoke takes a role away.
func (s *solo) revoke(t *testing.T, role fsm.Role, name string) {
	t.Helper()
	e, err := fsm.EncodeEntry(fsm.Entry{
		Actor: fsm.Actor("spiffe://" + s.id + "/administrator/root"), RequestID: fsm.RequestID(uuid.Must(uuid.NewV7()).String()),
		Command: fsm.RevokeCertificates{Role: role, Name: name, Reason: "left"},
	}.Stamped(fsm.TimeOf(time.Now())))
	must(t, err)
	s.apply(e)
}

// TestAnUnknownMethodIsUnsupported: a client of a newer release learns that this one does not know the call.
func TestAnUnknownMethodIsUnsupported(t *testing.T) {
	s := newSolo(t)
	conn := s.dial(s.issue(s.named("user", "ada"), time.Hour, time.Now()))
	defer conn.Close()
	err := conn.Invoke(t.Context(), "/conclave.vault.v1.Cluster/Teleport", &vaultpb.StatusRequest{}, &vaultpb.StatusReply{})
	if kind.Of(err) != kind.Unsupported {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

// forged is a certificate with the names and the serial number of another, for a key of the forger's own.
func (s *solo) forged(of tls.Certificate, role, name string) tls.Certificate {
	s.t.Helper()
	return leaf(s.t, func(c *x509.Certificate) {
		uris(s.t, s.named(role, name).String())(c)
		c.SerialNumber = of.Leaf.SerialNumber
	})
}

// TestAKnownSerialNeedsItsKey: whoever likes can make a certificate with any name and serial number. Every method answers as it does to a serial that nobody has.
func TestAKnownSerialNeedsItsKey(t *testing.T) {
	s := newSolo(t)
	ada := s.ada()
	conn := s.dial(s.forged(ada, "administrator", "ada"))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// What an empty request, or a node without a lease as this one, is refused for before anybody asks who calls.
	before := map[protoreflect.Name]kind.Kind{"GetPublished": kind.NotFound,
		"ExportKey": kind.InvalidArgument, "Decapsulate": kind.InvalidArgument,
		"Sign": kind.Unavailable, "Mac": kind.Unavailable, "SetBudget": kind.InvalidArgument,
		"VerifyMac": kind.Unavailable, "GenerateDataKey": kind.Unavailable, "Agree": kind.Unavailable, "GetProvider": kind.NotFound, "Login": kind.NotFound,
		"OfferCard":            kind.InvalidArgument,
		"RelayLogin":           kind.NotFound,
		"ExchangeToken":        kind.Unauthenticated,                    // its credential is in the request
		"GetTangAdvertisement": kind.Denied, "RecoverTang": kind.Denied, // these need no credential
	}
	index, services := s.replica.Applied(), vaultpb.File_transport_vaultpb_vault_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			m := methods.Get(j)
			in, out := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
			if id := m.Input().Fields().ByName("request_id"); id != nil {
				in.Set(id, protoreflect.ValueOfString(uuid.Must(uuid.NewV7()).String()))
			}
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fmt.Sprintf("/%s/%s", services.Get(i).FullName(), m.Name()))
			must(t, err)
			must(t, stream.SendMsg(in))
			must(t, stream.CloseSend())
			err = stream.RecvMsg(out)
			if other, is := before[m.Name()]; is && kind.Of(err) == other {
				continue
			}
			if kind.Of(err) != kind.Unauthenticated || !strings.Contains(err.Error(), "is not recorded in this cluster") {
				t.Errorf("%s: %v", m.FullName(), err)
			}
		}
	}
	if s.replica.Applied() != index {
		t.Errorf("the log grew from %d to %d", index, s.replica.Applied())
	}
	must(t, s.status(ada))
}
