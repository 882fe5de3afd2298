// Package publish is the door for verifiers: it serves the documents of issuers by plain GET, at the addresses that stand in certificates.
//
//	GET  /ca/NAME/-/1.crl
//	POST /ca/NAME/-/ocsp           RFC 6960 appendix A
//	GET  /ca/NAME/-/ocsp/REQUEST
//
// A key's name ends before the first part that begins with neither a letter nor a digit. The door needs no credential, and knows nothing of keys: it calls GetPublished.
// Nodes have it on their port, and conclave ca serve has it without TLS, which is how verifiers fetch revocations.
package publish

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Prefix is that of all its paths. Route it by hand: http.ServeMux would take the slashes of a request in base64 for a path to be cleaned.
const Prefix = "/ca/"

const maxQuery = 32 << 10 // more than the responder takes

const (
	// warningHeader says what a bundle lacks. The body cannot, because some verifiers refuse text between PEM blocks.
	warningHeader = "Conclave-Warning"
	// maxWarning bytes keep the few warnings of a bundle within the 4 KiB that proxies commonly allow for all headers.
	maxWarning = 500
)

var path = lazyregexp.New(`^` + Prefix + `([A-Za-z0-9][^/]*(?:/[A-Za-z0-9][^/]*)*)/([-.].*)$`)

// New makes the door to a node, or to a cluster.
func New(conn grpc.ClientConnInterface) http.Handler {
	issuers := vaultpb.NewIssuersClient(conn)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked, err := read(r)
		if err != nil {
			rest.Refuse(w, err)
			return
		}
		reply, err := issuers.GetPublished(r.Context(), asked)
		if err != nil {
			rest.Refuse(w, err)
			return
		}
		w.Header().Set("Content-Type", reply.GetContentType())
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", cacheControl(asked.GetFile()))
		for _, warning := range reply.GetWarnings() {
			w.Header().Add(warningHeader, headerValue(warning))
		}
		_, _ = w.Write(reply.GetBody()) // who has hung up hears nothing
	})
}

// headerValue percent-encodes all but printable ASCII, because a warning quotes the subject of an external certificate.
func headerValue(text string) string {
	var value strings.Builder
	for _, b := range []byte(text) {
		if value.Len() >= maxWarning {
			return value.String() + "..."
		}
		if b < ' ' || b > '~' || b == '%' {
			fmt.Fprintf(&value, "%%%02X", b)
		} else {
			value.WriteByte(b)
		}
	}
	return value.String()
}

// cacheControl makes a proxy ask again each time, so that it cannot hide a revocation. For OCSP, RFC 5019 §6.2 forbids no-cache and lists
// these directives, which have the same effect with an age of zero.
func cacheControl(file string) string {
	if file == "-/ocsp" {
		return "max-age=0, public, no-transform, must-revalidate"
	}
	return "no-cache"
}

func read(r *http.Request) (*vaultpb.GetPublishedRequest, error) {
	parts := path.FindStringSubmatch(r.URL.Path)
	if parts == nil || !utf8.ValidString(r.URL.Path) {
		return nil, kind.New(kind.NotFound, "the documents of an issuer are at /ca/NAME/-/FILE, such as /ca/NAME/-/chain.pem", nil)
	}
	asked := &vaultpb.GetPublishedRequest{Name: parts[1], File: parts[2]}
	encoded, inPath := strings.CutPrefix(asked.GetFile(), "-/ocsp/")
	switch {
	case r.Method == http.MethodPost && (asked.GetFile() == "-/ocsp" || inPath):
		asked.File = "-/ocsp"
		asked.Query, _ = io.ReadAll(io.LimitReader(r.Body, maxQuery)) // what is cut off is malformed, and OCSP has an answer for that
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		return nil, kind.New(kind.InvalidArgument, "use GET to fetch documents; OCSP also accepts POST", nil)
	case inPath:
		asked.File = "-/ocsp"
		asked.Query, _ = base64.StdEncoding.DecodeString(encoded)
	}
	return asked, nil
}
