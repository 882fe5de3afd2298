// Package custody has the commands "conclave custodian" and "conclave ceremony". They parse flags, ask and print. The protocol and
// its checks are in cmd/internal/custodian.
//
// Three secrets pass through the commands: the passphrase as it is typed, the words of a paper backup (paper.go), and the use of a
// custodian's signing key for TLS and approvals, as a crypto.Signer.
package custody
