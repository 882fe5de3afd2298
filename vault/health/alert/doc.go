// Package alert says what somebody should act on. Rules is the one table of alerts; events, metrics and messages are all made from it.
//
// Each node judges by itself, from its own state and parts. It asks no other node, writes nothing to raft, and needs no master key.
//
// Events of misuse are apart: package misuse raises them, EventRules has their wording, and an Announcer tells the receivers.
// It also sends them the link to each approval request.
//
// Invariants
//
//   - An alert is recorded once when it is raised and once when it is cleared, also over a restart. A crash can repeat a record.
//     A further scheduled loss of use clears its alert and raises it again.
//   - A text has counts, dates and names of nodes. It never has the name of a key or of a person, or anything that a caller chose.
//     Only DescribeEvent does, for those who oversee the key.
//   - A rule that walks the keys is marked slow, and is checked once a minute in a large cluster.
//
// Goroutines: Watch.Run alone changes a Watch, and Announcer.Run an Announcer. Watch.Raised may be called from any.
package alert
