package recovery

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// Companions are the files next to a backup that a restore reads by itself.
type Companions struct {
	// Increment and Restrictions are their paths; empty if there is no such file.
	Increment, Restrictions string
	// Keys and Revocations are the times up to which the files have them.
	Keys, Revocations time.Time
	// State describes the backup as its increment brings it forward.
	State backup.Manifest
	// Events is the size of the log up to which the files have the restrictions.
	Events uint64
	// NewestKeys is the companion that records the newest key material. It is zero if none records any.
	NewestKeys Evidence
}

// Inspect makes every check of a backup and its companions that a restore makes before it asks the custodians.
func Inspect(path string, tell Progress) (c Companions, err error) {
	logs, err := WithRestrictions(path, nil)
	if err == nil {
		logs, err = WithIncrement(path, logs)
	}
	if err != nil {
		return c, err
	}
	r := &Restoration{tell: tell}
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := r.openFiles(path, logs, nil); err != nil {
		return c, err
	}
	c = Companions{Increment: r.incrementPath, Keys: r.saved.Time, Revocations: r.saved.Time, State: r.saved, Events: r.saved.Log.Size}
	c.NewestKeys = r.newestKeys()
	for _, l := range r.later {
		c.Events = max(c.Events, l.size)
		if c.Restrictions = l.path; l.until.Time().After(c.Revocations) {
			c.Revocations = l.until.Time()
		}
	}
	return c, nil
}

// openFiles opens a backup and the later files, and checks that they belong together.
func (r *Restoration) openFiles(path string, logs []string, logKeys []*datakey.Key) (err error) {
	r.path = path
	if r.file, err = backup.Open(path); err != nil {
		return err
	}
	switch r.saved = r.file.Manifest(); {
	case r.saved.IsIncrement():
		return fmt.Errorf("%s contains only the changes since a backup: keep it next to that backup, and pass the backup", path)
	case r.saved.Since > 0:
		return fmt.Errorf("%s contains only the revocations since a backup: pass it with --log, and pass the backup as the argument", path)
	case !r.saved.InRoster():
		return fmt.Errorf("node %s, which wrote %s, is not in the custodians' roster: anybody could have made it, so it cannot be "+
			"restored; use a backup that another node wrote", r.saved.Node, path)
	}
	if logs, err = r.takeIncrement(logs); err != nil {
		return err
	}
	for _, log := range logs {
		if folders := nodeFolders(log); folders != nil {
			err = r.addArchive(folders, logKeys)
		} else if backupFiles(log) != nil {
			err = r.addBackupDirectory(log, logKeys)
		} else {
			err = r.addLog(log, logKeys)
		}
		if err != nil {
			return err
		}
	}
	r.tellShortfalls()
	return nil
}

// addLog adds a later file or one node's log, unless it ends before the backup.
func (r *Restoration) addLog(log string, logKeys []*datakey.Key) error {
	switch l, err := openLater(log, r.file.Manifest(), logKeys); {
	case errors.Is(err, errOlder):
		r.tell.of(OlderLog{log})
	case err != nil:
		return r.unusable(log, err)
	default:
		l.path = log
		r.later = append(r.later, l)
	}
	return nil
}

// unusable is the error for a later file. The operator has not named a companion, so they must learn why it was read.
func (r *Restoration) unusable(log string, why error) error {
	const format = "%s belongs to %s by its name, but cannot be used: %w. Fetch another copy, or move it away to do without %s"
	switch log {
	case autobackup.Increment(r.path):
		return fmt.Errorf(format, log, r.path, why, "the keys that were made after the backup")
	case autobackup.Restrictions(r.path):
		return fmt.Errorf(format, log, r.path, why, "the revocations that were made after the backup")
	}
	return fmt.Errorf("--log %s: %w", log, why)
}

// tellShortfalls reports what the files show to be missing among them, while there is still time to fetch it.
func (r *Restoration) tellShortfalls() {
	for _, l := range r.later {
		if l.outdated {
			r.tell.of(Outdated{l.path})
		}
		if l.material > r.saved.Log.Size {
			r.tell.of(KeysMissing{Log: l.path, Increment: autobackup.Increment(r.path), Stale: r.increment != nil, After: r.saved.Time})
		}
	}
}
