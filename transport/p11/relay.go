package p11

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"
)

// redialEvery is how often a relay looks for a token that is starting.
const redialEvery = 100 * time.Millisecond

// changesHandles are the calls after which a relay saves the program's handles.
var changesHandles = []string{
	"C_Initialize", "C_Finalize", "C_OpenSession", "C_CloseSession", "C_CloseAllSessions", "C_Login", "C_Logout", "C_FindObjectsInit",
}

// Relay stands between one program and the token's socket, so that the program outlasts a restart of the token. p11-kit's module
// never reconnects, but it can start a command and speak to that instead. The relay holds no credential.
type Relay struct {
	// Socket is the token's. Required.
	Socket string
	// Patience is how long a call waits for the socket to accept connections. 0: it is tried once.
	Patience time.Duration
	// Logger gets the reason when a call fails for want of a token. Required.
	Logger *slog.Logger

	token  net.Conn // nil while there is none
	unhook func() bool
	saved  []byte // the program's handles; nil before C_Initialize
}

// Run serves the program until it hangs up or ctx ends. A read from in cannot be interrupted, and may outlast Run.
func (r *Relay) Run(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer r.hangUp()
	frames := make(chan frame)
	go func() { end(readProgram(ctx, bufio.NewReader(in), out, frames)) }()
	for {
		select {
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) {
				return fmt.Errorf("reading the program's call: %w", err)
			}
			return nil
		case call := <-frames:
			answer := frame{serial: call.serial, body: r.answer(ctx, call)}
			if _, err := out.Write(answer.encode()); err != nil && ctx.Err() == nil {
				return fmt.Errorf("answering the program: %w", err)
			}
		}
	}
}

// readProgram answers the greeting, and passes the calls on. It reads ahead, so that a program's exit ends the call under way.
func readProgram(ctx context.Context, in *bufio.Reader, out io.Writer, frames chan<- frame) error {
	if _, err := in.ReadByte(); err != nil {
		return err
	}
	if _, err := out.Write([]byte{rpcVersion}); err != nil {
		return err
	}
	for {
		call, err := readFrame(in)
		if err != nil {
			return err
		}
		select {
		case frames <- call:
		case <-ctx.Done():
			return nil
		}
	}
}

// answer repeats a call once on a new connection. That signs nothing twice, because the new connection has no signature under way.
func (r *Relay) answer(ctx context.Context, call frame) []byte {
	if call.tooLarge {
		r.hangUp() // it may have been a part of a message, so the operations under way must end
		r.Logger.Warn("a call is too large", "limit", maxMessage)
		return failure(ckrDeviceMemory)
	}
	hadToken := r.token != nil
	answer, err := r.pass(ctx, call.body)
	if err != nil && hadToken {
		r.hangUp()
		answer, err = r.pass(ctx, call.body)
	}
	if err == nil {
		return answer
	}
	r.hangUp()
	if ctx.Err() == nil {
		r.Logger.Warn("conclave p11 does not answer", "socket", r.Socket, "err", err)
	}
	return failure(ckrDeviceError)
}

// pass returns an answer only after it has saved the handles that the answer gives the program.
func (r *Relay) pass(ctx context.Context, call []byte) ([]byte, error) {
	if r.token == nil {
		if err := r.connect(ctx); err != nil {
			return nil, err
		}
	}
	answer, err := r.exchange(call)
	if number := (&decoder{rest: call}).uint32(); err != nil || !slices.Contains(changesHandles, calls[number].name) {
		return answer, err
	}
	results, _, err := r.ask(callSaveHandles, nil)
	if err == nil {
		r.saved = results.array() // nil after C_Finalize, when the token refuses
	}
	return answer, err
}

func (r *Relay) connect(ctx context.Context) error {
	conn, err := net.Dial("unix", r.Socket)
	for deadline := time.Now().Add(r.Patience); err != nil && time.Now().Before(deadline); {
		select {
		case <-time.After(redialEvery):
			conn, err = net.Dial("unix", r.Socket)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err != nil {
		return err
	}
	r.token, r.unhook = conn, context.AfterFunc(ctx, func() { _ = conn.Close() })
	version := []byte{rpcVersion}
	if _, err := conn.Write(version); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, version); err != nil || r.saved == nil {
		return err
	}
	var saved encoder
	saved.array(r.saved)
	_, rv, err := r.ask(callRestoreHandles, saved)
	if err == nil && rv != ckrOK {
		err = fmt.Errorf("restoring the program's sessions: %w", rv)
	}
	return err
}

// ask makes a call of the relay's own. The results are empty unless the code is ckrOK.
func (r *Relay) ask(number uint32, arguments []byte) (results *decoder, _ code, _ error) {
	var call encoder
	call.uint32(number)
	call.bytes([]byte(calls[number].arguments))
	answer, err := r.exchange(append(call, arguments...))
	results = &decoder{rest: answer}
	if answered, _ := results.uint32(), results.bytes(); answered != number {
		return &decoder{}, code(results.ulong()), err
	}
	return results, ckrOK, err
}

func (r *Relay) exchange(call []byte) ([]byte, error) {
	if _, err := r.token.Write(frame{body: call}.encode()); err != nil {
		return nil, err
	}
	answer, err := readFrame(r.token)
	if answer.tooLarge {
		return failure(ckrDeviceMemory), err
	}
	return answer.body, err
}

func (r *Relay) hangUp() {
	if r.token != nil {
		r.unhook()
		_ = r.token.Close()
		r.token = nil
	}
}
