// Package autobackup is the schedule by which a node saves backups by itself, to a directory or through a program.
// The file format is vault/custody/backup's, and the commands are in package backups.
package autobackup
