// Package replicas compares the nodes' states record by record. The lifecycle log shows that nodes have applied the same commands, but
// not that their memory still holds what those commands stored.
//
// The leader runs a comparison in two rounds. First every node holds its state at one index. On an idle cluster that is the current
// index; on a busy one it is a coming index, far enough ahead for every node to hear of it in time. Then each node hashes the records
// of the state that it holds. The other nodes fetch the result from the leader.
//
// A comparison only reports. It writes nothing to the log or the disk, and neither commands nor erasures wait for it. It does not say
// which group of nodes is right, because a snapshot can carry a damaged record to a majority.
//
// Invariants
//
//   - Nodes differ only if they run one release, and returned different digests for one index. Any failure means "not compared".
//   - A difference stands until every member that it names has been compared again. Stopping the only healthy node must not clear it.
//   - A node holds at most one state, and drops it after holdFor.
//
// Goroutines: Run compares, and fetches results. A held state is hashed in the control plane's background.
package replicas
