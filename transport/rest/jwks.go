package rest

import (
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// jwksRoute is one string, because the record of released interfaces finds routes in the source by that form.
const jwksRoute = "GET /api/v1/keys/{name=**}:jwks"

// addJWKS serves the key set of a signing key. The route has no RPC of its own: the set is assembled from the calls that read the
// key and its public keys. It therefore has their rights, limits and consistency.
// scripts/openapi describes the route.
func addJWKS(gateway *runtime.ServeMux, conn grpc.ClientConnInterface) {
	serve := func(w http.ResponseWriter, r *http.Request, inPath map[string]string) {
		ctx, err := runtime.AnnotateContext(r.Context(), gateway, r, vaultpb.Keys_GetKey_FullMethodName)
		if err != nil {
			Refuse(w, err)
			return
		}
		set, err := client.JWKS(ctx, conn, inPath["name"])
		if err != nil {
			Refuse(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json") // every verifier accepts it, unlike application/jwk-set+json
		_, _ = w.Write(set)                                // a client that went away reads nothing
	}
	verb, path, _ := strings.Cut(jwksRoute, " ")
	if err := gateway.HandlePath(verb, path, serve); err != nil {
		panic(err)
	}
}
