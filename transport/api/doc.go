// Package api has the handlers of the public API. Each is a few lines between a protobuf message and a call of package vault, which
// decides who may do what. Protobuf becomes domain types, and back, only here.
//
// methods.go has one row for each RPC, with what the pipeline must know before the handler runs. Nothing is derived from an RPC's name.
package api
