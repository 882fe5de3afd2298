package backups

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// set is a backup with its companion files.
type set struct {
	path string
	recovery.Companions
}

// byState and byRestrictions use positions in the log, because names and clocks say only when a file was written.
func byState(a, b set) int {
	return cmp.Or(cmp.Compare(a.State.Epoch, b.State.Epoch), cmp.Compare(a.State.Log.Size, b.State.Log.Size),
		byRestrictions(a, b), cmp.Compare(a.State.Index, b.State.Index), byName(a, b))
}

// byName prefers a backup to a renamed copy of it, next to which a restore would not find the companions.
func byName(a, b set) int {
	switch named := recovery.HasBackupName(a.path); {
	case named == recovery.HasBackupName(b.path):
		return 0
	case named:
		return 1
	}
	return -1
}

func byRestrictions(a, b set) int {
	return cmp.Or(cmp.Compare(a.State.Epoch, b.State.Epoch), cmp.Compare(a.Events, b.Events))
}

// verifyFurthest checks all backups in paths, and describes the one from which a restore loses least.
func verifyFurthest(ctx context.Context, env *cli.Env, paths []string, who *custodian.Holder) error {
	files, folders, err := backupsIn(env, paths)
	if err != nil {
		return err
	}
	var sets []set
	for _, file := range files {
		if err := ctx.Err(); err != nil {
			return err
		}
		c, err := recovery.Inspect(file, nil)
		if err != nil {
			env.Say("warning: %s is left out: %v", file, err)
			continue
		}
		sets = append(sets, set{file, c})
		if first := sets[0]; first.State.Cluster != c.State.Cluster {
			return cli.BadArgument(fmt.Sprintf("%s and %s belong to different clusters", first.path, file), "pass the backups of one cluster")
		}
		env.Say("%s: epoch %d, %d events, up to %s", file, c.State.Epoch, c.State.Log.Size, plain.Stamp(c.Keys))
	}
	if len(sets) > 0 {
		best := choose(env.Say, sets)
		if err := verify(ctx, env, best, who); err != nil {
			return err
		}
		if record := recordOfMissingKeys(sets); record != "" {
			env.Say("%s shows keys that none of these backups has", record)
			return errKeysMissing(best)
		}
		if err := checkNoBackupIsMissing(ctx, sets, folders); err != nil {
			return err
		}
	}
	if failed := len(files) - len(sets); failed > 0 {
		return kind.New(kind.NotVerified, fmt.Sprintf("%d of %d backups failed the check, and were not compared", failed, len(files)), nil)
	}
	return nil
}

// checkNoBackupIsMissing fails if a companion file reaches further than all sets, and its backup is not there.
func checkNoBackupIsMissing(ctx context.Context, sets []set, folders []string) error {
	best := slices.MaxFunc(sets, byState)
	later, found := recovery.LaterFile(ctx, best.State, folders)
	if !found {
		return nil
	}
	missing := later.Backup()
	if missing == "" {
		return kind.New(kind.NotVerified, fmt.Sprintf("%s shows a later state than %s, but its name does not say to which backup it belongs",
			later.Path, best.path), map[string]string{kind.MetaTry: "put it next to its backup NAME.backup, as NAME.increment or NAME.restrictions"})
	}
	if _, err := os.Stat(missing); err == nil { // a running node has written it since, or it has failed its own check
		return nil
	}
	return kind.New(kind.NotVerified, fmt.Sprintf("%s shows a later state than %s, but its own backup is missing", later.Path, best.path),
		map[string]string{kind.MetaTry: "fetch " + missing})
}

// choose names the set with the latest state, and returns its backup.
func choose(say func(string, ...any), sets []set) string { // any: as fmt takes them
	best := slices.MaxFunc(sets, byState)
	say("%s reaches furthest: restore this one, unless a surviving node reaches as far (conclave help quorum-lost)", best.path)
	if other := slices.MaxFunc(sets, byRestrictions); byRestrictions(other, best) > 0 {
		say("warning: %s has later restrictions. Pass it to the restore with --log. If it is refused, restore %s instead, "+
			"or repeat the restrictions by hand", other.Restrictions, other.path)
	}
	return best.path
}

// recordOfMissingKeys returns a companion file that records keys beyond the latest state of all sets, or "".
func recordOfMissingKeys(sets []set) string {
	latest := recovery.PositionOf(slices.MaxFunc(sets, byState).State)
	for _, s := range sets {
		if s.NewestKeys.Reaches.Compare(latest) > 0 {
			return s.NewestKeys.Path
		}
	}
	return ""
}

// backupsIn replaces each directory with the backups at any depth below it, and each companion file with its backup. It also returns the
// folders that it has searched.
func backupsIn(env *cli.Env, paths []string) (files, folders []string, err error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		switch {
		case path == standardStream || (err == nil && !info.IsDir() && !info.Mode().IsRegular()):
			return nil, nil, cli.BadArgument("a stream cannot be compared with other backups", "save it to a file")
		case err != nil:
			return nil, nil, err
		case !info.IsDir():
			files = append(files, autobackup.BackupOf(filepath.Clean(path)))
			continue
		}
		before := len(files)
		err = fs.WalkDir(os.DirFS(path), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil { // such as lost+found
				env.Say("warning: %s was not fully searched: %v", path, err)
			} else if entry.IsDir() {
				folders = append(folders, filepath.Join(path, name))
			} else if is, err := isFullBackup(filepath.Join(path, name)); err != nil {
				env.Say("warning: %s was not fully searched: %v", path, err)
			} else if is {
				files = append(files, filepath.Join(path, name))
			}
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		if len(files) == before {
			return nil, nil, fmt.Errorf("%s has no backup", path)
		}
	}
	slices.Sort(files)
	return slices.Compact(files), folders, nil
}

// isFullBackup reports whether a file that was found in a directory is to be checked as a backup, and not as the companion of one.
func isFullBackup(path string) (bool, error) {
	if filepath.Ext(path) == ".backup" {
		return true, nil
	}
	if is, err := recovery.IsBackupFile(path); !is {
		return false, err
	}
	if m, _, err := backup.Peek(path); err == nil {
		return m.Since == 0, nil
	}
	return !recovery.HasBackupName(path), nil // a damaged companion is reported with its backup
}
