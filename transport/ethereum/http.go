package ethereum

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rest"
)

// Prefix of all paths that this protocol answers.
const Prefix = "/rpc/"

// endpoint may be followed by a slash and the name of a wallet.
const endpoint = Prefix + "ethereum"

// Refuse writes an error of package kind that stopped a request before its calls were read.
func Refuse(w http.ResponseWriter, err error) {
	reply(w, kind.Of(err).HTTP(), only(refusal(nil, unsigned(err))))
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	wallet, here := strings.CutPrefix(r.URL.Path+"/", endpoint+"/")
	wallet = strings.TrimRight(wallet, "/")
	switch {
	case !here:
		Refuse(w, kind.New(kind.NotFound, "JSON-RPC is served at "+endpoint, nil))
		return
	case r.Method == http.MethodGet && wallet == "upcheck": // as with Web3Signer, it says only that the process runs
		w.Header().Set("Content-Type", "text/plain")
		_, _ = io.WriteString(w, "OK")
		return
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		reply(w, http.StatusMethodNotAllowed, only(failed(nil, codeRequest, "JSON-RPC calls are sent with POST")))
		return
	}
	defaults, err := optionsOf(wallet, r.URL.RawQuery)
	if err != nil {
		Refuse(w, err)
		return
	}
	switch request, err := io.ReadAll(io.LimitReader(r.Body, maxRequest+1)); {
	case len(request) > maxRequest:
		reply(w, http.StatusRequestEntityTooLarge, only(tooLarge()))
	case err != nil:
		Refuse(w, badParams("the request cannot be read: %v", err))
	default:
		a := s.answer(r.Context(), request, defaults)
		reply(w, a.status(), a)
	}
}

func optionsOf(wallet, rawQuery string) (options, error) {
	query, err := url.ParseQuery(rawQuery)
	valid := err == nil
	for name, values := range query {
		valid = valid && (name == "path" || name == "to_path" || name == "chain_id") && len(values) == 1
	}
	if !valid {
		return options{}, badParams("the query may have path, to_path and chain_id, each once")
	}
	o := options{Wallet: wallet, Path: query.Get("path"), ToPath: query.Get("to_path"), chain: parseChainID(query.Get("chain_id"))}
	switch {
	case o.chain == 0 && query.Has("chain_id"):
		return options{}, badParams("chain_id must be a number from 1 on, in decimal or in hex after 0x")
	case !utf8.ValidString(o.Wallet) || !utf8.ValidString(o.Path) || !utf8.ValidString(o.ToPath):
		return options{}, badParams("the URL is not UTF-8")
	}
	return o, nil
}

// status is 200 for a refused call too, since libraries read the error only then. The exceptions are what a proxy or a library acts
// on: a missing credential, a node that cannot serve, and a limit that passes by itself.
func (a answers) status() int {
	if len(a.all) == 0 {
		return http.StatusNoContent
	}
	if failure := a.all[0].Error; !a.batch && failure != nil {
		if failure.Data[kind.MetaRetryAfter] != "" {
			return http.StatusTooManyRequests
		}
		if status := kind.Kind(failure.Data["kind"]).HTTP(); status == http.StatusUnauthorized || status == http.StatusServiceUnavailable {
			return status
		}
	}
	return http.StatusOK
}

func reply(w http.ResponseWriter, status int, a answers) {
	switch status {
	case http.StatusNoContent:
		w.WriteHeader(status)
		return
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case http.StatusTooManyRequests:
		if seconds := a.all[0].Error.Data[kind.MetaRetryAfter]; seconds != "" {
			w.Header().Set("Retry-After", seconds)
		}
	}
	rest.Reply(w, status, a)
}
