// Package feed sends a node's lifecycle events, uses of keys, refusals and alerts to a receiver outside the cluster. It reads the two logs on this node's disk
// and keeps a cursor into them. It has no queue of its own, knows no protocol (a Sink does), and needs neither the master key nor a leader.
//
// Invariants
//
//   - Each log is sent in its own order. After any failure, and after a start, sending goes on at the cursor: records may come twice.
//   - The cursor passes a record only when the receiver has read it and has stayed up for Config.Settle since.
//   - What cannot be sent is named in a notice. Missing events are waited for, because other nodes have them; missing uses are passed over.
//   - No failure of a receiver or of the cursor's file ends the node. Only callers of Await ever wait for a receiver.
//
// Goroutines: Feeds.Run has one for each feed. A feed's lock is never held while the disk or the network works; that of the records which they share is held while the disk does.
package feed
