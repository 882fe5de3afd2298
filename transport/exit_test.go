package transport_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const windowFrame = 8

// miser is a client that says how many bytes of a reply it takes, and when.
type miser struct {
	t    *testing.T
	conn *tls.Conn
}

// settings of a client that takes so many bytes of each reply at first.
func takes(window uint32) string {
	return whole(settingsFrame, 0, 0, string(binary.BigEndian.AppendUint32([]byte{0, 4}, window)))
}

// holdsBack calls Sign, and returns when the node has begun its reply: the result was released, and waits.
func holdsBack(t *testing.T, c *transporttest.Cluster, window uint32, key string) miser {
	t.Helper()
	return holdsBackAt(t, c, window, sign, &vaultpb.SignRequest{Name: key, Data: []byte("m")})
}

func holdsBackAt(t *testing.T, c *transporttest.Cluster, window uint32, method string, asked proto.Message) miser {
	t.Helper()
	conn, err := tls.Dial("tcp", c.Addresses()[0], &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{c.AdminCertificate}, NextProtos: []string{"h2"}})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	m := miser{t, conn}
	request, err := proto.Marshal(asked)
	must(t, err)
	m.says(preface + takes(window) + whole(headersFrame, endHeaders, 1, headers(method)) +
		whole(dataFrame, endStream, 1, message(0, uint32(len(request)), string(request))))
	for typ := -1; typ != headersFrame; {
		if typ, _, err = m.next(); err != nil {
			t.Fatalf("no reply began: %v", err)
		}
	}
	return m
}

func (m miser) says(words string) {
	m.t.Helper()
	_, err := io.WriteString(m.conn, words)
	must(m.t, err)
}

// next is the next frame.
func (m miser) next() (typ int, payload []byte, err error) {
	head := make([]byte, 9)
	if _, err := io.ReadFull(m.conn, head); err != nil {
		return 0, nil, err
	}
	payload = make([]byte, int(head[0])<<16|int(head[1])<<8|int(head[2]))
	_, err = io.ReadFull(m.conn, payload)
	return int(head[3]), payload, err
}

// takesMore lets so many more bytes come, and returns them; fewer if the connection ends before.
func (m miser) takesMore(n int) (got []byte) {
	m.t.Helper()
	m.says(whole(windowFrame, 0, 1, string(binary.BigEndian.AppendUint32(nil, uint32(n)))))
	for len(got) < n {
		typ, payload, err := m.next()
		if err != nil {
			return got
		}
		switch typ {
		case dataFrame:
			got = append(got, payload...)
		case headersFrame: // the reply has ended
			return got
		}
	}
	return got
}

// TestAResultThatWaitsForItsReader: a client can hold a reply back by HTTP/2's flow control. It gets the rest only if it could have it now.
func TestAResultThatWaitsForItsReader(t *testing.T) {
	c := transporttest.Start(t, "n1")
	api := c.Client(nil)
	for _, name := range []string{"used", "other"} {
		_, err := api.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "ed25519"})
		must(t, err)
	}
	const all = 1 << 10
	whole := len(holdsBack(t, c, 0, "used").takesMore(all))
	if whole < 64 {
		t.Fatalf("a reply of %d bytes", whole)
	}
	suspend := func(name string) {
		t.Helper()
		_, err := api.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "a drill"})
		must(t, err)
	}
	all0, some := holdsBack(t, c, 0, "used"), holdsBack(t, c, 10, "used")
	if _, begun, err := some.next(); err != nil || len(begun) != 10 {
		t.Fatalf("%d bytes, %v", len(begun), err)
	}
	suspend("other")
	if got := len(holdsBack(t, c, 0, "used").takesMore(all)); got != whole {
		t.Errorf("%d of %d bytes, and another key was suspended", got, whole)
	}
	suspend("used")
	if got := all0.takesMore(all); len(got) != 0 {
		t.Errorf("%d bytes of a result came after the key's suspension was acknowledged", len(got))
	}
	if got := some.takesMore(all); len(got) != 0 {
		t.Errorf("%d more bytes of a result came after the key's suspension was acknowledged", len(got))
	}
}

// TestWhoReadsKeepsHisConnection, through more replies than may wait unread: gRPC must tell of each that it is written.
func TestWhoReadsKeepsHisConnection(t *testing.T) {
	c := transporttest.Start(t)
	api, large := c.Client(func(cfg *client.Config) { cfg.KeepOrder = true }), &vaultpb.EncryptReply{Ciphertext: make([]byte, 1<<20)}
	c.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) { return large, nil })
	connections := map[string]bool{}
	for range 270 {
		var p peer.Peer
		_, err := api.Encrypt(t.Context(), &vaultpb.EncryptRequest{}, grpc.Peer(&p))
		must(t, err)
		connections[p.LocalAddr.String()] = true
	}
	if len(connections) != 1 {
		t.Errorf("it took %d connections", len(connections))
	}
}
