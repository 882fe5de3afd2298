package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/space"
)

// mendDisk is openDisk for a node whose files may be damaged. What is damaged is put aside, and the node begins like one that has lost it: the other members have it all. Where
// no others are known it would be gone, so it is an error.
func mendDisk(cfg *Config, log *slog.Logger) (*disk, error) {
	d, err := openDisk(cfg, log)
	if cfg.Storage != nil || !errors.Is(err, store.ErrDamaged) {
		return d, err
	}
	path := filepath.Join(cfg.DataDir, raftFile)
	if cfg.Bootstrap && cfg.Recorded == 0 && store.BoltUnused(path) {
		// As with any empty file, the node does not vote if its notes show that it once had more.
		log.Warn("raft's log was left unfinished by the first start, and is created again", "file", path)
		if err := os.Truncate(path, 0); err != nil {
			return nil, err
		}
		return openDisk(cfg, log)
	}
	if !hasOthers(cfg) {
		return nil, fmt.Errorf("%w. No other node is known to have the same data: keep a copy of the folder %s, and restore it from a "+
			"backup of this node", err, cfg.DataDir)
	}
	if err := asideOf(cfg, log).put(path, err); err != nil {
		return nil, err
	}
	return openDisk(cfg, log)
}

// hasOthers says whether this node knows members that can give it back what it lost.
func hasOthers(cfg *Config) bool {
	if cfg.Notes == "" {
		return false
	}
	noted, err := openNoted(cfg, true)
	return err == nil && len(noted.Members) > 1
}

// aside is the folder of what was damaged. It is there for people, and only until the node has everything again: it may hold what was destroyed since. Where raft's log lies in it the
// node lacks something, whatever else it has.
type aside struct {
	dir string // empty: raft's storage is not in files
	log *slog.Logger
}

// olderMark stands for a log whose last transaction may be missing.
const olderMark = raftFile + ".older"

func asideOf(cfg *Config, log *slog.Logger) aside {
	if cfg.Storage != nil {
		return aside{}
	}
	return aside{dir: filepath.Join(cfg.DataDir, "damaged"), log: log}
}

// put moves a damaged file or folder there.
func (a aside) put(path string, why error) error {
	to := filepath.Join(a.dir, filepath.Base(path))
	a.log.Error("a file of raft's is damaged; it is put aside, and the others give this node what it lacks", "file", path, "to", to, "err", why)
	err := os.MkdirAll(a.dir, 0o700)
	if err == nil {
		err = os.RemoveAll(to)
	}
	if err == nil {
		err = os.Rename(path, to)
	}
	if err != nil {
		return fmt.Errorf("putting a damaged file aside: %w", err)
	}
	return nil
}

func (a aside) lacks() bool {
	for _, name := range []string{raftFile, olderMark} {
		if _, err := os.Lstat(filepath.Join(a.dir, name)); a.dir != "" && err == nil {
			return true
		}
	}
	return false
}

func (a aside) clear() error {
	if a.dir == "" {
		return nil
	}
	return os.RemoveAll(a.dir)
}

// openLog opens raft's log once its structure is known to be good.
func openLog(cfg *Config, log *slog.Logger) (store.Bolt, error) {
	path := filepath.Join(cfg.DataDir, raftFile)
	older, err := store.CheckBolt(path)
	if err != nil {
		return nil, err
	}
	if older && !hasOthers(cfg) {
		return nil, fmt.Errorf("%s: %w: its last change may be missing", path, store.ErrDamaged)
	}
	if older {
		a := asideOf(cfg, log)
		log.Error("the last change of raft's log may be missing; the others give this node what it lacks", "file", path)
		if err := errors.Join(os.MkdirAll(a.dir, 0o700), os.WriteFile(filepath.Join(a.dir, olderMark), nil, 0o600)); err != nil {
			return nil, fmt.Errorf("marking raft's log: %w", err)
		}
	}
	var bolt store.Bolt
	err = cfg.Disk.Write(space.Vital, func() (err error) { // it writes before it is asked to
		bolt, err = store.OpenBolt(path)
		return err
	})
	cfg.Disk.Grows(func() string { return path })
	return bolt, err
}
