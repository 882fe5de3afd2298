package alert

import "github.com/conclave-vault/conclave/fsm"

// ManualBackup identifies the state in a backup that a client has saved. The zero value means that there is no such backup.
type ManualBackup struct {
	Index uint64   `json:"index"`
	Time  fsm.Time `json:"time"` // the log's time at that index
}

// lacks reports whether the version was created after the backup. It needs both tests: the index of a version moves with each change of
// its state, and many entries can have the same time.
func (b ManualBackup) lacks(v *fsm.KeyVersion) bool {
	return v.ChangedIndex > b.Index && !v.CreatedAt.Before(b.Time)
}

// keysInNoBackup describes one node's part of the condition. Merge drops it if another node has the keys in a backup.
func keysInNoBackup(f Facts) string {
	if f.BackupEvery != 0 {
		return ""
	}
	for k := range f.State.Walk(fsm.KeyWalk{Wanted: func(name fsm.KeyName) bool { return !name.Own() }}) {
		if f.Manual.lacks(&k.Versions[len(k.Versions)-1]) {
			return "no node that answers schedules backups, and the newest keys are in no manual backup"
		}
	}
	return ""
}
