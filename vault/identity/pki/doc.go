// Package pki makes and reads certificates. A client's only shows its key: what counts is the key that the state has recorded, so its signature is worth nothing. A node's
// is signed by the cluster's authority, so that clients know the node. The authority has one of its own. SPIFFE ids are the only names in them.
//
// The authority also signs a client's certificate on request (chained.go). That is only for the client's own software.
//
// It is not the place that decides who gets a certificate, nor the one that remembers which were issued: the state machine does. It keeps no private key: whoever calls has a signer.
package pki
