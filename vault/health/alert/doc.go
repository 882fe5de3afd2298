// Package alert says what somebody should act on. Rules is the one table of alerts; events, metrics and messages are all made from it.
//
// Each node judges by itself, from its own state and parts. It asks no other node, writes nothing to raft, and needs no master key.
//
// Invariants
//
//   - An alert is recorded once when it is raised and once when it is cleared, also over a restart. A crash can repeat a record.
//   - A text has counts, dates and names of nodes. It never has the name of a key or of a person, or anything that a caller chose.
//   - A rule that walks the keys is marked slow, and is checked once a minute in a large cluster.
//
// Goroutines: Watch.Run is the only one, and alone changes a Watch. Watch.Raised may be called from any.
package alert
