// Package anychain tells the addresses in a sanctions file from malformed lines. Such a file also has addresses of chains that no
// wallet supports, which are recognised by their checksums.
//
// A mistyped address must never pass for that of another chain, because a deny list would then skip it.
package anychain
