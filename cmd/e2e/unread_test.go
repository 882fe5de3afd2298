package e2e_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// BenchmarkUnreadReplies reports the most memory that a node has while one client asks for 2 GiB of replies and reads none.
func BenchmarkUnreadReplies(b *testing.B) {
	for _, size := range []int{40 << 10, 1 << 20} {
		request := &vaultpb.EncryptRequest{Name: "k", Plaintext: make([]byte, size)}
		for method, message := range map[string]proto.Message{
			vaultpb.Crypto_Encrypt_FullMethodName: request,
			vaultpb.Crypto_Stream_FullMethodName:  &vaultpb.BatchRequest{Items: []*vaultpb.Item{vaultpb.NewItem(request)}},
		} {
			b.Run(fmt.Sprintf("%s/%dKiB", path.Base(method), size>>10), func(b *testing.B) { unread(b, method, message, 2<<30/size) })
		}
	}
}

func unread(b *testing.B, method string, message proto.Message, requests int) {
	c := dev(b, "--nodes", "1")
	c.admin.ok(b, "key", "create", "k", "--algorithm", "aes-256-gcm")
	node := c.leader(b)
	pair, err := tls.LoadX509KeyPair(c.admin.env["CONCLAVE_CERT"], c.admin.env["CONCLAVE_KEY"])
	if err != nil {
		b.Fatal(err)
	}
	creds := credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true})
	ctx, stop := context.WithTimeout(b.Context(), 20*time.Second)
	defer stop()
	const senders, callsEach = 16, 128 // a connection has no more
	var sending sync.WaitGroup
	for range senders {
		sending.Go(func() {
			var conn *grpc.ClientConn
			for i := 0; i < requests/senders && ctx.Err() == nil; i++ {
				if i%callsEach == 0 {
					conn, _ = grpc.NewClient("passthrough:///"+node.api, grpc.WithTransportCredentials(creds), grpc.WithStaticStreamWindowSize(1))
					b.Cleanup(closer(conn))
				}
				sendUnread(ctx, conn, method, message)
			}
		})
	}
	sending.Wait()
	b.ReportMetric(float64(peakMemory(b, node))/1024, "MiB")
	b.ReportMetric(0, "ns/op")
}

func closer(conn *grpc.ClientConn) func() { return func() { _ = conn.Close() } }

// sendUnread returns when the node has begun its reply. On a stream it sends for as long as the node takes more.
func sendUnread(ctx context.Context, conn *grpc.ClientConn, method string, message proto.Message) {
	call, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return
	}
	for more := true; more; {
		more = call.SendMsg(message) == nil && method == vaultpb.Crypto_Stream_FullMethodName
	}
	_ = call.CloseSend()
	_, _ = call.Header()
}

// peakMemory is the most that a node's process has had resident, in KiB.
func peakMemory(t testing.TB, node *member) (kib int) {
	t.Helper()
	pid, err := node.pid()
	status, errRead := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	if _, errScan := fmt.Sscan(line, &kib); errScan != nil {
		t.Fatal(err, errRead, errScan)
	}
	return kib
}
