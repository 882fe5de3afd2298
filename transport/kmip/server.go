package kmip

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Limits of the port. Connections and calls count against the pipeline's limits too.
const (
	// MaxRequest bounds a request in bytes. It has room for a batch of the largest secrets.
	MaxRequest = 256 << 10
	// MaxBatch bounds the operations of a request.
	MaxBatch = 256

	// transferTimeout bounds the arrival of a request from its first byte on, and the writing of its answer. An idle connection has no
	// deadline, because many clients never reconnect: TCP keep-alives end dead ones, and a full port closes idle ones.
	transferTimeout = 30 * time.Second
)

type server struct {
	pipeline *pipeline.Pipeline
	objects  vaultpb.ObjectsClient
	keys     vaultpb.KeysClient
	logins   vaultpb.LoginsClient
}

// Protocol returns KMIP for a pipeline to serve at a listener. New connections are refused while ready returns an error.
func Protocol(p *pipeline.Pipeline, l net.Listener, ready func() error) pipeline.Protocol {
	s := &server{p, vaultpb.NewObjectsClient(p.Client()), vaultpb.NewKeysClient(p.Client()), vaultpb.NewLoginsClient(p.Client())}
	return pipeline.Protocol{Name: "kmip", Listener: l, Ready: ready, Serve: s.serve}
}

// serve lets requests under way finish for a moment after ctx ends: a client cannot tell whether an interrupted Create took effect.
func (s *server) serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	requests, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	var conns sync.WaitGroup
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() { // the pipeline's listener fails only when it is closed
		conns.Go(func() {
			defer func() { _ = conn.Close() }()
			defer context.AfterFunc(requests, func() { _ = conn.Close() })()
			s.converse(pipeline.ConnContext(requests, conn), ctx, conn)
		})
	}
	defer time.AfterFunc(pipeline.StopTimeout, abort).Stop()
	conns.Wait()
	return nil
}

// converse answers requests until the connection ends, or can no longer be trusted to be at the start of a message.
// When serving ends, it closes the connection as soon as that is idle.
func (s *server) converse(ctx, serving context.Context, conn net.Conn) {
	in := bufio.NewReader(conn)
	for {
		keep := context.AfterFunc(serving, func() { _ = conn.Close() })
		if _, err := in.Peek(1); !keep() || err != nil {
			return
		}
		_ = conn.SetReadDeadline(time.Now().Add(transferTimeout)) // fails only if it is closed, and then so does the read
		data, err := ttlv.Read(in, ttlv.TagRequestMessage, MaxRequest)
		_ = conn.SetReadDeadline(time.Time{})
		if errors.Is(err, ttlv.ErrMalformed) || errors.Is(err, ttlv.ErrTooLarge) {
			_ = send(ctx, conn, new(request).refused(fail(ttlv.InvalidMessage, "%v", err)))
		}
		if err == nil {
			err = s.answer(ctx, conn, data)
		}
		clear(data) // it may have a secret
		if err != nil {
			return
		}
	}
}

// errStranger ends a connection whose certificate the cluster does not accept.
var errStranger = errors.New("the client is not authenticated")

// answer answers one request. An error ends the connection.
func (s *server) answer(ctx context.Context, conn net.Conn, data []byte) error {
	r, err := parseRequest(data)
	if err != nil {
		return send(ctx, conn, r.refused(err))
	}
	var ended error
	err = s.pipeline.Run(ctx, pipeline.Request{Name: "kmip"}, func(ctx context.Context) error {
		b := &batch{server: s, request: r}
		defer b.wipe()
		if ended = send(ctx, conn, b.run(ctx)); ended == nil && b.unauthenticated {
			ended = errStranger
		}
		return nil
	})
	if err != nil { // the node has no slot for it
		return send(ctx, conn, r.refused(err))
	}
	return ended
}

// send writes an answer in one piece: libkmip reads a message's body with one call, and takes a shorter result for a failure.
func send(ctx context.Context, conn net.Conn, answer ttlv.Item) error {
	data := answer.Encode()
	defer clear(data)
	_ = conn.SetWriteDeadline(time.Now().Add(transferTimeout)) // fails only if it is closed, and then so does the write
	_, err := pipeline.Release(ctx, conn, data)
	return err
}
