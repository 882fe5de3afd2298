// Package clienttest provides a CA for a made-up cluster, and gRPC servers on loopback that present a node's certificate and require
// a client's. The servers have none of a node's behaviour: each test registers its own services.
//
// Deprecated: Test against a real cluster, such as the one that "conclave dev" starts. This package remains for existing tests.
package clienttest
