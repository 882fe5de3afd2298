// Package schema holds one test, which freezes what nodes of different releases exchange outside the raft log: the calls between
// them, and the files that an older release must read after a rollback. vault/DESIGN.md states the rule. It has no code of its own.
//
// Each list in testdata has what one release added. A line about a file stays for good, because every release's files must open.
// Nodes mix only with 1.0.0-rc.2 at feature level 7. So a line about a message may be deleted, from whichever list has it, if that
// release does not need it at that level.
package schema
