// Package legacy reads what release f15aee9 stored: a node's snapshots and raft log, its lifecycle log and its usage log. It is the only
// place that knows those formats. It never writes, and the server does not import it.
//
// The release is frozen, so these readers are too: they must not follow changes in the packages whose types they fill.
package legacy
