package ethereum

import (
	"context"
	"encoding/json"
	"errors"
	"io"
)

// BeginsStream reports whether a connection's first byte is that of JSON-RPC without HTTP.
func BeginsStream(first byte) bool { return first == '{' || first == '[' }

// ServeStream answers the requests that follow each other on a connection, in order and one to a line. It returns when the connection
// ends, or after text that is not JSON, because the start of the next request is then unknown.
func (s *Server) ServeStream(ctx context.Context, in io.Reader, out io.Writer) {
	limited := &io.LimitedReader{R: in}
	requests, replies := json.NewDecoder(limited), json.NewEncoder(out)
	for {
		limited.N = maxRequest
		var request json.RawMessage
		err := requests.Decode(&request)
		if _, malformed := errors.AsType[*json.SyntaxError](err); malformed {
			_ = replies.Encode(failed(nil, codeParse, "the request is not valid JSON")) // the connection ends either way
		} else if err != nil && limited.N == 0 {
			_ = replies.Encode(tooLarge())
		}
		if err != nil {
			return
		}
		if a := s.answer(ctx, request, options{}); len(a.all) > 0 && replies.Encode(a) != nil {
			return
		}
	}
}
