package publish

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestPaths(t *testing.T) {
	for request, want := range map[string]string{
		"GET /ca/pki/servers/-/1.crl":      `pki/servers -/1.crl ""`,
		"GET /ca/a/ocsp/.well-known/x":     `a/ocsp .well-known/x ""`,
		"POST /ca/a/-/ocsp":                `a -/ocsp "body"`,
		"GET /ca/a/-/ocsp/YT//Pz8+":        `a -/ocsp "a?\xff??>"`,
		"GET /ca/a/-/ocsp/YT%2F%2FPz8%2B":  `a -/ocsp "a?\xff??>"`,
		"GET /ca/a":                        "",
		"GET /ca/%ff/-/1.crl":              "",
		"GET /ca/../api/v1/keys/-/1.crl":   "",
		"DELETE /ca/pki/servers/-/1.crl":   "",
		"POST /ca/pki/servers/-/chain.pem": "",
	} {
		method, path, _ := strings.Cut(request, " ")
		got := ""
		if r, err := read(httptest.NewRequest(method, path, strings.NewReader("body"))); err == nil {
			got = fmt.Sprintf("%s %s %q", r.GetName(), r.GetFile(), r.GetQuery())
		}
		if got != want {
			t.Errorf("%s: %s, want %s", request, got, want)
		}
	}
}

// FuzzEveryPathCanBeSent to a node, or is refused here.
func FuzzEveryPathCanBeSent(f *testing.F) {
	f.Add("/ca/a/-/ocsp/\xff")
	f.Fuzz(func(t *testing.T, path string) {
		if r, err := read(&http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}}); err == nil {
			if _, err := proto.Marshal(r); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestNoProxyMayKeepAnAnswer(t *testing.T) {
	if got := cacheControl("-/ocsp"); !strings.HasPrefix(got, "max-age=0,") || strings.Contains(got, "no-cache") {
		t.Errorf("RFC 5019 forbids %q", got)
	}
	if got := cacheControl("-/1.crl"); got != "no-cache" {
		t.Errorf("a CRL has %q", got)
	}
}

// warningNode answers every request with a bundle that has warnings. It uses any because gRPC's signature does.
type warningNode struct {
	grpc.ClientConnInterface
	warnings []string
}

func (n warningNode) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	proto.Merge(reply.(proto.Message), &vaultpb.GetPublishedReply{Body: []byte("PEM"), Warnings: n.warnings})
	return nil
}

func TestWarningsAreSentInHeaders(t *testing.T) {
	answer := httptest.NewRecorder()
	node := warningNode{warnings: []string{"CN=Zürich 1%\r\nX: y", strings.Repeat("a", 2*maxWarning)}}
	New(node).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/ca/a/-/crls.pem", nil))
	want := []string{"CN=Z%C3%BCrich 1%25%0D%0AX: y", strings.Repeat("a", maxWarning) + "..."}
	if got := answer.Header().Values("Conclave-Warning"); !slices.Equal(got, want) || answer.Body.String() != "PEM" {
		t.Errorf("the headers are %q, and the body is %q", got, answer.Body)
	}
}
