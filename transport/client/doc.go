// Package client is the Go SDK of Conclave. Make one [Client] with [FromEnv] or [New], and share it:
//
//	c, err := client.FromEnv() // one for the whole program
//	if err != nil {
//		return nil, err
//	}
//	defer c.Close()
//	return c.Crypto().Sign(ctx, "payments/eu", message)
//
// Three groups cover everyday work with plain Go values, and each has an example:
//
//   - [Keys] creates, lists, rotates, suspends and destroys keys.
//   - [Crypto] signs, verifies, encrypts and decrypts.
//   - [Wallets] signs Ethereum and Bitcoin transactions.
//
// For everything else, each call of the API is a method of Client, with the messages of package vaultpb.
//
// # Connections and errors
//
// A Client uses gRPC with mutual TLS 1.3, and fails over between nodes.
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
// WithRequestID. Batch sends many in one call.
//
// Upgrade nodes before clients. A call that a node lacks fails with kind.Unsupported, and a node ignores a field that it does not know.
//
// Signer and Decrypter give private keys of the cluster to code that takes those of the standard library.
// EncryptFile, DecryptFile, RewrapFile, SignFile and VerifyFile take streams of any size.
//
// It links no server code. A Client starts goroutines that measure how far the nodes are, and those of its
// gRPC connections and streams; Close ends them. It holds no lock while it waits, and is safe for concurrent use.
package client
