// Package tang serves the Tang protocol, by which Clevis unlocks a machine's disks while the machine is on its network.
//
//	GET  /tang/MACHINE/adv              the machine's public keys, signed
//	GET  /tang/MACHINE/adv/THUMBPRINT   the same, also signed by an earlier signing key
//	POST /tang/MACHINE/rec/THUMBPRINT   a blinded point times the exchange key
//
// The protocol has no login and needs no TLS. This package knows nothing of keys or networks: it calls GetTangAdvertisement and
// RecoverTang. DESIGN.md has the decisions.
package tang

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Prefix is that of all its paths. A machine's URL is the prefix and its name.
const Prefix = "/" + fsm.TangKeys

// maxBody bounds a point. Clevis sends some 150 bytes.
const maxBody = 4096

// path allows more than one slash before the operation, because Clevis appends to a URL as it was written.
var path = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^` + Prefix + `([A-Za-z0-9][\w.-]{0,255})/+(adv|rec)(?:/([\w-]{0,128}))?$`)
})

type server struct {
	pipeline *pipeline.Pipeline
	crypto   vaultpb.CryptoClient
}

// New returns the handler, for pipeline.NewDirectRoute or Pipeline.PlainHTTP.
func New(p *pipeline.Pipeline) http.Handler { return server{p, vaultpb.NewCryptoClient(p.Client())} }

// Route returns the route at the API's port.
func Route(p *pipeline.Pipeline) pipeline.Route {
	return pipeline.NewDirectRoute(func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, Prefix) }, New(p))
}

// request is what a path asks for.
type request struct {
	key, thumbprint string
	recovers        bool
}

func parsePath(text string) (q request, ok bool) {
	parts := path().FindStringSubmatch(text)
	if parts == nil {
		return request{}, false
	}
	q = request{key: fsm.TangKeys + parts[1], thumbprint: parts[3], recovers: parts[2] == "rec"}
	return q, !q.recovers || q.thumbprint != ""
}

// ServeHTTP implements http.Handler. Clevis reads only the status of an error, and the text is for people with curl.
func (s server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, ok := parsePath(r.URL.Path)
	if !ok {
		http.Error(w, "Tang is at /tang/MACHINE/adv and /tang/MACHINE/rec/THUMBPRINT", http.StatusNotFound)
		return
	}
	method, contentType := http.MethodGet, "application/jose+json"
	if q.recovers {
		method, contentType = http.MethodPost, "application/jwk+json"
	}
	if r.Method != method {
		w.Header().Set("Allow", method)
		http.Error(w, "the method must be "+method, http.StatusMethodNotAllowed)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		http.Error(w, fmt.Sprintf("the request is incomplete, or has more than %d bytes", maxBody), http.StatusBadRequest)
		return
	}
	err = s.pipeline.RunAs(r.Context(), &pipeline.Origin{Protocol: "tang"}, func(ctx context.Context) error {
		reply, err := s.call(ctx, q, body)
		if err != nil {
			return err
		}
		w.Header().Set("Content-Type", contentType)
		w.Header().Set("Cache-Control", "no-store")      // a proxy must not hide a suspension
		_, _ = pipeline.Release(ctx, w, reply.GetJson()) // a client that went away reads nothing
		return nil
	})
	if err != nil {
		kind.SetRetryAfter(w.Header(), err)
		http.Error(w, kind.Received(err).Error(), statusOf(kind.Of(err)))
	}
}

func (s server) call(ctx context.Context, q request, body []byte) (*vaultpb.TangReply, error) {
	if q.recovers {
		return s.crypto.RecoverTang(ctx, &vaultpb.RecoverTangRequest{Name: q.key, Thumbprint: q.thumbprint, Jwk: body})
	}
	return s.crypto.GetTangAdvertisement(ctx, &vaultpb.GetTangAdvertisementRequest{Name: q.key, Thumbprint: q.thumbprint})
}

// statusOf gives a key that may not be used Tang's own status for that.
func statusOf(k kind.Kind) int {
	if k == kind.KeyState || k == kind.Budget {
		return http.StatusForbidden
	}
	return k.HTTP()
}
