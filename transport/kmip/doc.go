// Package kmip serves KMIP 1.0 to 1.4, in binary TTLV over mutual TLS, at a port of its own. It turns each operation into calls of the
// API's service Objects, so it decides nothing about rights or states. Section numbers in comments are those of KMIP 1.4.
//
//	server       connections, and the limits on them
//	message      headers, versions and batches
//	operations   the table of operations, and those that concern no object
//	create       Create, Register and ReKey
//	object       Get, Activate, Revoke and Destroy
//	cipher       Encrypt and Decrypt
//	attributes   which attributes exist, and their conversion
//	edit         the operations on attributes
//	locate       Locate
//	failure      the reason for each kind of error
//
// It is lenient with what comes in and strict with what goes out: a request may carry fields of a later version, and an answer has
// none. DESIGN.md has the decisions. Each connection has one goroutine, and answers its requests in order.
package kmip
