// Package misuse notices attempts that somebody must hear of, and shows their records (fsm.Misuse) to those who oversee the key.
// Package alert has their wording and tells the receivers; its DESIGN.md has the decisions of both.
//
// Invariants
//
//   - Observing a call changes nothing about its answer, and never waits for another node.
//   - What a node keeps in memory has the limits of the state, and the number of its entries does not follow the number of attempts.
//   - Nothing that this package returns to a caller depends on a record that the caller caused.
//
// Goroutines: Monitor.Run is the only one. Every other method may be called from any.
package misuse
