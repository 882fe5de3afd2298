package kmip

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

// pipes is a listener of connections that a test makes.
type pipes struct {
	net.Listener
	conns chan net.Conn
}

func (l pipes) Accept() (net.Conn, error) {
	if conn, open := <-l.conns; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipes) Close() error {
	close(l.conns)
	return nil
}

func TestAStoppingNodeAnswersTheRequestUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		l, ended := pipes{conns: make(chan net.Conn)}, make(chan error)
		go func() { ended <- new(server).serve(ctx, l) }()
		connect := func(sent []byte) net.Conn {
			ours, theirs := net.Pipe()
			l.conns <- theirs
			_, _ = ours.Write(sent) // the reads below show a failure
			return ours
		}
		request := ttlv.Structure(ttlv.TagRequestMessage).Encode() // its refusal needs no vault
		idle, busy, stalled := connect(nil), connect(request[:1]), connect(request[:1])
		synctest.Wait()
		stop()
		if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("an idle connection: %v", err)
		}
		_, _ = busy.Write(request[1:])
		if _, err := ttlv.Read(busy, ttlv.TagResponseMessage, MaxRequest); err != nil {
			t.Errorf("the request under way: %v", err)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if _, err := stalled.Write(request[1:]); err == nil {
			t.Error("a request that never completes keeps its connection")
		}
	})
}
