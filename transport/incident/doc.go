// Package incident works out what is left to do after a key is compromised or an administrator is dismissed.
//
// It only reads, through the RPCs of package vaultpb, so it sees what its caller may list and the reads are recorded like any other.
// It prints nothing. The command line runs it on the client, which also works with nodes that lack the RPCs AnalyseIncident and
// AnalyseDismissal. Those RPCs run it on the node.
//
//	analysis.go     the whole answer about a key, and who used it and can use it
//	containment.go  the steps that the cluster can take: suspend, record, rotate
//	followup.go     the steps that are left to a person
//	authority.go    those steps for the key of a CA
//	dismissal.go    what was made with somebody's certificates and is still valid
package incident
