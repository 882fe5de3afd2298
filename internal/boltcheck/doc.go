// Package boltcheck verifies the pages of a bbolt file before bbolt opens it.
//
// bbolt maps its file and trusts what it finds there. A damaged page can make it panic in a goroutine of its own, or exhaust
// the stack or the memory, and a process recovers from none of these. This package only reads, and follows each page once.
//
// It checks the structure and not the values, which their owners authenticate. It refuses nested buckets, because no file of
// ours has any. It depends on version 2 of bbolt's format: see CONTRIBUTING.md before you upgrade that library.
package boltcheck
