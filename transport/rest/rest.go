package rest

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Prefix of all paths that this door answers.
const Prefix = "/api/"

// RequestID is the header that names a request, in both directions. A write that is repeated with the same one is done once.
const RequestID = "Conclave-Request-Id"

// MinIndex is the header that demands an index.
const MinIndex = "Conclave-Min-Index"

//go:embed openapi.json
var description []byte

// Refuse writes an error of package kind: its message, its kind and its metadata.
func Refuse(w http.ResponseWriter, err error) {
	body := map[string]string{}
	maps.Copy(body, kind.Metadata(err))
	body["error"], body["kind"] = kind.Received(err).Error(), string(kind.Of(err))
	kind.SetRetryAfter(w.Header(), err)
	if kind.Of(err) == kind.Unauthenticated {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	Reply(w, kind.Of(err).HTTP(), body)
}

// Reply writes a value as JSON.
func Reply(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // a client that went away reads nothing
}

// New makes the handler. Calls go to conn, with the request's context.
func New(conn grpc.ClientConnInterface) http.Handler {
	gateway := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, &compact{runtime.JSONPb{MarshalOptions: protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}}}),
		runtime.WithIncomingHeaderMatcher(func(name string) (string, bool) {
			return strings.ToLower(name), name == RequestID || name == MinIndex || name == "Traceparent"
		}),
		runtime.WithErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
			Refuse(w, plain(err))
		}),
		runtime.WithRoutingErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, _ int) {
			Refuse(w, status.Errorf(codes.NotFound, "there is no %s %s; GET /api/openapi.json lists all routes", r.Method, r.URL.EscapedPath()))
		}),
		runtime.WithMiddlewares(described()), runtime.WithForwardResponseRewriter(markReply),
		runtime.WithDisablePathLengthFallback(), runtime.WithDisableHTTPMethodOverride(), runtime.WithStrictDeepWildcardMatching(),
	)
	addRoutes(gateway, filling{conn})
	addJWKS(gateway, conn)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(description)
	})
	mux.Handle(Prefix, named(onlyUTF8(gateway)))
	return mux
}

// compact leaves out the spaces that protojson puts where it likes, so that nobody relies on them.
type compact struct{ runtime.JSONPb }

// Marshal implements runtime.Marshaler.
func (m *compact) Marshal(v any) ([]byte, error) {
	if reply, ok := v.(vaultTextReply); ok {
		text, err := m.Marshal(reply.message)
		return reply.restore(text), err
	}
	text, err := m.JSONPb.Marshal(v)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = json.Compact(&out, text)
	return out.Bytes(), err
}

// NewDecoder implements runtime.Marshaler. It follows the byte order mark that Windows editors write.
func (m *compact) NewDecoder(body io.Reader) runtime.Decoder {
	values := json.NewDecoder(transform.NewReader(body, unicode.BOMOverride(transform.Nop)))
	return decoder{values, body}
}

// decoder reads the messages of a request's body.
type decoder struct {
	*json.Decoder
	body io.Reader
}

// Decode implements runtime.Decoder.
func (d decoder) Decode(into any) error {
	var text json.RawMessage
	if err := d.Decoder.Decode(&text); err != nil {
		return syntaxError(err)
	}
	message := into.(proto.Message) // route.read passes nothing else
	text, vaultText, err := checkBytes(text, message.ProtoReflect().Descriptor())
	if err != nil {
		return err
	}
	if body, ok := d.body.(*requestBody); ok {
		body.vaultText = vaultText
	}
	if err := protojson.Unmarshal(text, message); err != nil {
		return fieldError(err)
	}
	return nil
}

// named gives each request that may change or use something an id, unless it has one, and tells the client.
func named(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if r.Method != http.MethodGet {
			if r.Header.Get(RequestID) == "" {
				r.Header.Set(RequestID, warrant.NewRequestID(time.Now()))
			}
			w.Header().Set(RequestID, r.Header.Get(RequestID))
			r = withRequestBody(r)
		}
		next.ServeHTTP(w, r)
	})
}

// onlyUTF8 refuses a path or a query that is not UTF-8. Protobuf cannot encode such text, so the agent could not forward the request.
func onlyUTF8(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query, _ := url.QueryUnescape(r.URL.RawQuery) // described refuses a malformed escape
		if !utf8.ValidString(r.URL.Path) || !utf8.ValidString(query) {
			Refuse(w, status.Error(codes.InvalidArgument, "the path and the query must be UTF-8"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// described refuses a query parameter that the description does not list. A parameter that is ignored does harm: revoke?version=1 would revoke all versions.
func described() runtime.Middleware {
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters []struct{ Name, In string }
		}
	}
	if err := json.Unmarshal(description, &doc); err != nil {
		panic(err)
	}
	return func(next runtime.HandlerFunc) runtime.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request, path map[string]string) {
			if r.URL.RawQuery == "" {
				next(w, r, path)
				return
			}
			pattern, _ := runtime.HTTPPattern(r.Context())
			var taken []string
			for _, p := range doc.Paths[placeholders.Replace(pattern.String())][strings.ToLower(r.Method)].Parameters {
				if p.In == "query" {
					taken = append(taken, p.Name)
				}
			}
			given, err := url.ParseQuery(r.URL.RawQuery)
			if err != nil {
				Refuse(w, status.Errorf(codes.InvalidArgument, "the query cannot be read: %v", err))
				return
			}
			for _, name := range slices.Sorted(maps.Keys(given)) {
				if !slices.Contains(taken, name) {
					Refuse(w, status.Errorf(codes.InvalidArgument, "there is no query parameter %q here: %s", name, helps(r.Method, taken)))
					return
				}
			}
			next(w, r, path)
		}
	}
}

// placeholders have no form in the description: {name=**} may have slashes, {name=*} none.
var placeholders = strings.NewReplacer("=**}", "}", "=*}", "}")

func helps(method string, taken []string) string {
	switch {
	case len(taken) > 0:
		return "the parameters are " + strings.Join(taken, ", ")
	case method == http.MethodGet:
		return "this request takes none"
	}
	return "this request takes its fields in the body, as JSON"
}

// plain says of a request that grpc-gateway could not read what is wrong with it.
func plain(err error) error {
	var refused *runtime.HTTPStatusError
	if errors.As(err, &refused) {
		return status.Error(codes.InvalidArgument, refused.Error())
	}
	return err
}

// filling puts into a message what the request says elsewhere: its id is in a header, and the action at the end of its path.
type filling struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (f filling) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	m := args.(proto.Message).ProtoReflect()
	if field := m.Descriptor().Fields().ByName("request_id"); field != nil && m.Get(field).String() == "" {
		sent, _ := metadata.FromOutgoingContext(ctx)
		if ids := sent.Get(RequestID); len(ids) == 1 {
			m.Set(field, protoreflect.ValueOfString(ids[0]))
		}
	}
	if field := m.Descriptor().Fields().ByName("action"); field != nil && field.Enum() != nil {
		pattern, _ := runtime.HTTPPathPattern(ctx)
		_, verb, _ := strings.Cut(pattern, "}:")
		m.Set(field, protoreflect.ValueOfEnum(action(field.Enum(), verb)))
	}
	return f.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// action is the value that a path calls cancel-destroy and the enum KEY_ACTION_CANCEL_DESTROY.
func action(enum protoreflect.EnumDescriptor, verb string) protoreflect.EnumNumber {
	values := enum.Values()
	prefix := strings.TrimSuffix(string(values.Get(0).Name()), "UNSPECIFIED")
	if v := values.ByName(protoreflect.Name(prefix + strings.ToUpper(strings.ReplaceAll(verb, "-", "_")))); v != nil {
		return v.Number()
	}
	return 0
}
