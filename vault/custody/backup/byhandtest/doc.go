// Package byhandtest follows "Open a backup without Conclave" in the manual. It imports no other package of this module,
// and does not use the program's implementations of HPKE, interpolation or key wrap. Only tests use it, so it panics
// on bad input and wipes nothing.
package byhandtest
