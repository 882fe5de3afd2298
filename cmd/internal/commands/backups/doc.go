// Package backups has the commands conclave backup save and verify, and conclave ceremony retire-master. The file format is
// vault/custody/backup's, and a node's own schedule is in package autobackup.
package backups
