// Package datadir is the layout of a node's data directory: the names of its files, the membership, the keys that it is encrypted
// under, what a new epoch leaves there, and which release wrote it. It returns results and prints nothing.
//
// Check runs before a command opens the directory, its token or its PIN file. It only reads, so a directory of another release is left
// exactly as it was, and the code that repairs damage never mistakes another format for damage. The package recognises old formats and
// does not read their contents; that is the job of package legacy.
package datadir
