// Package access is where grants, groups and requests for approval are changed and looked at: the table that an auditor reads, searched both ways.
//
// It decides nothing. Whether somebody may is vault/policy's answer, and whether a request has its quorum is the state machine's. What is explained here is asked of
// those two, so an explanation cannot differ from a decision.
//
//	access.go     grants and groups: changes, lists, what is orphaned
//	explain.go    may he, and why not; who may
//	requests.go   requests for approval
//
// Invariant: who may not read a key learns here no more than that he may not.
//
// It has no state and no goroutine.
package access
