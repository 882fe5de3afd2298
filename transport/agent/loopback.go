package agent

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rest"
	"github.com/conclave-vault/conclave/transport/transit"
)

// MinToken is the least length of a port's token. Other users of the machine can guess as fast as they can connect.
const MinToken = 22

var (
	errNoToken = kind.New(kind.Unauthenticated, "the request lacks the agent's token",
		map[string]string{kind.MetaTry: "send the content of the agent's --listen-token-file as Authorization: Bearer, or as X-Vault-Token"})
	errBrowser = kind.New(kind.Denied, "the agent does not serve browsers", nil)
	errHost    = kind.New(kind.Denied, "the agent answers only to localhost and to loopback addresses in the Host header", nil)
)

// ListenLoopback listens at HOST:PORT, and refuses a host that other machines could reach: the agent speaks no TLS.
func ListenLoopback(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isLoopback(host) {
		return nil, fmt.Errorf("%.80q is not a loopback address with a port, such as 127.0.0.1:8100", address)
	}
	if strings.EqualFold(host, "localhost") { // whatever the resolver would say
		host = "127.0.0.1"
	}
	return net.Listen("tcp", net.JoinHostPort(host, port))
}

func isLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host) // the zero address is not loopback
	return ip.IsLoopback() || strings.EqualFold(host, "localhost")
}

// ServeLoopback is Serve for a port, which every user of the machine and every page in a browser can reach. Each request must have
// the token. JSON-RPC without HTTP cannot carry one, and is not served.
func ServeLoopback(
	ctx context.Context, l net.Listener, token string, c *client.Client, offered func(method string) bool, log *slog.Logger,
) error {
	if len(token) < MinToken {
		return errors.Join(fmt.Errorf("the token of the agent's port must have at least %d characters", MinToken), l.Close())
	}
	next := handler(relay{c, offered}, log)
	want := sha256.Sum256([]byte("Bearer " + token))
	return serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch err := admit(r, want); {
		case err == nil:
			next.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, transit.Prefix):
			transit.Refuse(w, err)
		default:
			rest.Refuse(w, err) // gRPC clients read its status code
		}
	}))
}

// admit compares hashes, so that the time does not even reveal the token's length.
func admit(r *http.Request, want [sha256.Size]byte) error {
	shown := r.Header.Get("Authorization")
	if token := r.Header.Get("X-Vault-Token"); token != "" {
		shown = "Bearer " + token
	}
	switch got := sha256.Sum256([]byte(shown)); {
	case !isLoopback((&url.URL{Host: r.Host}).Hostname()): // a page whose own name was rebound to this address
		return errHost
	case r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "":
		return errBrowser
	case subtle.ConstantTimeCompare(got[:], want[:]) != 1:
		return errNoToken
	}
	return nil
}
