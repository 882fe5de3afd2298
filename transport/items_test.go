package transport_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// shop is a node with the keys shop/aes and shop/ed25519, and a user who may use them.
type shop struct {
	*transporttest.Cluster
	t     *testing.T
	admin *client.Client
	till  tls.Certificate
}

func newShop(t *testing.T, c *transporttest.Cluster) shop {
	t.Helper()
	s := shop{c, t, c.Client(nil), c.Issue(fsm.RoleUser, "till", time.Hour, 0)}
	for name, algorithm := range map[string]string{"shop/aes": "aes-256-gcm", "shop/ed25519": "ed25519", "bank": "aes-256-gcm"} {
		_, err := s.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm})
		must(t, err)
	}
	grant := &vaultpb.Grant{Who: "till", Actions: []string{"encrypt", "decrypt", "sign"}, Path: "shop"}
	_, err := s.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}})
	must(t, err)
	return s
}

// crypto is a plain connection, on which nothing is sent twice.
func (s shop) crypto(as ...tls.Certificate) vaultpb.CryptoClient {
	s.t.Helper()
	creds := credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: as})
	conn, err := grpc.NewClient("passthrough:///"+s.Addresses()[0], grpc.WithTransportCredentials(creds))
	must(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return vaultpb.NewCryptoClient(conn)
}

func (s shop) suspend(name string) {
	s.t.Helper()
	request := &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "a drill"}
	_, err := s.admin.ChangeKey(s.t.Context(), request)
	must(s.t, err)
}

// recorded lists the user's records as "KEY OUTCOME COUNT BYTES REQUEST".
func (s shop) recorded() (all []string) {
	s.t.Helper()
	log := s.Node("n1").Uses.Log()
	must(s.t, log.Rotate(s.t.Context())) // which flushes it
	page, err := log.Read(usage.Query{Limit: 1000, Filter: usage.Filter{Principal: "user/till"}})
	must(s.t, err)
	for _, e := range page.Entries {
		all = append(all, strings.TrimSpace(fmt.Sprintf("%s %s %d %d %s", e.Key, e.Outcome, e.Uses(), e.Bytes, e.RequestID)))
	}
	slices.Sort(all)
	return all
}

func encrypting(key, text string) *vaultpb.EncryptRequest {
	return &vaultpb.EncryptRequest{Name: key, Plaintext: []byte(text)}
}

func itemsOf(requests ...proto.Message) *vaultpb.BatchRequest {
	batch := &vaultpb.BatchRequest{}
	for i, r := range requests {
		item := vaultpb.NewItem(r)
		item.Id = uint64(i)
		batch.Items = append(batch.Items, item)
	}
	return batch
}

func kindsOf(reply *vaultpb.BatchReply) string {
	var all []string
	for _, item := range reply.GetItems() {
		all = append(all, string(kind.Of(item.Err())))
	}
	return strings.Join(all, ",")
}

func TestEveryUnaryKeyOperationIsAnItem(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	operations := (&vaultpb.Item{}).ProtoReflect().Descriptor().Oneofs().ByName("operation").Fields()
	if methods := len(vaultpb.Crypto_ServiceDesc.Methods) - 3; operations.Len() != methods { // less Batch, and the two of Tang
		t.Fatalf("%d operations for %d methods", operations.Len(), methods)
	}
	for i := range operations.Len() {
		item := &vaultpb.Item{}
		item.ProtoReflect().Mutable(operations.Get(i))
		method, request := item.Call()
		if !proto.Equal(vaultpb.NewItem(request), item) || !strings.HasSuffix(method+"Request", "/"+string(operations.Get(i).Message().Name())) {
			t.Errorf("%s is taken for %s", operations.Get(i).Name(), method)
		}
		reply, err := s.admin.Batch(t.Context(), &vaultpb.BatchRequest{Items: []*vaultpb.Item{item}})
		must(t, err)
		alone := s.admin.Invoke(t.Context(), method, request, &vaultpb.VerifyReply{})
		if got := reply.GetItems()[0].Err(); alone == nil || fmt.Sprint(got) != alone.Error() || kind.Of(got) != kind.Of(alone) {
			t.Errorf("%s without a key: %v, but %v as a call", method, got, alone)
		}
	}
}

func TestABatchAnswersInOrderAndSharesRecords(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	batch := itemsOf(encrypting("shop/aes", "one"), encrypting("bank", "no"), encrypting("shop/aes", "three"),
		&vaultpb.SignRequest{Name: "shop/ed25519", Data: []byte("m")}, encrypting("shop/ed25519", "no"), encrypting("shop/aes", "named"))
	batch.Items[5].RequestId = "own"
	batch.Items = append(batch.Items, &vaultpb.Item{})
	reply, err := s.crypto(s.till).Batch(client.WithRequestID(t.Context(), "b1"), batch)
	must(t, err)
	if got := kindsOf(reply); got != ",DENIED,,,INVALID_ARGUMENT,,INVALID_ARGUMENT" || reply.GetIndex() == 0 {
		t.Fatalf("%s at index %d", got, reply.GetIndex())
	}
	for i, want := range map[int]string{0: "one", 2: "three", 5: "named"} {
		item := reply.GetItems()[i]
		opened, err := s.admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "shop/aes", Ciphertext: item.GetEncrypt().GetCiphertext()})
		if err != nil || string(opened.GetPlaintext()) != want || item.GetId() != uint64(i) {
			t.Errorf("item %d has id %d and opens as %q, %v", i, item.GetId(), opened.GetPlaintext(), err)
		}
	}
	want := []string{"bank refused 1 2 b1", "shop/aes done 1 5 own", "shop/aes done 2 8 b1", "shop/ed25519 done 1 1 b1"}
	if got := s.recorded(); !slices.Equal(got, want) {
		t.Errorf("recorded %q, want %q", got, want)
	}
}

func TestEachItemCountsAgainstTheKeysLimit(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	s.Propose(fsm.SetBudget{Name: "shop/aes", Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 3}}})
	reply, err := s.crypto(s.till).Batch(t.Context(), itemsOf(slices.Repeat([]proto.Message{encrypting("shop/aes", "a")}, 5)...))
	if got := kindsOf(reply); err != nil || got != ",,,BUDGET,BUDGET" {
		t.Errorf("%s, %v", got, err)
	}
}

func TestABatchFailsAsAWholeForItsNodeOrItsCaller(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	one := itemsOf(encrypting("shop/aes", "a"))
	tooMany := &vaultpb.BatchRequest{Items: slices.Repeat(one.GetItems(), vaultpb.MaxItems+1)}
	fails := func(api vaultpb.CryptoClient, batch *vaultpb.BatchRequest, want kind.Kind) {
		t.Helper()
		if _, err := api.Batch(t.Context(), batch); kind.Of(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
	fails(s.crypto(), one, kind.Unauthenticated)
	fails(s.crypto(s.till), &vaultpb.BatchRequest{}, kind.InvalidArgument)
	fails(s.crypto(s.till), tooMany, kind.InvalidArgument)
	fails(s.crypto(s.till), &vaultpb.BatchRequest{Items: tooMany.GetItems()[1:]}, "")
	_, err := s.admin.Seal(t.Context(), &vaultpb.SealRequest{Reason: "a drill"})
	must(t, err)
	fails(s.crypto(s.till), one, kind.Sealed)
}

func TestABatchByREST(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	r := restOf(t, s.Cluster, s.till)
	code, _, answer := r.call(http.MethodPost, "/api/v1/batch",
		`{"items":[{"encrypt":{"name":"shop/aes","plaintext":"aGk="}},{"encrypt":{"name":"bank","plaintext":""}}]}`)
	text := fmt.Sprint(answer["items"])
	if code != http.StatusOK || !strings.Contains(text, "ciphertext:") || !strings.Contains(text, "DENIED") {
		t.Errorf("%d %v", code, answer)
	}
	code, _, answer = r.call(http.MethodPost, "/api/v1/batch", `{"items":[{"encrypt":{"name":"shop/aes"}}]}`)
	if code != http.StatusBadRequest || !strings.Contains(fmt.Sprint(answer["error"]), "item 0: the request has no plaintext") {
		t.Errorf("without a plaintext: %d %v", code, answer)
	}
}

// ask sends one item, and returns its reply.
func ask(t *testing.T, stream vaultpb.Crypto_StreamClient, request proto.Message) *vaultpb.ItemReply {
	t.Helper()
	must(t, stream.Send(itemsOf(request)))
	reply, err := stream.Recv()
	must(t, err)
	return reply.GetItems()[0]
}

func TestAStreamAnswersEveryItemAndRecordsEach(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	stream, err := s.crypto(s.till).Stream(t.Context())
	must(t, err)
	const messages, each = 3, 300
	sent := make(chan error, 1)
	go func() {
		var err error
		for m := 0; m < messages && err == nil; m++ {
			batch := itemsOf(slices.Repeat([]proto.Message{encrypting("shop/aes", strings.Repeat("x", 1000))}, each)...)
			for _, item := range batch.GetItems() {
				item.Id += uint64(m * each)
			}
			err = stream.Send(batch)
		}
		sent <- errors.Join(err, stream.CloseSend())
	}()
	answered := map[uint64]bool{}
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		for _, item := range reply.GetItems() {
			must(t, item.Err())
			answered[item.GetId()] = true
		}
	}
	must(t, <-sent)
	if records := s.recorded(); len(answered) != messages*each || len(records) != messages*each {
		t.Errorf("%d answers and %d records of %d items", len(answered), len(records), messages*each)
	}
}

func TestASlowItemDoesNotHoldUpItsStream(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n2", "n1"))
	late := s.Nodes()[1]
	s.Freeze(late.ID)
	made, err := s.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "shop/new", Algorithm: "aes-256-gcm"})
	must(t, err)
	creds := credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{s.till}})
	conn, err := grpc.NewClient("passthrough:///"+s.Server(late.ID).Addr, grpc.WithTransportCredentials(creds))
	must(t, err)
	defer func() { _ = conn.Close() }()
	stream, err := vaultpb.NewCryptoClient(conn).Stream(t.Context())
	must(t, err)
	const waiting = 10 // more than the stream has workers of its own
	batch := itemsOf(append(slices.Repeat([]proto.Message{encrypting("shop/new", "a")}, waiting), encrypting("shop/aes", "b"))...)
	for _, item := range batch.GetItems()[:waiting] {
		item.MinIndex = made.GetIndex()
	}
	must(t, stream.Send(batch))
	first, err := stream.Recv()
	if must(t, err); len(first.GetItems()) != 1 || first.GetItems()[0].GetId() != waiting || kindsOf(first) != "" {
		t.Fatalf("the first answer is %v", first)
	}
	s.Up(late.ID)
	for got := 0; got < waiting; {
		reply, err := stream.Recv()
		if must(t, err); strings.Trim(kindsOf(reply), ",") != "" {
			t.Fatal(reply)
		}
		got += len(reply.GetItems())
	}
}

func TestASuspensionReachesAnOpenStream(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	stream, err := s.crypto(s.till).Stream(t.Context())
	must(t, err)
	must(t, ask(t, stream, encrypting("shop/aes", "a")).Err())
	s.suspend("shop/aes")
	if err := ask(t, stream, encrypting("shop/aes", "a")).Err(); kind.Of(err) != kind.KeyState {
		t.Errorf("after the suspension: %v", err)
	}
	must(t, ask(t, stream, &vaultpb.SignRequest{Name: "shop/ed25519"}).Err())
}

func TestARevokedCredentialEndsItsStreams(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	token, record, err := s.admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "till"})
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	byToken, err := s.crypto().Stream(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token))
	must(t, err)
	byCertificate, err := s.crypto(s.till).Stream(ctx)
	must(t, err)
	must(t, errors.Join(ask(t, byToken, encrypting("shop/aes", "a")).Err(), ask(t, byCertificate, encrypting("shop/aes", "a")).Err()))
	_, err = s.admin.RevokeToken(t.Context(), &vaultpb.RevokeTokenRequest{Id: record.GetToken().GetId(), Reason: "lost"})
	must(t, err)
	if _, err := byToken.Recv(); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("the token's stream: %v", err)
	}
	must(t, ask(t, byCertificate, encrypting("shop/aes", "a")).Err())
	_, err = s.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: "till", Reason: "lost"})
	must(t, err)
	if _, err := byCertificate.Recv(); err == nil || ctx.Err() != nil {
		t.Errorf("the certificate's stream: %v", err)
	}
}

// sends tells of each message that a method begins to send.
type sends struct {
	grpc.ServerStream
	begun chan struct{}
}

// SendMsg implements grpc.ServerStream, whose signature needs any.
func (s sends) SendMsg(m any) error {
	s.begun <- struct{}{}
	return s.ServerStream.SendMsg(m)
}

func TestARevokedTokenEndsAStreamThatIsNotRead(t *testing.T) {
	s := newShop(t, transporttest.Start(t, "n1"))
	token, record, err := s.admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "till"})
	must(t, err)
	begun, ended := make(chan struct{}, 2), make(chan struct{})
	s.Server("n1").InterceptStreams(func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		defer close(ended)
		return handle(srv, sends{stream, begun})
	})
	creds := grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}))
	conn, err := grpc.NewClient("passthrough:///"+s.Addresses()[0], creds, grpc.WithStaticStreamWindowSize(64<<10))
	must(t, err)
	defer func() { _ = conn.Close() }()
	stream, err := vaultpb.NewCryptoClient(conn).Stream(metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token))
	must(t, err)
	for range 2 { // gRPC queues the first reply, and has no room for the second
		must(t, stream.Send(itemsOf(encrypting("shop/aes", strings.Repeat("x", 256<<10)))))
		<-begun
	}
	_, err = s.admin.RevokeToken(t.Context(), &vaultpb.RevokeTokenRequest{Id: record.GetToken().GetId(), Reason: "lost"})
	must(t, err)
	select {
	case <-ended:
	case <-time.After(20 * time.Second):
		t.Error("the stream is still open")
	}
}

// As TestAResultThatWaitsForItsReader, for the two methods that carry items.
func TestItemsThatWaitForTheirReader(t *testing.T) {
	for _, method := range []string{vaultpb.Crypto_Batch_FullMethodName, vaultpb.Crypto_Stream_FullMethodName} {
		s := newShop(t, transporttest.Start(t, "n1"))
		sign := &vaultpb.SignRequest{Name: "shop/ed25519"}
		before, after := holdsBackAt(t, s.Cluster, 0, method, itemsOf(sign, sign)), holdsBackAt(t, s.Cluster, 0, method, itemsOf(sign, sign))
		if got := before.takesMore(1 << 10); !bytes.Contains(got, []byte("ed25519")) {
			t.Fatalf("%s: the reply is %q", method, got)
		}
		s.suspend("shop/ed25519")
		if got := after.takesMore(1 << 10); len(got) != 0 {
			t.Errorf("%s: %d bytes came after the suspension was acknowledged", method, len(got))
		}
	}
}
