package p11

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport/client"
)

const (
	maxConnections = 128 // programs at a time; each holds up to three times maxMessage
	// ioTimeout bounds the greeting, the rest of a call that has begun, and an answer. Between calls a program may be silent for ever, as ssh-agent is.
	ioTimeout = 30 * time.Second
)

// Config says what the token offers.
type Config struct {
	// Client calls the cluster. Its credential is that of every program. Required.
	Client *client.Client
	// Keys names the keys to offer. Empty: all signing keys that the credential may see.
	Keys []string
	// Certificates is a folder of PEM files, *.pem and *.crt. Those of offered keys become objects, with their chains. It is read at every search. Empty: none.
	Certificates string
	// ApprovalWait is how long a signature waits for approvers, where the key's class demands them. 0: it fails at once.
	ApprovalWait time.Duration
	// DryRun logs the digest of each signature, and refuses it without asking the cluster. So an approver learns the digest of his own copy.
	DryRun bool
	// OtherUsers lets in whoever can open the socket. Without it only this process's user and root are served, whatever becomes of the socket's mode.
	OtherUsers bool
	// Logger gets a line for each signature, and one with the reason of each refusal, which PKCS #11 cannot carry. Required.
	Logger *slog.Logger
}

// Token answers the calls of programs.
type Token struct {
	cfg     Config
	catalog *catalog
	uid     int
}

// New starts nothing, and calls nobody.
func New(cfg Config) *Token {
	return &Token{cfg: cfg, catalog: &catalog{cfg: cfg}, uid: os.Geteuid()}
}

// Labels lists the key versions that the token offers now, each with its CKA_ID. Unlike a search it fails if a key that Config names cannot be offered, or a file of certificates
// cannot be read.
func (t *Token) Labels(ctx context.Context) ([]string, error) {
	found, err := t.catalog.read(ctx)
	if err != nil {
		return nil, err
	}
	var labels []string
	for _, o := range found.objects {
		if o.signs != nil {
			labels = append(labels, fmt.Sprintf("%s (id %x)", o.signs.label, o.signs.id))
		}
	}
	return labels, errors.Join(found.troubles...)
}

// Serve answers at l, a unix socket, until ctx ends. It closes l and all connections.
func (t *Token) Serve(ctx context.Context, l net.Listener) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer func() {
		stop()
		_ = l.Close() // here too, so that the socket's file is gone when Serve returns
	}()
	places := make(chan struct{}, maxConnections)
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("accepting programs: %w", err)
		}
		log, err := t.admit(conn, len(places))
		if err != nil {
			log.Warn("program turned away", "err", err)
			_ = conn.Close()
			continue
		}
		places <- struct{}{}
		serving.Go(func() {
			defer func() { <-places }()
			if err := t.converse(ctx, conn, log); err != nil && ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.EPIPE) {
				log.Warn("connection ended", "err", err)
			}
		})
	}
}

// admit decides about a connection, and returns a logger that names the program.
func (t *Token) admit(conn net.Conn, connected int) (*slog.Logger, error) {
	pid, uid, err := peer(conn)
	if err != nil {
		return t.cfg.Logger, fmt.Errorf("asking who it is: %w", err)
	}
	log := t.cfg.Logger.With("pid", pid, "uid", uid)
	switch {
	case !t.serves(uid):
		return log, errors.New("it runs as another user, and the socket is not shared; start the token with --group to share it")
	case connected >= maxConnections:
		return log, fmt.Errorf("%d programs are connected, which is the limit; end some, or start a second token", maxConnections)
	}
	return log, nil
}

func (t *Token) serves(uid int) bool { return t.cfg.OtherUsers || uid == t.uid || uid == 0 }

// converse serves one program until it hangs up. That also ends the call under way: nobody is left to take its signature.
func (t *Token) converse(ctx context.Context, conn net.Conn, log *slog.Logger) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	in := bufio.NewReader(conn)
	_ = conn.SetDeadline(time.Now().Add(ioTimeout)) // it fails only if conn is closed, and then the next call says so
	if _, err := in.ReadByte(); err != nil {        // the newest version that the client speaks; all speak ours
		return err
	}
	if _, err := conn.Write([]byte{rpcVersion}); err != nil {
		return err
	}
	calls := make(chan frame)
	reading.Go(func() { end(listen(ctx, conn, in, calls)) })
	app := newApplication(t, log)
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case call := <-calls:
			answer := app.answer(ctx, call)
			_ = conn.SetWriteDeadline(time.Now().Add(ioTimeout))
			if _, err := conn.Write(answer.encode()); err != nil {
				end(err)
			}
		}
	}
}

// listen passes the program's calls on until there is an error.
func listen(ctx context.Context, conn net.Conn, in *bufio.Reader, calls chan<- frame) error {
	for {
		_ = conn.SetReadDeadline(time.Time{})
		if _, err := in.Peek(1); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(time.Now().Add(ioTimeout))
		call, err := readFrame(in)
		if err != nil {
			return err
		}
		select {
		case calls <- call:
		case <-ctx.Done():
			return nil
		}
	}
}

// peer asks the kernel which process has connected.
func peer(conn net.Conn) (pid, uid int, err error) {
	socket, isUnix := conn.(*net.UnixConn)
	if !isUnix {
		return 0, 0, errors.New("the listener is not a Unix socket")
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, 0, err
	}
	closed := raw.Control(func(fd uintptr) { pid, uid, err = system.Peer(fd) })
	return pid, uid, errors.Join(closed, err)
}
