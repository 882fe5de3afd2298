// Package reconcile makes a cluster's keys and policy what a file says. It uses only the RPCs of the single commands, so permissions
// and approvals are the same. It does not link the command line.
//
// A plan is a list of changes. Each has one effect on access, and a change that would both restrict and widen is split where possible.
// run.go makes restrictions first. Rules, members, and the users and classes of keys depend on each other, so no fixed order is safe for
// them. Instead, access.go models who may do what, and each of their edits waits until it neither interrupts access that exists both
// before and after the plan, nor gives access that exists at neither time. The same model tells whom a removal cuts off.
//
// Nothing is remembered between runs: a second run plans what is left, and sends the same commands again, which is how the cluster
// recognises an approved request.
//
// DESIGN.md has the invariants and the vocabulary of the model.
package reconcile
