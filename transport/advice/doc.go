// Package advice says in words what the API's replies mean for a person: what needs attention in a cluster (warnings.go),
// what a change of a key ends (key.go), and what is against a certificate authority (authority.go).
// The command line and the console both take their sentences from here, so they never disagree.
//
// It decides nothing: what is allowed, the cluster says.
package advice
