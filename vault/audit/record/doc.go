// Package record keeps the lifecycle log of a node and shows it: its events, as they come too, the proofs that they are in the tree whose root every state
// has, and checkpoints that anybody can verify.
//
// It is not what writes the log: vault/replica does, as entries are applied. Nor is it where single uses of keys are recorded: that is
// vault/audit/usage.
//
//	records.go   events and stored leaves, of this node and of others
//	backwards.go events, the newest first
//	prove.go     checkpoints and proofs
//	watch.go     events as they come
//	tend.go      what is missing or damaged on this disk is fetched from other nodes
//
// Invariants: nothing that was fetched is stored unless it leads to the root in this node's own state; a log that reads well and has other events than the state
// is left as it is, because somebody must look at it; who may see what is decided anew for each batch of a watch.
//
// Goroutines: New starts none, Run is one. The keeper has no lock: whoever finds damage tells Run through a channel.
package record
