// Package policy has the commands apply and export, which keep a cluster's policy in a file. It uses only the RPCs of the single commands,
// so permissions and approvals are the same. Package keys plans and writes the keys.
//
// A plan is a list of changes. Each has one effect on access, and a change that would both restrict and widen is split where possible.
// run.go decides their order. Nothing is remembered between runs: a second run plans what is left, and sends the same commands again,
// which is how the cluster recognises an approved request.
package reconcile
