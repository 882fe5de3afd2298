// Package offline takes the keys out of a backup, by the steps in docs/reference/stored-formats.md.
//
// It is a second implementation of the format: it imports no other package of Conclave, and has its own interpolation and key wrap.
// A mistake in Conclave's writer, or in the manual, therefore fails its tests. Read its files in this order:
//
//	manifest.go  what a file says about itself, and how far it reaches
//	archive.go   the zip archive and its age file
//	shares.go    papers and identity files
//	master.go    from the shares to the keys that open the backup and unwrap its keys
//	records.go   the records of the state, and damage to them
//	keys.go      a key's record, and its material
//	stops.go     which versions the cluster no longer used
//
// It opens no file and no connection. It does not verify who signed the backup, and does not wipe its memory.
// No error quotes a secret.
package offline
