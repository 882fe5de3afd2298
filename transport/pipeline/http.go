package pipeline

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"

	"github.com/conclave-vault/conclave/transport/kind"
)

// Route is a protocol that runs over HTTP/1.1, under a path of its own.
type Route struct {
	// Prefix begins and ends with a slash.
	Prefix  string
	Handler http.Handler
	// Refuse renders an error of package kind.
	Refuse func(http.ResponseWriter, error)
	// Authorization returns a request's token as values of the Authorization header. If it is nil, that header is used.
	Authorization func(*http.Request) []string
	// Probe recognises health checks. They take no slot, so that no flood makes a load balancer give the node up. It may be nil.
	Probe func(*http.Request) bool
	// Fragile recognises requests whose client survives a lost connection, but not a status that asks it to try again. They get no
	// answer instead of 429 or 5xx. It may be nil.
	Fragile func(*http.Request) bool
	// LargerBody returns the most bytes of a request's body if that is more than usual, and otherwise 0. It may be nil.
	LargerBody func(*http.Request) int
	// Linkable lets pages of other origins link here.
	Linkable bool
	// Public lets pages of other origins fetch from here. Paths reach the handler as they were sent, since OCSP puts base64 in them.
	Public bool

	match func(*http.Request) bool // replaces Prefix: see Direct
}

// HTTP returns the protocol HTTP/1.1 with these routes. The first that matches gets a request, and the last must have the prefix "/".
// Every request passes Run, and every write to its response passes Release.
func (s *Pipeline) HTTP(routes ...Route) Protocol {
	mux := http.NewServeMux() // redirects unclean paths
	for _, route := range routes {
		if !route.Public {
			mux.Handle(route.Prefix, route.Handler)
		}
	}
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			at := slices.IndexFunc(routes, func(route Route) bool { return route.matches(r) })
			if at < 0 { // as for CONNECT, which has no path
				at = len(routes) - 1
			}
			route := routes[at]
			if !route.Public {
				route.Handler = mux
			}
			s.serveHTTP(route, w, r)
		}),
		ReadHeaderTimeout: handshakeTimeout, ReadTimeout: maxCall, WriteTimeout: maxCall, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeaderBytes, ErrorLog: slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug), ConnContext: ConnContext,
	}
	serve := func(ctx context.Context, l net.Listener) error { return serveUntil(ctx, server, l) }
	return Protocol{Name: doorHTTP, ALPN: []string{protocolHTTP, ""}, Serve: serve}
}

// serveUntil serves until ctx ends, then lets requests under way finish for a moment.
func serveUntil(ctx context.Context, server *http.Server, l net.Listener) error {
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return errors.Join(err, server.Close())
	case <-ctx.Done():
	}
	patience, cancel := context.WithTimeout(context.WithoutCancel(ctx), StopTimeout)
	defer cancel()
	if server.Shutdown(patience) != nil {
		_ = server.Close() // the node is stopping either way
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func (s *Pipeline) serveHTTP(route Route, w http.ResponseWriter, r *http.Request) {
	if route.Probe != nil && route.Probe(r) {
		route.Handler.ServeHTTP(w, r)
		return
	}
	if forged(route, r) {
		const why = "the request came from a page of another origin, and cross-origin calls to the API are not allowed"
		route.Refuse(w, kind.New(kind.Denied, why, nil))
		return
	}
	request := Request{Name: r.URL.Path, Authorization: r.Header.Values(authorizationKey)}
	if route.Authorization != nil {
		request.Authorization = route.Authorization(r)
	}
	err := s.Run(r.Context(), request, func(ctx context.Context) error {
		limit := route.bodyLimit(r)
		if size := bodyMemory(r, limit); size > 4*smallReply {
			free, err := s.memory.hold(visitorOf(ctx), size)
			if err != nil {
				return err
			}
			defer free()
		}
		if err := readBody(r, limit); err != nil {
			return err
		}
		r := r.WithContext(ctx)
		route.Handler.ServeHTTP(releasing{w, r, s.memory, route.Fragile}, r)
		return nil
	})
	if err != nil {
		route.Refuse(releasing{w, r, s.memory, route.Fragile}, err)
	}
}

// releasing writes a response through Release.
type releasing struct {
	http.ResponseWriter
	request *http.Request
	memory  *memory
	fragile func(*http.Request) bool // see Route
}

// WriteHeader implements http.ResponseWriter. A node that cannot serve ends the connection with its answer. Behind a load balancer, the
// client's retry would otherwise reuse the connection and reach the same node. Amazon's protocols report an outage as 500.
func (w releasing) WriteHeader(status int) {
	if (status == http.StatusTooManyRequests || status >= http.StatusInternalServerError) && w.fragile != nil && w.fragile(w.request) {
		panic(http.ErrAbortHandler) // net/http closes the connection
	}
	if status == http.StatusServiceUnavailable || status == http.StatusInternalServerError {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w releasing) Write(p []byte) (n int, err error) {
	ctx := w.request.Context()
	if len(p) <= tlsRecord/4 {
		return Release(ctx, w.ResponseWriter, p)
	}
	v := visitorOf(ctx)
	if len(p) > largestPooled { // a smaller one fits into the socket's buffer
		defer w.memory.add(v, len(p))()
	}
	if v.conn == nil {
		return Release(ctx, w.ResponseWriter, p)
	}
	err = v.conn.bufferWrites(func() error {
		n, err = Release(ctx, w.ResponseWriter, p)
		if err == nil && w.Header().Get("Content-Length") != "" { // else a flush would make the answer chunked
			err = http.NewResponseController(w.ResponseWriter).Flush()
		}
		return err
	})
	return n, err
}

// Unwrap is for http.ResponseController.
func (w releasing) Unwrap() http.ResponseWriter { return w.ResponseWriter }

var origins = http.NewCrossOriginProtection()

// forged reports whether a page of another origin has a browser call here: that shows its certificate whoever asks. Such a page may link
// to the console, and fetch what is published. It may not even read by the API, whose status codes would tell which keys exist. Programs
// send none of the headers by which this is known.
func forged(route Route, r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.Header.Get("Sec-Fetch-Dest") == "document" && (r.URL.Path == "/" || route.Linkable)
	return !route.Public && (origins.Check(r) != nil || (site == "cross-site" || site == "same-site") && !link)
}

// Page runs do like the handler of an RPC, for an HTTP request that is none, such as /metrics. The error is one of package kind.
func (s *Pipeline) Page(r *http.Request, do func(context.Context) error) error {
	came := request{
		method: r.URL.Path, visitor: visitorOf(r.Context()), requestID: r.Header.Values(requestIDKey), minIndex: r.Header.Values(minIndexKey),
	}
	return s.door.answer(r.Context(), came, func(ctx context.Context) error {
		err := do(ctx)
		if c, ok := ctx.Value(callKey{}).(*call); ok && len(c.released) > 0 && err == nil { // it used a key
			err = departs(r.Context(), c)
		}
		return err
	})
}
