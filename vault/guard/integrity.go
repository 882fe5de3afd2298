package guard

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

const (
	// maxDamaged is the most key versions that a node remembers as damaged. The alert about them names only a few anyway.
	maxDamaged = 1000
	// faultReportPeriod is how long a node keeps reporting a failed integrity check. Clients just move to another node after such a
	// failure, so it would otherwise go unnoticed.
	faultReportPeriod = 24 * time.Hour
	// faultsLoggedEvery is the shortest interval between log messages about failed integrity checks. A damaged master key makes most calls
	// fail, and would otherwise fill the log.
	faultsLoggedEvery = time.Second

	helpFault, helpDamaged = "conclave help integrity-failed", "conclave help key-damaged"
)

// integrity holds what this process's integrity checks have found. It is only reported, and does not change what the node does.
type integrity struct {
	mu       sync.Mutex
	damaged  map[id]bool // stored versions that could not be unwrapped at the last attempt
	fault    string      // the cause of the last hsm.ErrIntegrity, without the key's name
	faultAt  time.Time
	loggedAt time.Time
}

// DamagedVersion is a stored key version that this node's token cannot open, although its master is intact.
type DamagedVersion struct {
	Key     fsm.KeyName
	Version fsm.Version
}

// DamagedVersions returns the key versions that this node could not unwrap, sorted by key and version. It forgets a version that has been
// rewrapped or removed, or whose destruction has been scheduled.
func (g *Guard) DamagedVersions() []DamagedVersion {
	s := g.cfg.State()
	g.integrity.mu.Lock()
	defer g.integrity.mu.Unlock()
	var all []DamagedVersion
	for i := range g.integrity.damaged {
		if k, v := i.find(s); v != nil && v.State < fsm.StateDestroyScheduled {
			all = append(all, DamagedVersion{k.Name, v.Version})
		} else {
			delete(g.integrity.damaged, i)
		}
	}
	slices.SortFunc(all, func(a, b DamagedVersion) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Version, b.Version))
	})
	return all
}

// find looks up the key and the version that i identifies. It returns nil for both if the version is gone or has since been rewrapped.
func (i id) find(s *fsm.State) (*fsm.Key, *fsm.KeyVersion) {
	if k := s.KeyRecordByID(i.key); k != nil {
		if v := k.VersionRecord(i.version); v != nil && v.Generation == i.generation {
			return k, v
		}
	}
	return nil, nil
}

// Fault describes the most recent integrity check that this node's token has failed. It returns "" if no check has failed in the last
// day. The text names no key.
func (g *Guard) Fault() string {
	g.integrity.mu.Lock()
	defer g.integrity.mu.Unlock()
	if g.integrity.fault == "" || time.Since(g.integrity.faultAt) >= faultReportPeriod {
		return ""
	}
	return g.integrity.fault + ", last at " + g.integrity.faultAt.UTC().Format(time.RFC3339)
}

// noteFault records an hsm.ErrIntegrity.
func (g *Guard) noteFault(name fsm.KeyName, version fsm.Version, err error) {
	now, found := time.Now(), &g.integrity
	found.mu.Lock()
	found.fault, found.faultAt = err.Error(), now
	logs := now.Sub(found.loggedAt) >= faultsLoggedEvery
	if logs {
		found.loggedAt = now
	}
	found.mu.Unlock()
	if logs {
		g.cfg.Logger.Error("an integrity check failed, and its result was withheld", "key", name, "version", version, "err", err,
			"next", helpFault)
	}
}

// reportFault records a failed integrity check (hsm.ErrIntegrity). It returns the error with the names of the key and the node, and
// with advice for the client.
func (g *Guard) reportFault(sel Selected, err error) error {
	g.noteFault(sel.Key.Name, sel.Version.Version, err)
	return g.annotateKeyError(sel, err, "nothing was released, and another node may succeed; see: "+helpFault)
}

func (g *Guard) annotateKeyError(sel Selected, err error, advice string) error {
	return fmt.Errorf("key %s version %d on node %s: %w; %s", sel.Key.Name, sel.Version.Version, g.cfg.Node, err, advice)
}

// recordUnwrapResult records the outcome of unwrapping a stored version, and explains a failure.
func (g *Guard) recordUnwrapResult(sel Selected, err error) error {
	switch {
	case err == nil:
		g.setDamaged(cacheID(sel), false)
	case errors.Is(err, hsm.ErrIntegrity):
		return g.reportFault(sel, err)
	case errors.Is(err, hsm.ErrMaterial) && sel.Version.Imported:
		return g.annotateKeyError(sel, err, "use a node with the kind of HSM that imported it")
	// This case must follow the case for imported keys. An HSM may be able to rewrap imported material that it cannot use, and
	// that is no integrity failure.
	case errors.Is(err, errRewrapped):
		return g.reportFault(sel, fmt.Errorf("%w: %w", hsm.ErrIntegrity, err))
	case errors.Is(err, hsm.ErrWrappedKey):
		// CheckKey is called for its side effect: it notes whether the record is damaged in memory, so that the alerts can say
		// whether a restart will help.
		_ = g.cfg.State().CheckKey(sel.Key.Name)
		if g.setDamaged(cacheID(sel), true) {
			g.cfg.Logger.Error("a stored key is damaged", "key", sel.Key.Name, "version", sel.Version.Version, "err", err, "next", helpDamaged)
		}
		return g.annotateKeyError(sel, err, "the stored key is damaged, at least on this node; see: "+helpDamaged)
	}
	return err
}

// setDamaged marks a version as damaged or intact, and reports whether it is newly marked as damaged.
func (g *Guard) setDamaged(i id, damaged bool) (added bool) {
	found := &g.integrity
	found.mu.Lock()
	defer found.mu.Unlock()
	if !damaged {
		delete(found.damaged, i)
	} else if added = !found.damaged[i] && len(found.damaged) < maxDamaged; added {
		found.damaged[i] = true
	}
	return added
}

// reportRewrap records and explains a failure to rewrap a key during a rotation of the master key. If the key is stored in the catalog, it
// calls recordUnwrapResult. A rotation also tries keys that are not stored yet, and those are never marked as damaged.
func (g *Guard) reportRewrap(w hsm.WrappedKey, err error) error {
	if err == nil {
		return nil
	}
	k, v := id{fsm.KeyID(w.Binding.KeyID), fsm.Version(w.Binding.Version), w.Binding.Generation}.find(g.cfg.State())
	if v != nil && bytes.Equal(v.Blob, w.Blob) {
		return g.recordUnwrapResult(Selected{Key: k, Version: v}, err)
	}
	if errors.Is(err, hsm.ErrIntegrity) {
		g.noteFault(fsm.KeyName(w.Binding.KeyID), fsm.Version(w.Binding.Version), err)
	}
	return err
}

// ProveNew creates a key and checks that this node's token can unwrap it again. wrap must generate or import the key in that token. Every
// new key goes through ProveNew before it is stored. The check does not count as a use of the key, so it is neither recorded nor charged.
func (g *Guard) ProveNew(ctx context.Context, name fsm.KeyName, wrap func() (hsm.WrappedKey, error)) (hsm.WrappedKey, error) {
	w, err := wrap()
	if err == nil {
		err = g.masters.with(ctx, w, func(k hsm.WrappedKey) error { return Opens(ctx, g.cfg.Keys, k) })
	}
	// ErrWrappedKey would mean that a stored key is damaged. This key is not stored yet, so quote the error instead of wrapping it.
	if errors.Is(err, hsm.ErrWrappedKey) {
		err = fmt.Errorf("%w: it cannot open the key that it has just wrapped (%s)", hsm.ErrIntegrity, err.Error())
	}
	if err != nil {
		return hsm.WrappedKey{}, g.reportNewKeyFault(name, err)
	}
	return w, nil
}

// reportNewKeyFault records a failed integrity check of a key that is not stored yet, and adds advice to the error. It returns
// any other error unchanged.
func (g *Guard) reportNewKeyFault(name fsm.KeyName, err error) error {
	if !errors.Is(err, hsm.ErrIntegrity) {
		return err
	}
	g.noteFault(name, 0, err)
	return fmt.Errorf("%w; nothing was stored for key %s, and a node other than %s may succeed; see: %s", err, name, g.cfg.Node, helpFault)
}
