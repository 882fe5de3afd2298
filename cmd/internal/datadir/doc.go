// Package datadir tells which release wrote a node's data directory.
//
// Check runs before a command opens the directory, its token or its PIN file. It only reads, so a directory of another release is left
// exactly as it was, and the code that repairs damage never mistakes another format for damage. The package recognises old formats and
// does not read their contents; that is the job of package legacy.
package datadir
