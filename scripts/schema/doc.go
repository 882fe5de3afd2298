// Package schema holds one test, which freezes what nodes of different releases exchange outside the raft log: the calls between
// them, and the files that an older release must read after a rollback. vault/DESIGN.md states the rule. It has no code of its own.
package schema
