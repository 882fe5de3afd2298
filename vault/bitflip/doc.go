// Package bitflip has only tests: a seeded campaign that changes one bit at a time in a node's cached keys, in its master, and in
// the answers of its PKCS #11 device. Each trial must end in a result that a healthy node accepts, or in a report.
//
// The flag -flips sets the trials for each target, and -v prints the counts.
package bitflip
