// Package transport composes the server for clients. It decides nothing about keys.
//
//	pipeline                        what every request passes: listener, TLS, identity, limits, rates, errors, the check before a release
//	api                             the handlers of the RPCs, their table, and the conversion between protobuf and domain types
//	rest, transit, publish, console one folder for each protocol; each turns its requests into calls of the API
//	ethereum                        the same for the JSON-RPC methods of an Ethereum signer
//	kmip                            likewise, at a port of its own
//	aws, tang                       likewise: the AWS KMS API and the external key store proxy API; Tang, for Clevis
//	agent, kms, p11                 protocols that run on the client's machine
//	incident                        the analysis of a compromised key or a dismissal, for the API and the command line
//	client, vaultpb, kind           the public Go API
//
// This package itself has the wiring (server.go), and the pages that belong to no protocol: health and metrics.
//
// Where a change goes
//
//	a protocol        a new folder, and one line in server.go: a pipeline.Route over HTTP, otherwise a pipeline.Protocol
//	an RPC            vault.proto and scripts/generate.sh; its handler in api, and its row in api/methods.go
//	a request field   vault.proto and its handler
//	a field of a key  vault.proto and api/convert_key.go; a test names every field that was forgotten
//	a kind of error   the table of kind; pipeline/errors.go, if a layer below has a sentinel for it; guard.Forbids, if it stops a key;
//	                  control.Retry, if another node may succeed
//
// Programs rely on the numbers and names in vault.proto, and on the kinds of error and their codes.
package transport
