// Package custody is the folder of the packages that create, share, rebuild and back up the master secret. It has no code.
//
//	ceremony  the cryptography and formats of shares, rosters and custodians' identities
//	seal      a node's side of the ceremonies, and whether it may use the master key
//	epoch     what a node and the custodians exchange to continue a lost cluster
//	minutes   the signed record of a ceremony
//	backup    the file from which a cluster is restored
package custody
