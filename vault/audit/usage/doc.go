// Package usage is a node's usage log: one record for each use of a private or secret key whose result this node let go, held back at
// the last moment, or refused. It is on this node's disk and nowhere else, in segments of chained records.
//
// It is not the lifecycle log: that one is replicated and says what keys are; this one says what they did. It decides nothing. Who calls it
// decides when a use may be recorded, and what must wait for that.
//
// Invariants
//
//   - Records have consecutive numbers, and the hash beside each covers the one before: what was changed, taken out or put in is found by
//     Walk, and so is what is missing at the front, because every segment begins with a link to the one before. What was cut off at the end
//     is found against anchors, which the lifecycle log keeps (anchor.go).
//   - Names are sealed under the node's log key. The chain can be checked without it (seal.go).
//   - What Record says is durable has been fsynced. Everything else is durable within FlushEvery, or when the buffer is half full.
//   - Refusals are records too, bounded for each principal and in all: what stays out is counted in the next one, which comes within a minute.
//   - Reads of logs, certificates and shares are records too. Repeats are counted; a reader who is over his bound is refused (readers.go).
//   - From feature level 2 on, one record can count several uses: those of a batch, or, while room is short, those of an identity that
//     has taken its share (share.go).
//   - Of uses nothing is dropped: a full buffer makes callers wait. Only when the log has reached its size do records of buffered uses stay out;
//     how many is counted, and itself recorded as soon as there is room. Durable ones are refused with ErrFull.
//   - That uses stay out is on the disk before the first one does, in a file whose bytes are there already (mark.go). So after a kill the next start
//     records since when nobody counted them, though there was no space to write it down.
//   - The log removes no file by itself. An archive takes closed files, the oldest first (room.go).
//   - An error of a write or an fsync is final. Run returns it, and the process ends.
//   - The last record of a process says that it ended in good order. Where it is missing, the next start records that the latest uses may be.
//   - A torn end (a crash) is cut off at the next start, and the start's own record says how much. A log that is damaged elsewhere in its
//     last segment does not open.
//
// The summary is an index of the log: who used each version, and where the records of a time or a key are. It is derived, so it is
// rebuilt if it is damaged, and none of its errors is final. What it cannot know, it reports as a Gap.
//
//	fold.go, tally.go   count records in memory, in lines and periods
//	index.go            catches up with the log, and saves
//	store.go            the file, and its checks
//	lookup.go, seek.go  answer questions
//	widefilter.go       finds a key's records among those of very many keys
//	handover.go         sends a summary to another node
//	inherited.go        keeps the summaries of former nodes
//
// Run writes the log, and owns one more goroutine for the summary. The log's lock is never held while the disk works.
package usage
