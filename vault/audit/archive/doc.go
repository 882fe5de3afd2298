// Package archive copies a node's usage log and lifecycle log to a directory or to a program, and removes old files of the usage log from the node. It also reads the
// lifecycle log of an archive. The usage log of an archive is read by vault/audit/usage, as any other.
//
// It removes nothing from an archive. Of the lifecycle log it only says what may leave (ReadBack); DESIGN.md says how that leaves.
//
// Invariants
//
//   - A file's name in the archive has a hash of its bytes. So no file is ever replaced by another, whatever a node forgets or does twice.
//   - A file is confirmed when the archive has given the same bytes back. What a program says counts for nothing.
//   - A file leaves the node only if it is the oldest, and the archive has just confirmed it and the sealed log key. It waits for feeds only while there is room.
//   - The progress file saves work, and tells one archive from another. No file leaves the node on its word.
//   - Events go into the archive only if they lead to the root of a checkpoint. The checkpoint follows them.
//   - All that goes into the archive is sealed: under the log key, or to the custodians.
//
// Run is the only goroutine, but for one that may hang in a directory's system call.
package archive
