// Package audit is the folder of the packages that write, prove and export the two logs. It has no code.
//
//	journal  the lifecycle log on a node's disk
//	record   reading, following and shortening the lifecycle log
//	proof    checkpoints and proofs, for a reader who trusts no node
//	usage    the usage log, with a record for each use of a key
//	segment  the append-only files of both logs
//	archive  copies of both logs outside the node
//	feed     delivery to syslog, webhooks and files
package audit
