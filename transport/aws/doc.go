// Package aws serves two of Amazon's protocols on the API's port, and turns their requests into calls of the API.
//
//	kms.go, kms_*.go   the AWS KMS JSON API, for programs that were written for Amazon: POST / with X-Amz-Target
//	xks.go, xks_*.go   the external key store proxy API, which Amazon's KMS calls: POST /kms/xks/v1/…
//	sigv4.go           parses the signature of a request; the pipeline verifies it, so no secret comes here
//	keys.go            finds the key that a request names, and says in Amazon's terms why a use of it failed
//	exchange.go        reads a request and writes its answer, for both
//
// It decides nothing about rights or states, and needs none of Amazon's modules. DESIGN.md has the decisions.
package aws
