// Package compliance is conclave report compliance and conclave report verify: what a cluster shows about the controls of a standard, signed by who asked.
//
// It runs on the client and only reads, with the rights of an auditor. The way is straight: facts.go asks the cluster, the checks judge the facts, a profile says which
// checks belong to which control, file.go signs the result, and page.go shows it. verify.go goes back, with nothing but the cluster's CA certificate.
//
// Invariants: a check is met only if it looked at something, found no problem, and missed nothing (tally.verdict). A report has exactly one form as JSON and one as HTML,
// and any other byte fails its verification.
//
// It is no certification, and a verdict is the maker's word: the cluster signs its log, not its answers. It has no locks and no goroutines.
package compliance
