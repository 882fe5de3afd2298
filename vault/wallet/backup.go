package wallet

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// reportTime bounds how long a backup waits for its record: a cluster without a quorum needs backups most.
const reportTime = 3 * time.Second

// NewIn reports whether a backup of the state at an index has wallets that are not known to be in any other.
func (k *Keeper) NewIn(index uint64) bool {
	return len(k.plane.State().Wallets().FirstBackedUpBy(index)) > 0
}

// ConfirmBackup takes a client's word that it has stored a backup of the state at an index. Sending one proves nothing: the client's disk
// may be full.
func (k *Keeper) ConfirmBackup(ctx context.Context, c policy.Principal, index uint64) (applied uint64, _ error) {
	policy.Note(ctx, fsm.SaveBackup)
	s, err := k.plane.Current(ctx)
	if err == nil {
		err = policy.Authorize(s, c, fsm.SaveBackup, fsm.Resource{})
	}
	if err != nil {
		return 0, err
	}
	if index == 0 || index > s.Applied() {
		return 0, fmt.Errorf("%w: backup_index %d is not the index of a backup of this cluster", control.ErrInvalid, index)
	}
	err = k.backedUp(ctx, index)
	return k.plane.State().Applied(), err
}

// NoteBackup records the latest backup that this node has made by itself. It never blocks. If it fails, the wallets go on warning.
func (k *Keeper) NoteBackup(index uint64) {
	if index <= k.backup.Load() {
		return
	}
	k.plane.Once(&k.reporting, func(ctx context.Context) {
		if err := k.backedUp(ctx, index); err != nil {
			k.plane.Logger.Warn("could not record that wallets are in a backup", "index", index, "err", err)
			return
		}
		k.backup.Store(index)
	})
}

func (k *Keeper) backedUp(ctx context.Context, index uint64) error {
	if !k.NewIn(index) {
		return nil
	}
	ctx, cancel := k.plane.WithWriteTimeout(ctx, k.plane.Patience(reportTime, control.ConnectTrips))
	defer cancel()
	return k.plane.Tell(ctx, fsm.RecordWalletBackup{Index: index})
}
