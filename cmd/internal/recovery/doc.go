// Package recovery begins a new epoch of a cluster on one node: from that node's own disk (Survivor), from a backup (Restoration), or
// from the catalog of an earlier release (Migration). Each takes two steps: it writes a request for the custodians, and it acts on their
// answers. A rehearsal opens a backup in the same way and restores nothing.
//
// The package prints nothing. It returns results and reports progress as events; package narrate turns both into text.
// The tests that need a running cluster are in package node, which has the cluster in virtual time.
package recovery
