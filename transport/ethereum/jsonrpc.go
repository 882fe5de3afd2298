package ethereum

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	maxRequest = 1 << 20 // bytes of one call or batch
	maxBatch   = 100     // calls, which are answered one after another
)

// The codes of JSON-RPC 2.0 and EIP-1474. Web3Signer answers an unknown sender with codeUnknownSender.
const (
	codeParse         = -32700
	codeRequest       = -32600
	codeMethod        = -32601
	codeParams        = -32602
	codeInternal      = -32603
	codeUnknownSender = -32000
	codeUnavailable   = -32002
	codeRejected      = -32003
	codeLimit         = -32005
)

var codes = map[kind.Kind]int{
	kind.InvalidArgument: codeParams, kind.NotFound: codeUnknownSender,
	kind.Unauthenticated: codeRejected, kind.Denied: codeRejected, kind.KeyState: codeRejected, kind.NeedsApproval: codeRejected,
	kind.Budget: codeLimit, kind.Limit: codeLimit,
	kind.Unavailable: codeUnavailable, kind.Sealed: codeUnavailable, kind.Uninitialised: codeUnavailable, kind.Deadline: codeUnavailable,
}

// Server answers JSON-RPC calls.
type Server struct{ wallets vaultpb.WalletsClient }

// New makes a server whose calls go to conn, with each request's context.
func New(conn grpc.ClientConnInterface) *Server { return &Server{vaultpb.NewWalletsClient(conn)} }

type call struct {
	Version string          `json:"jsonrpc"`
	ID      json.RawMessage `json:"id"`
	Method  string          `json:"method"`
	Params  json.RawMessage `json:"params"`
}

type response struct {
	Version string          `json:"jsonrpc"`
	ID      json.RawMessage `json:"id"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   *failure        `json:"error,omitempty"`
}

type failure struct {
	Code    int               `json:"code"`
	Message string            `json:"message"`
	Data    map[string]string `json:"data,omitempty"` // the kind of the error, and its metadata
}

// failed answers a request that is no call of a known method, and so can never be signed.
func failed(id json.RawMessage, code int, message string) response {
	data := map[string]string{kind.MetaRefusal: kind.RefusalNever}
	return response{Version: "2.0", ID: id, Error: &failure{Code: code, Message: message, Data: data}}
}

// refusal renders an error of package kind.
func refusal(id json.RawMessage, err error) response {
	code, known := codes[kind.Of(err)]
	if !known {
		code = codeInternal
	}
	data := map[string]string{}
	maps.Copy(data, kind.Metadata(err))
	data["kind"] = string(kind.Of(err))
	return response{Version: "2.0", ID: id, Error: &failure{Code: code, Message: kind.Received(err).Error(), Data: data}}
}

// unsigned takes an error from before any request for a signature, and marks it as final if the request is at fault. Errors about the
// credential or the node stay unmarked: the caller may be repeating a call that was signed, and must not give up its nonce.
func unsigned(err error) error {
	if k := kind.Of(err); k != kind.InvalidArgument && k != kind.NotFound {
		return err
	}
	meta := map[string]string{kind.MetaRefusal: kind.RefusalNever}
	maps.Copy(meta, kind.Metadata(err))
	return kind.New(kind.Of(err), kind.Received(err).Error(), meta)
}

func tooLarge() response {
	return failed(nil, codeRequest, fmt.Sprintf("a request may have at most %d bytes", maxRequest))
}

// answers are those to one request. There are none if it had only notifications.
type answers struct {
	all   []response
	batch bool
}

func only(r response) answers { return answers{all: []response{r}} }

// MarshalJSON implements json.Marshaler.
func (a answers) MarshalJSON() ([]byte, error) {
	if a.batch {
		return json.Marshal(a.all)
	}
	return json.Marshal(a.all[0])
}

// answer handles a call or a batch.
func (s *Server) answer(ctx context.Context, request []byte, defaults options) (a answers) {
	if !json.Valid(request) || !utf8.Valid(request) {
		return only(failed(nil, codeParse, "the request is not valid JSON"))
	}
	calls := []json.RawMessage{request}
	if a.batch = bytes.TrimSpace(request)[0] == '['; a.batch {
		calls = nil
		if json.Unmarshal(request, &calls) != nil || len(calls) == 0 || len(calls) > maxBatch {
			return only(failed(nil, codeRequest, fmt.Sprintf("a batch must have 1 to %d calls", maxBatch)))
		}
	}
	for _, text := range calls {
		var c call
		switch err := json.Unmarshal(text, &c); {
		case err != nil || c.Version != "2.0" || c.Method == "":
			a.all = append(a.all, failed(c.ID, codeRequest, `a call must be an object with "jsonrpc": "2.0", a method and an id`))
		case c.ID != nil: // a notification is not run: its signature would count against the limits, and reach nobody
			a.all = append(a.all, s.run(ctx, c, defaults))
		}
	}
	return a
}

func (s *Server) run(ctx context.Context, c call, o options) response {
	m, known := methods[c.Method]
	if !known {
		return failed(c.ID, codeMethod, unknownMethod(c.Method))
	}
	var params []json.RawMessage
	if c.Params != nil && json.Unmarshal(c.Params, &params) != nil || len(params) < m.params || len(params) > m.params+1 {
		return refusal(c.ID, badParams("the params of %s are %s", c.Method, m.usage))
	}
	if len(params) > m.params {
		if err := o.read(params[m.params]); err != nil {
			return refusal(c.ID, err)
		}
	}
	result, err := m.run(s, ctx, params, o)
	if err != nil && m.params == 0 { // without params there is nothing to sign
		err = unsigned(err)
	}
	if err != nil {
		return refusal(c.ID, err)
	}
	return response{Version: "2.0", ID: c.ID, Result: result}
}

// badParams takes the arguments of fmt.Sprintf.
func badParams(format string, args ...any) error {
	return unsigned(kind.New(kind.InvalidArgument, fmt.Sprintf(format, args...), nil))
}
