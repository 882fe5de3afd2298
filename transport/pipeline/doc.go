// Package pipeline is what every request passes, whichever protocol it comes by. It knows no handler and no protocol but gRPC and
// HTTP/1.1, which carry the others.
//
// A protocol needs three things:
//
//   - [Pipeline.Accept] gives it connections whose TLS handshake is over, within the limits of the port.
//   - [Pipeline.Run] runs one request: it settles who calls, takes a slot and sets a deadline. Inside it the protocol calls the API
//     through [Pipeline.Client], which waits for the caller's share of the node, records refusals and gives each error its kind.
//   - [Release] writes the answer, unless a key in it has been stopped meanwhile.
//
// [Pipeline.HTTP] does all three for a protocol over HTTP. protocol_test.go has a whole protocol over plain TLS.
//
// [RunBatch] and [RunStream] run many key operations inside one gRPC call.
//
// Anybody may connect. The handshake proves the key in a client's certificate, and at every request the replicated state says whose key
// that is. A request may carry an API token instead. A caller with neither reaches only the methods that are marked anonymous.
// limits.go says what clients can take of the node; DESIGN.md says who is refused where, and what is logged.
//
// Locks: port.mu comes before inFlight.mu. Under either, only the raw connection may be closed.
package pipeline
