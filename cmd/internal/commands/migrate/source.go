package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/fsm"
)

// source is the former node, as the flags name it.
type source struct {
	file          string
	newCA         bool
	skipUnapplied bool

	cfg config.Config // set by read
}

// read reads the former node, and refuses one that cannot be migrated as it is.
func (s *source) read(ctx context.Context, target config.Config, progress io.Writer) (former *legacy.Node, err error) {
	if s.cfg, err = config.Load(s.file); err != nil {
		return nil, fmt.Errorf("--from: %w", err)
	}
	if within(target.DataDir, s.cfg.DataDir) {
		return nil, fmt.Errorf("the new data_dir %s is the former one, or is inside it: choose another, so that the former one stays as it is",
			target.DataDir)
	}
	former, err = legacy.ReadNode(s.cfg.DataDir)
	switch {
	case errors.Is(err, store.ErrLocked):
		return nil, errors.New("the former node is running: stop every node of the former cluster first")
	case errors.Is(err, legacy.ErrNotLegacy):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("reading the former node: %w. Nothing was changed; try the data directory of another node", err)
	}
	if running := legacy.Running(ctx, former.Inheritance.Nodes); len(running) > 0 {
		return nil, fmt.Errorf("the former cluster is still running on %s: stop every node first, or two clusters would use the same keys",
			strings.Join(running, ", "))
	}
	if len(former.Unapplied) > 0 && !s.skipUnapplied {
		return nil, errUnapplied(former)
	}
	for _, rename := range renameReserved(former.Inheritance.Keys) {
		_, _ = fmt.Fprintf(progress, "warning: names below %s are now reserved for the cluster's own keys: %s\n", fsm.OwnKeys, rename)
	}
	return former, nil
}

func errUnapplied(former *legacy.Node) error {
	const shown = 10
	last := former.Unapplied[max(0, len(former.Unapplied)-shown):]
	return fmt.Errorf("the raft log of node %s ends with commands whose result its lifecycle log does not have (%d in all):\n  %s\n"+
		"Either the cluster refused them, or this node stopped before it applied them. To settle that, start the former cluster, "+
		"run conclave seal, and stop it again. If you know that they failed, add --skip-unapplied",
		former.ID, len(former.Unapplied), strings.Join(last, "\n  "))
}

// within reports whether a path, which need not exist yet, is a directory or lies below it, by whatever links.
func within(path, dir string) bool {
	outer, err := os.Stat(dir)
	if err != nil {
		return false
	}
	path, _ = filepath.Abs(path)
	for {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, outer) {
			return true
		}
		if filepath.Dir(path) == path {
			return false
		}
		path = filepath.Dir(path)
	}
}

// renameReserved moves users' keys out of the names that only nodes may use today, and says how. A ciphertext names its key by id, so it
// still decrypts.
func renameReserved(keys []fsm.Key) (renames []string) {
	for i, k := range keys {
		if !k.Name.Own() {
			continue
		}
		name := "migrated/" + k.Name
		for slices.ContainsFunc(keys, func(other fsm.Key) bool { return other.Name == name }) {
			name = "migrated/" + name
		}
		keys[i].Name = name
		renames = append(renames, fmt.Sprintf("%s becomes %s", k.Name, name))
	}
	return renames
}
