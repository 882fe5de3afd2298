// Package client is the Go SDK of Conclave: every method of the API as a method of Client, over gRPC with mutual TLS 1.3, with
// failover between the nodes it was given.
//
// It speaks only to the addresses in Config, until Config.Discover says otherwise: in that order at first, then the near ones first. A call goes to the node
// that answered last; when that node cannot answer (down, no quorum, no lease, sealed) the call goes to the others in
// order, round after round with growing pauses, until the context ends. A refusal that another node would repeat (not found,
// denied, wrong state …) is returned at once and never retried.
//
// Every write carries a request id, a UUIDv7 made once for each call and kept over retries and failover, so that a write is
// done once however often it was sent. A caller who sets RequestId keeps control of it, and may repeat a call whose
// outcome is unknown by the same id, within the cluster's horizon. Errors are gRPC status errors; the kinds of package
// transport/kind tell them apart: errors.Is(err, kind.NotFound).
//
// Key operations that are under way at the same time share a stream, unless they have call options or metadata other than
// WithRequestID. Batch sends many in one call. Both fall back to unary calls on a node of an older release.
//
// Begin with FromEnv. Signer and Decrypter give private keys of the cluster to whoever takes those of the standard library.
// EncryptFile, DecryptFile, RewrapFile, SignFile and VerifyFile take streams of any size.
//
// It links no server code. A Client starts goroutines that measure how far the nodes are, and those of its
// gRPC connections and streams; Close ends them. It holds no lock while it waits, and is safe for concurrent use.
package client
