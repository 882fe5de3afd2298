package vault

import (
	"context"
	"io"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// SaveBase writes a full backup, as SaveOwn does, but first lets the node catch up. It also returns the Base that SaveIncrement needs to
// write increments to that backup.
func (b *Backups) SaveBase(ctx context.Context, w io.Writer) (backup.Manifest, *backup.Base, error) {
	b.awaitState(ctx)
	s, alone, err := b.present(ctx)
	if err != nil {
		return backup.Manifest{}, nil, err
	}
	m, err := b.write(ctx, s, alone, w)
	if err != nil {
		return m, nil, err
	}
	return m, backup.NewBase(s), nil
}

// SaveIncrement writes what has changed in this node's state since a backup.
func (b *Backups) SaveIncrement(ctx context.Context, w io.Writer, base *backup.Base) (backup.Manifest, error) {
	s := b.plane.State()
	if err := b.vouched(s); err != nil {
		return backup.Manifest{}, err
	}
	m, err := backup.WriteIncrement(untilDone{ctx, w}, b.source(ctx, s, false), base)
	return m, b.explain(err)
}

// EachEvent calls visit for each event of the lifecycle log, from position leaf up to but not including position size.
func (b *Backups) EachEvent(ctx context.Context, leaf, size uint64, visit func(fsm.Event)) error {
	for data, err := range b.events(ctx, leaf, size) {
		if err != nil {
			return err
		}
		e, err := fsm.DecodeEvent(data)
		if err != nil || e.Leaf >= size {
			return err
		}
		visit(e)
		leaf++
	}
	if leaf < size {
		return backup.ErrLog
	}
	return nil
}
