package transport_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// anyLine begins the line of any refusal.
const anyLine = `"msg":"connection refused","port":"api"`

const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// frame is an HTTP/2 frame that declares size bytes and has those of payload.
func frame(size int, typ, flags byte, stream uint32, payload string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(size)<<8|uint32(typ))
	b = binary.BigEndian.AppendUint32(append(b, flags), stream)
	return string(b) + payload
}

func whole(typ, flags byte, stream uint32, payload string) string {
	return frame(len(payload), typ, flags, stream, payload)
}

// headers of a call, as literals without an index (RFC 7541 §6.2.2).
func headers(method string) string {
	var b strings.Builder
	for _, h := range [][2]string{
		{":method", "POST"}, {":scheme", "https"}, {":path", method}, {":authority", "x"}, {"te", "trailers"}, {"content-type", "application/grpc"},
	} {
		b.WriteString("\x00" + string(rune(len(h[0]))) + h[0] + string(rune(len(h[1]))) + h[1])
	}
	return b.String()
}

// message is a gRPC message that declares size bytes.
func message(flag byte, size uint32, payload string) string {
	return string(binary.BigEndian.AppendUint32([]byte{flag}, size)) + payload
}

const (
	dataFrame, headersFrame, settingsFrame = 0, 1, 4
	endStream, endHeaders                  = 1, 4
	sign                                   = "/conclave.vault.v1.Crypto/Sign"
)

// call begins one, up to its message.
func call(method string) string {
	return preface + whole(settingsFrame, 0, 0, "") + whole(headersFrame, endHeaders, 1, headers(method))
}

// known is somebody whom the cluster knows.
func (s *solo) known(t *testing.T, name string) tls.Certificate {
	t.Helper()
	c := s.issue(s.named("administrator", name), time.Hour, time.Now())
	s.record(c.Leaf, fsm.RoleAdministrator, name)
	return c
}

// speak shows a good certificate and says what was never meant to be said. Whoever hangs up waits until the node does, too; else the connection
// stays until the test ends, however late the node gets to hear it.
func (s *solo) speak(t *testing.T, who tls.Certificate, words string, hangUp bool) {
	t.Helper()
	conn, err := tls.Dial("tcp", s.addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{who}, NextProtos: []string{"h2"}})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, _ = conn.Write([]byte(words)) // refused at some point, which is the point
	if hangUp {
		must(t, conn.CloseWrite())
		_, _ = io.Copy(io.Discard, conn)
	}
}

// TestHalfSentencesHarmNobody: what is no HTTP/2, no gRPC or no message, at every stage, from somebody with a good certificate. gRPC ends such a
// connection or answers, and nothing is written of it.
func TestHalfSentencesHarmNobody(t *testing.T) {
	s := newSolo(t)
	who := s.known(t, "mallory")
	for _, c := range []struct {
		name, words string
		hangUp      bool
	}{
		{"no HTTP/2", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", false},
		{"half a preface", preface[:10], true},
		{"no settings", preface + whole(headersFrame, endHeaders, 1, headers(sign)), false},
		{"a frame of 16 MiB", preface + frame(1<<24-1, settingsFrame, 0, 0, ""), false},
		{"half a frame header", preface + whole(settingsFrame, 0, 0, "") + "\x00\x00", true},
		{"half a frame", preface + whole(settingsFrame, 0, 0, "") + frame(100, headersFrame, endHeaders, 1, "x"), true},
		{"a message of 4 GiB", call(sign) + whole(dataFrame, endStream, 1, message(0, 1<<32-1, "x")), false},
		{"a message that ends early", call(sign) + whole(dataFrame, endStream, 1, message(0, 1000, "x")), false},
		{"half a length", call(sign) + whole(dataFrame, endStream, 1, "\x00\x00"), false},
		{"no protobuf", call(sign) + whole(dataFrame, endStream, 1, message(0, 3, "\xff\xff\xff")), false},
		{"compressed with nothing", call(sign) + whole(dataFrame, endStream, 1, message(1, 3, "abc")), false},
		{"no method", call("/nothing") + whole(dataFrame, endStream, 1, message(0, 0, "")), false},
		{"an unknown service", call("/a.b/C") + whole(dataFrame, endStream, 1, message(0, 0, "")), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.speak(t, who, c.words, c.hangUp)
			s.serves(t)
		})
	}
	s.speak(t, who, call(sign)+whole(dataFrame, 0, 1, message(0, 1000, "x")), true) // who leaves in the middle
	s.serves(t)
	if n := s.log.count(anyLine); n != 0 {
		t.Errorf("%d lines", n)
	}
	if s.log.count("panic") != 0 {
		t.Error("something panicked")
	}
}

// TestRequestsHaveALimit, to the byte.
func TestRequestsHaveALimit(t *testing.T) {
	s := newSolo(t)
	conn := s.dial(s.known(t, "ada"))
	defer conn.Close()
	sized := func(size int) *vaultpb.SignRequest {
		in := &vaultpb.SignRequest{Name: "k"}
		for in.Data = make([]byte, size); proto.Size(in) > size; {
			in.Data = in.Data[1:]
		}
		return in
	}
	const limit = 2 << 20
	for size, want := range map[int]kind.Kind{limit: kind.InvalidArgument, limit + 1: kind.Limit} {
		in := sized(size)
		if proto.Size(in) != size {
			t.Fatalf("%d bytes", proto.Size(in))
		}
		if _, err := vaultpb.NewCryptoClient(conn).Sign(t.Context(), in); kind.Of(err) != want {
			t.Errorf("%d bytes: %s: %v", size, kind.Of(err), err)
		}
	}
}

// patience is how long a test waits for what must come. It decides nothing but when a test gives up.
const patience = time.Minute

// TestStrangersCannotFillThePort: connections that say nothing have few places and five seconds; each that is refused is a line.
func TestStrangersCannotFillThePort(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := newSolo(t)
	const places = 128 // of one host
	var silent []net.Conn
	closeAll := func() {
		for _, c := range silent {
			c.Close()
		}
	}
	defer closeAll()
	began := time.Now()
	for range places {
		c, err := net.Dial("tcp", s.addr)
		must(t, err)
		silent = append(silent, c)
	}
	deadline := time.Now().Add(patience)
	for s.accepted.Load() < places && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
	known := s.known(t, "ada")
	must(t, s.status(known)) // one too many takes the place of another
	s.logged(t, anyLine, 1)
	if s.log.count("from one host without a handshake") != 1 {
		t.Error("the line does not say why")
	}
	for _, c := range silent {
		must(t, c.SetReadDeadline(time.Now().Add(patience)))
		if _, err := c.Read(make([]byte, 1)); isTimeout(err) {
			t.Fatal("a silent connection lives on")
		}
	}
	for deadline := time.Now().Add(patience); s.log.count("not finished within 5s") < 99 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	earned := int(time.Since(began).Seconds()) + 1
	if n := s.log.count(anyLine); n < refusal.Burst || n > refusal.Burst+earned*refusal.PerSecond {
		t.Errorf("%d lines, want %d and what time has earned, %d", n, refusal.Burst, earned)
	}
	closeAll()
	must(t, s.status(known))
}

// strangers keep the port full of connections that say nothing, so many from each of so many addresses: one that ends is opened again at once. The
// function that it returns ends them.
func (s *solo) strangers(t *testing.T, hosts, each int) (end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for i := range hosts * each {
		from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 77, 1, byte(1+i%hosts))}}
		all.Go(func() {
			for ctx.Err() == nil {
				c, err := from.DialContext(ctx, "tcp", s.addr)
				if err != nil {
					continue
				}
				unblock := context.AfterFunc(ctx, func() { c.Close() })
				_, _ = c.Read(make([]byte, 1)) // until the port hangs up
				unblock()
				c.Close()
			}
		})
	}
	end = func() {
		cancel()
		all.Wait()
	}
	for deadline := time.Now().Add(patience); s.accepted.Load() < int64(hosts*each); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			end()
			t.Fatal("the port is not full of strangers")
		}
	}
	return end
}

// TestSilentHostsKeepNobodyOut: with all places of unfinished handshakes taken, and retaken, an administrator is served at every first attempt.
func TestSilentHostsKeepNobodyOut(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := newSolo(t)
	ada := s.ada()
	defer s.strangers(t, 6, 128)()
	for range 10 {
		must(t, s.status(ada))
	}
}

// TestSilenceAfterTheHandshakeEnds: a good certificate is no right to a place without a word.
func TestSilenceAfterTheHandshakeEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	s := newSolo(t)
	conn, err := tls.Dial("tcp", s.addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{s.known(t, "mallory")}, NextProtos: []string{"h2"}})
	must(t, err)
	defer conn.Close()
	must(t, conn.SetReadDeadline(time.Now().Add(patience)))
	if _, err := io.ReadAll(conn); isTimeout(err) {
		t.Error("it lives on")
	}
	s.serves(t)
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

// TestStalledCallsKeepNobodyOut: two users take every place that they get, and an administrator and somebody with few calls still find one. Once
// revoked, the two lose their connections, and their calls with them.
func TestStalledCallsKeepNobodyOut(t *testing.T) {
	s := newSolo(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	refused := 0
	var stalled []grpc.ClientStream
	for _, name := range []string{"eve", "mallory"} {
		who := s.issue(s.named("user", name), time.Hour, time.Now())
		s.record(who.Leaf, fsm.RoleUser, name)
		for range 5 {
			conn := s.dial(who)
			defer conn.Close()
			for range 104 { // headers without a message
				call, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, vaultpb.Cluster_Status_FullMethodName)
				must(t, err)
				stalled = append(stalled, call)
			}
		}
	}
	for deadline := time.Now().Add(20 * time.Second); refused == 0 && time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		refused = s.log.count("there are 896 calls in progress")
	}
	if refused == 0 {
		t.Fatal("the users did not take all that they get")
	}
	must(t, s.status(s.ada()))
	custodian := s.issue(s.named("user", "carol"), time.Hour, time.Now())
	s.record(custodian.Leaf, fsm.RoleUser, "carol")
	must(t, s.status(custodian))

	s.revoke(t, fsm.RoleUser, "eve")
	s.revoke(t, fsm.RoleUser, "mallory")
	began := time.Now()
	for _, call := range stalled {
		if err := call.RecvMsg(&vaultpb.StatusReply{}); err == nil {
			t.Fatal("a revoked certificate has an answer")
		}
	}
	if took := time.Since(began); took > 20*time.Second {
		t.Errorf("their calls ended after %s", took)
	}
}

// TestARevokedRoleFindsNoNode: on a new connection too.
func TestARevokedRoleFindsNoNode(t *testing.T) {
	s := newSolo(t)
	known := s.issue(s.named("user", "ada"), time.Hour, time.Now())
	s.record(known.Leaf, fsm.RoleUser, "ada")
	s.revoke(t, fsm.RoleUser, "ada")
	err := s.status(known)
	if kind.Of(err) != kind.Unauthenticated || kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
	s.logged(t, calledLine, 1)
}

// TestAnAuthorityIsNobody: its certificate is no leaf, even for who holds its key.
func TestAnAuthorityIsNobody(t *testing.T) {
	s := newSolo(t)
	err := s.status(pair(s.nodes.Certificate, s.nodes.Key))
	if kind.Of(err) != kind.Unauthenticated {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
	s.logged(t, calledLine, 1)
}

// TestManyHeadersAreRefused, and the connection's other calls go on.
func TestManyHeadersAreRefused(t *testing.T) {
	s := newSolo(t)
	conn := s.dial(s.known(t, "ada"))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for size, fits := range map[int]bool{8 << 10: true, 64 << 10: false} {
		_, err := vaultpb.NewClusterClient(conn).Status(metadata.AppendToOutgoingContext(ctx, "x", strings.Repeat("y", size)), &vaultpb.StatusRequest{})
		if (err == nil) != fits || status.Code(err) == codes.DeadlineExceeded {
			t.Errorf("%d bytes of headers: %v", size, err)
		}
	}
	if _, err := vaultpb.NewClusterClient(conn).Status(ctx, &vaultpb.StatusRequest{}, grpc.WaitForReady(true)); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}
