package seal

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// dealCheck combines the custodians' shares on a node, and remembers if they turn out to be inconsistent with each other. It saves that
// finding in a file, because a node that restarts without custodians gets no shares and cannot repeat the check.
type dealCheck struct {
	plane *control.Plane
	file  string
	log   *slog.Logger

	recording sync.Mutex
	dropping  atomic.Bool
	found     atomic.Pointer[inconsistentDeal]
}

// inconsistentDeal records that the master key's shares were found to be inconsistent. It is saved as JSON in dealCheck.file.
type inconsistentDeal struct {
	Commitments string `json:"commitments_sha256"`
	Index       uint64 `json:"index"` // the last entry that the node had applied
	ceremony.Inconsistency
}

func commitmentsHash(m fsm.Master) string {
	return fmt.Sprintf("%x", sha256.Sum256(slices.Concat(m.Commitments...)))
}

func loadDealCheck(plane *control.Plane, file string) *dealCheck {
	c := &dealCheck{plane: plane, file: file, log: plane.Logger}
	var found inconsistentDeal
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &found)
	}
	if err == nil {
		c.found.Store(&found)
	} else if !errors.Is(err, fs.ErrNotExist) {
		c.log.Error("a finding of inconsistent shares cannot be read; rehearse a restore to check the shares", "err", err)
	}
	return c
}

// combine recovers the master secret of m from the shares, and records any inconsistency among them. The caller must wipe the secret.
func (c *dealCheck) combine(shares map[fsm.CustodianName]ceremony.Share, m fsm.Master) (ceremony.Secret, error) {
	secret, found, err := ceremony.Recover(slices.Collect(maps.Values(shares)), m.Commitments, int(m.Threshold))
	if found != nil {
		c.record(inconsistentDeal{commitmentsHash(m), c.plane.Applied(), *found})
	}
	if errors.Is(err, ceremony.ErrInconsistent) {
		err = fmt.Errorf("%w: %w", control.ErrShare, err)
	}
	return secret, err
}

// record logs that the shares are inconsistent, and saves this finding to disk. It returns no error, because a full disk
// must not block an unseal.
func (c *dealCheck) record(found inconsistentDeal) {
	c.recording.Lock()
	defer c.recording.Unlock()
	if known := c.found.Load(); known != nil && known.Commitments == found.Commitments && len(found.Strays) == 0 {
		found = *known // keep the earlier finding, because it may say which shares are faulty
	}
	c.found.Store(&found)
	roster, _ := c.plane.State().Roster()
	c.log.Error("the shares were dealt inconsistently; see: conclave help inconsistent-shares", "err", found.Describe(roster.Custodians))
	text, err := json.Marshal(found)
	if err == nil && c.file != "" {
		err = wholefile.Replace(c.file, text)
	}
	if err != nil {
		c.log.Error("the finding of inconsistent shares is not saved, so a restart will clear its alert", "err", err)
	}
}

// DescribeInconsistentShares describes the inconsistency that this node has found in the current shares, or returns "".
func (k *Keeper) DescribeInconsistentShares() string {
	if found := k.deals.found.Load(); found != nil && !k.deals.isSuperseded(found) {
		return found.Describe(nil)
	}
	return ""
}

// isSuperseded reports whether the inconsistent shares have since been replaced by new shares. It also compares log indexes, because a node
// that has just started may still have a state from before the finding.
func (c *dealCheck) isSuperseded(found *inconsistentDeal) bool {
	s := c.plane.State()
	m, _ := s.Master()
	return s.Applied() >= found.Index && commitmentsHash(m) != found.Commitments
}

// dropSuperseded deletes the saved finding of inconsistent shares once those shares have been replaced. Otherwise the next start would
// raise the alert again. It works in the background.
func (c *dealCheck) dropSuperseded() {
	found := c.found.Load()
	if found == nil || !c.isSuperseded(found) {
		return
	}
	c.plane.Once(&c.dropping, func(context.Context) {
		c.recording.Lock()
		defer c.recording.Unlock()
		if !c.found.CompareAndSwap(found, nil) {
			return
		}
		if err := os.Remove(c.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.log.Warn("an outdated finding of inconsistent shares is not removed", "err", err)
		}
	})
}
