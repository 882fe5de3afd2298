package rest

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// emptyAPI answers every call with one empty reply, and keeps the last unary request. Its methods take any, as gRPC declares them.
type emptyAPI struct{ asked proto.Message }

func (a *emptyAPI) Invoke(_ context.Context, _ string, args, _ any, _ ...grpc.CallOption) error {
	a.asked = args.(proto.Message)
	return encode(a.asked)
}

func (*emptyAPI) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return new(oneReply), nil
}

// encode fails as a connection to another process does, such as the agent's.
func encode(request proto.Message) error {
	if _, err := proto.Marshal(request); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return nil
}

type oneReply struct {
	grpc.ClientStream
	received bool
}

func (*oneReply) Header() (metadata.MD, error) { return nil, nil }
func (*oneReply) SendMsg(m any) error          { return encode(m.(proto.Message)) }
func (*oneReply) CloseSend() error             { return nil }

func (s *oneReply) RecvMsg(any) error {
	if s.received {
		return io.EOF
	}
	s.received = true
	return nil
}

func FuzzNoRequestCausesAnInternalError(f *testing.F) {
	api := new(emptyAPI)
	handler := New(api)
	serve := func(method, target, body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r, err := http.NewRequest(method, "/", strings.NewReader(body))
		if err == nil {
			r.URL, err = url.ParseRequestURI(target)
		}
		if err != nil { // net/http refuses such a request before any handler
			w.WriteHeader(http.StatusBadRequest)
			return w
		}
		handler.ServeHTTP(w, r)
		return w
	}
	for _, seed := range [][3]string{
		{"GET", "/api/v1/events:watch", ""},
		{"POST", "/api/v1/keys/pay/eu:encrypt", "\ufeff" + `{"plaintext": "aGk=", "context": {"a": "b"}}`},
		{"POST", "/api/v1/keys/k:encrypt", "\xff\xfe" + strings.Join(strings.Split(`{"plaintext": "aGk="}`, ""), "\x00") + "\x00"},
		{"POST", "/api/v1/keys/k:sign", `{"data": "aGk=", "version": 1}`},
		{"POST", "/api/v1/keys/k:rewrap", `{"ciphertext": "vault:v1:aGk="}`},
		{"POST", "/api/v1/batch", `{"items": [{"sign": {"name": "k", "data": ""}}, {"mac": {"name": "k", "data": "aGk="}}]}`},
	} {
		if w := serve(seed[0], seed[1], seed[2]); w.Code != http.StatusOK {
			f.Fatalf("%q: %d %s", seed, w.Code, w.Body)
		}
		f.Add(seed[0], seed[1], seed[2])
	}
	for _, notUTF8 := range []string{"/api/v1/keys/%ff", "/api/v1/keys/%ff:jwks", "/api/v1/keys?prefix=%ff", "/api/v1/keys?prefix=\xff"} {
		f.Add("GET", notUTF8, "")
	}
	// Mutations rarely guess a name, so each route has seeds with the names of its parameters and fields.
	var doc struct {
		Paths map[string]map[string]struct{ Parameters []struct{ Name, In string } }
	}
	if err := json.Unmarshal(description, &doc); err != nil {
		f.Fatal(err)
	}
	placeholder := regexp.MustCompile(`\{[^}]*\}`)
	for _, path := range slices.Sorted(maps.Keys(doc.Paths)) {
		for _, verb := range slices.Sorted(maps.Keys(doc.Paths[path])) {
			method, target, body := strings.ToUpper(verb), placeholder.ReplaceAllString(path, "1"), ""
			if serve(method, target, "").Code == http.StatusOK && method != http.MethodGet {
				body = protojson.MarshalOptions{EmitUnpopulated: true}.Format(api.asked)
			}
			f.Add(method, target, body)
			for _, p := range doc.Paths[path][verb].Parameters {
				if p.In == "query" {
					f.Add(method, target+"?"+p.Name+"=1", body)
				}
			}
		}
	}
	f.Fuzz(func(t *testing.T, method, target, body string) {
		w := serve(method, target, body)
		saysJSON := w.Header().Get("Content-Type") == "application/json"
		if w.Code >= http.StatusInternalServerError || saysJSON && !json.Valid(w.Body.Bytes()) {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}
