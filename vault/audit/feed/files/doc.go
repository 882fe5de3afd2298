// Package files is a feed.Sink that appends one line for each record to a file, and rotates it.
//
// The fsync is the receipt. No file grows beyond its size, and the oldest one is removed, read or not. Files are renamed and never cut, so
// a program that follows one by its descriptor misses nothing. No file stays open between deliveries. See ../DESIGN.md.
package files
