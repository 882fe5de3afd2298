// Package rest is the door for whoever speaks HTTP and JSON: every method that has a path in vault.proto, by grpc-gateway.
//
//	POST /api/v1/keys/payments/eu:sign   {"data": "aGVsbG8="}
//	GET  /api/v1/keys?prefix=payments/
//	GET  /api/v1/keys/web/jwt:jwks       a signing key's JWKS, the only route below /api/v1 without an RPC
//	GET  /api/openapi.json               all of them, as OpenAPI 3.1
//
// Fields are called as in vault.proto; bytes are base64, numbers of 64 bits are strings. Paths under /v1/ are kept for other programs' APIs.
//
// It turns requests into calls of the API and knows nothing of keys: rights, limits, consistency and errors are those of package transport.
//
// Where a change goes: a path into vault.proto; then scripts/generate.sh, which also makes the description.
package rest
