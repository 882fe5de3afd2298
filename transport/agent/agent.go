// Package agent offers the API to programs on one machine, without TLS and without credentials. It passes each call on through a client, which has both,
// and which goes to another node when one fails. REST, Vault's API, Ethereum's JSON-RPC and gRPC share one listener.
//
// At a socket, its owner decides who reaches the agent. At a loopback port, callers show a token.
// The agent answers nothing from memory, so a revocation holds here as everywhere.
// A large batch goes to the cluster in parts: results that it gave out before a revocation reach the program when the batch ends.
package agent

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-vault/conclave/internal/httpbody"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/ethereum"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rest"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	maxBody     = 4 << 20 // more than a node takes, except where transit.LargerBody applies
	readTimeout = 2 * time.Minute
	stopTimeout = 3 * time.Second // for calls under way
)

// Serve answers at l until ctx ends, and closes it. It passes on the RPCs for whose full name offered is true.
func Serve(ctx context.Context, l net.Listener, c *client.Client, offered func(method string) bool, log *slog.Logger) error {
	r := relay{c, offered}
	signer := ethereum.New(r)
	return serve(ctx, ipcListener{l, func(in io.Reader, out io.Writer) { signer.ServeStream(ctx, in, out) }}, handler(r, log))
}

// handler serves every protocol that runs over HTTP.
func handler(r relay, log *slog.Logger) http.Handler {
	rpc := grpc.NewServer(grpc.UnknownServiceHandler(r.answer))
	web := rest.New(r)
	caller := func(context.Context) string { return "a client of this agent" } // local programs have no identity of their own
	vault := transit.New(r, r.ready, &transit.CallerLog{Logger: log, Caller: caller})
	signer := ethereum.New(r)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = httpbody.Limit(r.Body, max(maxBody, transit.LargerBody(r)))
		switch {
		case strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			rpc.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, transit.Prefix):
			vault.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, ethereum.Prefix):
			signer.ServeHTTP(w, r)
		default:
			web.ServeHTTP(w, r)
		}
	})
}

func serve(ctx context.Context, l net.Listener, h http.Handler) error {
	server := &http.Server{ReadTimeout: readTimeout, Protocols: new(http.Protocols), Handler: h}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return errors.Join(err, server.Close())
	case <-ctx.Done():
	}
	patience, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if server.Shutdown(patience) != nil {
		_ = server.Close()
	}
	<-ended
	return nil
}

// relay is the client, less what a local program may not do with it.
type relay struct {
	client  *client.Client
	offered func(method string) bool
}

// ready says why no node uses keys.
func (r relay) ready(ctx context.Context) error {
	status, err := r.client.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	switch nodes := status.GetNodes(); {
	case err != nil:
		return err
	case slices.ContainsFunc(nodes, func(n *vaultpb.NodeStatus) bool { return n.GetLease() && !n.GetSealed() }):
		return nil
	case slices.ContainsFunc(nodes, func(n *vaultpb.NodeStatus) bool { return !n.GetSealed() && n.GetError() == "" }):
		return kind.New(kind.Unavailable, "no node has a lease", nil)
	}
	return kind.New(kind.Sealed, "every node that answers is sealed", nil)
}

var errNotOffered = kind.New(kind.Denied, "the agent offers keys, their use, classes, logs and the status, and no streams",
	map[string]string{kind.MetaTry: "call a node, with a credential of your own"})

// Invoke implements grpc.ClientConnInterface. Of the caller's headers only the request's name and the demanded index go on.
func (r relay) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	if !r.offered(method) {
		return errNotOffered
	}
	sent, _ := metadata.FromOutgoingContext(ctx)
	ctx = metadata.NewOutgoingContext(ctx, metadata.MD{})
	for _, id := range sent.Get(rest.RequestID) {
		ctx = client.WithRequestID(ctx, id)
	}
	for _, text := range sent.Get(rest.MinIndex) {
		index, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return kind.New(kind.InvalidArgument, rest.MinIndex+" is the index of a reply, a decimal number", nil)
		}
		ctx = client.WithToken(ctx, index)
	}
	err := r.client.Invoke(ctx, method, args, reply)
	if self, is := reply.(*vaultpb.GetSelfReply); is { // the agent renews its token, and no program ends it
		self.Token = nil
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (relay) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errNotOffered
}

// answer passes a call of gRPC on, whatever its method.
func (r relay) answer(_ any, stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(name, "/"), "/", ".")))
	method, known := found.(protoreflect.MethodDescriptor)
	if !known || method.IsStreamingServer() || !r.offered(name) {
		return errNotOffered
	}
	args, reply := empty(method.Input()), empty(method.Output())
	if err := stream.RecvMsg(args); err != nil {
		return err
	}
	sent, _ := metadata.FromIncomingContext(stream.Context())
	if err := r.Invoke(metadata.NewOutgoingContext(stream.Context(), sent), name, args, reply); err != nil {
		return err
	}
	return stream.SendMsg(reply)
}

// empty makes a message of its generated type, by which the client recognises a key operation.
func empty(of protoreflect.MessageDescriptor) proto.Message {
	generated, _ := protoregistry.GlobalTypes.FindMessageByName(of.FullName()) // registered together with its descriptor
	return generated.New().Interface()
}
