package vault

import (
	"context"
	"io"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// SaveBase is SaveOwn for a backup to which increments will be written.
func (b *Backups) SaveBase(ctx context.Context, w io.Writer) (backup.Manifest, *backup.Base, error) {
	s, alone, err := b.present(ctx)
	if err != nil {
		return backup.Manifest{}, nil, err
	}
	m, err := b.write(ctx, s, alone, w)
	if err != nil {
		return m, nil, err
	}
	return m, backup.BaseOf(s), nil
}

// SaveIncrement writes what has changed in this node's state since a backup.
func (b *Backups) SaveIncrement(ctx context.Context, w io.Writer, base *backup.Base) (backup.Manifest, error) {
	s := b.plane.State()
	if err := b.vouched(s); err != nil {
		return backup.Manifest{}, err
	}
	m, err := backup.WriteIncrement(untilDone{ctx, w}, b.source(ctx, s, false), base)
	return m, explained(err)
}

// NextMaterial returns the first event that brought new key material, from a leaf up to a size of the log; false if there is none.
func (b *Backups) NextMaterial(ctx context.Context, leaf, size uint64) (fsm.Event, bool, error) {
	for data, err := range b.events(ctx, leaf, size) {
		if err != nil {
			return fsm.Event{}, false, err
		}
		e, err := fsm.DecodeEvent(data)
		if leaf = e.Leaf + 1; err != nil || e.BringsMaterial() {
			return e, err == nil, err
		}
	}
	if leaf < size {
		return fsm.Event{}, false, backup.ErrLog
	}
	return fsm.Event{}, false, nil
}
