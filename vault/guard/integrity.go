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
	// maxDamaged bounds the versions that a node remembers as damaged. The alert names only a few.
	maxDamaged = 1000
	// faultReportPeriod is how long a failed check is reported. Clients move to another node, so the failure would otherwise go unnoticed.
	faultReportPeriod = 24 * time.Hour
	// faultsLoggedEvery keeps a damaged master, which fails most calls, from filling the log.
	faultsLoggedEvery = time.Second

	helpFault, helpDamaged = "conclave help integrity-failed", "conclave help key-damaged"
)

// integrity holds what this process's integrity checks have found. It is only reported, and does not change what the node does.
type integrity struct {
	mu       sync.Mutex
	damaged  map[id]bool // stored versions whose last opening failed
	fault    string      // the cause of the last hsm.ErrIntegrity, without the key's name
	faultAt  time.Time
	loggedAt time.Time
}

// DamagedVersion is a stored key version that this node's token cannot open, although its master is intact.
type DamagedVersion struct {
	Key     fsm.KeyName
	Version fsm.Version
}

// Damaged returns the versions that failed to open and are still needed, in order.
func (g *Guard) Damaged() []DamagedVersion {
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

// find returns the records that i names in s. The version is nil if it is gone or has been rewrapped.
func (i id) find(s *fsm.State) (*fsm.Key, *fsm.KeyVersion) {
	if k := s.KeyRecordByID(i.key); k != nil {
		if v := k.VersionRecord(i.version); v != nil && v.Generation == i.generation {
			return k, v
		}
	}
	return nil, nil
}

// Fault describes the last check that this node's token has failed within a day, or returns "". It names no key.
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

// reportFault records an hsm.ErrIntegrity, and adds the key, the node and advice to it.
func (g *Guard) reportFault(sel Selected, err error) error {
	g.noteFault(sel.Key.Name, sel.Version.Version, err)
	return g.withNames(sel, err, "nothing was released, and another node may succeed; see: "+helpFault)
}

func (g *Guard) withNames(sel Selected, err error, advice string) error {
	return fmt.Errorf("key %s version %d on node %s: %w; %s", sel.Key.Name, sel.Version.Version, g.cfg.Node, err, advice)
}

// reportOpening records the outcome of unwrapping a stored version, and explains a failure.
func (g *Guard) reportOpening(sel Selected, err error) error {
	switch {
	case err == nil:
		g.setDamaged(cacheID(sel), false)
	case errors.Is(err, hsm.ErrIntegrity):
		return g.reportFault(sel, err)
	case errors.Is(err, hsm.ErrMaterial) && sel.Version.Imported:
		return g.withNames(sel, err, "use a node with the kind of HSM that imported it")
	case errors.Is(err, errRewrapped): // after imports, because a device may rewrap foreign material that it cannot use
		return g.reportFault(sel, fmt.Errorf("%w: %w", hsm.ErrIntegrity, err))
	case errors.Is(err, hsm.ErrWrappedKey):
		_ = g.cfg.State().CheckKey(sel.Key.Name) // it notes damage in memory, so that the alerts say whether a restart helps
		if g.setDamaged(cacheID(sel), true) {
			g.cfg.Logger.Error("a stored key is damaged", "key", sel.Key.Name, "version", sel.Version.Version, "err", err, "next", helpDamaged)
		}
		return g.withNames(sel, err, "the stored key is damaged, at least on this node; see: "+helpDamaged)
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

// reportRewrap is reportOpening for a rotation, which also tries keys that are not stored yet.
func (g *Guard) reportRewrap(w hsm.WrappedKey, err error) error {
	if err == nil {
		return nil
	}
	k, v := id{fsm.KeyID(w.Binding.KeyID), fsm.Version(w.Binding.Version), w.Binding.Generation}.find(g.cfg.State())
	if v != nil && bytes.Equal(v.Blob, w.Blob) {
		return g.reportOpening(Selected{Key: k, Version: v}, err)
	}
	if errors.Is(err, hsm.ErrIntegrity) {
		g.noteFault(fsm.KeyName(w.Binding.KeyID), fsm.Version(w.Binding.Version), err)
	}
	return err
}

// ProveNew calls wrap, which generates or imports a key in this node's token, and returns that key after checking that the token can open
// it. Every new key passes here before it is stored. The check does not count as a use of the key: it is neither recorded nor charged.
func (g *Guard) ProveNew(ctx context.Context, name fsm.KeyName, wrap func() (hsm.WrappedKey, error)) (hsm.WrappedKey, error) {
	w, err := wrap()
	if err == nil {
		err = g.masters.with(ctx, w, func(k hsm.WrappedKey) error { return Opens(ctx, g.cfg.Keys, k) })
	}
	if errors.Is(err, hsm.ErrWrappedKey) { // no stored key is damaged, so the cause is only quoted
		err = fmt.Errorf("%w: it cannot open the key that it has just wrapped (%s)", hsm.ErrIntegrity, err.Error())
	}
	if err != nil {
		return hsm.WrappedKey{}, g.reportNew(name, err)
	}
	return w, nil
}

// reportNew is reportFault for a key that is not stored yet. It returns other errors as they are.
func (g *Guard) reportNew(name fsm.KeyName, err error) error {
	if !errors.Is(err, hsm.ErrIntegrity) {
		return err
	}
	g.noteFault(name, 0, err)
	return fmt.Errorf("%w; nothing was stored for key %s, and a node other than %s may succeed; see: %s", err, name, g.cfg.Node, helpFault)
}
