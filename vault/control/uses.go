package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	kindReportUses       = "report-uses"
	kindReportFolderUses = "report-folder-uses"
)

type reportUsesQuery struct {
	Key fsm.KeyName `cbor:"key"`
}

// OnCollectUses registers, before Run, how this node commits what it has not yet reported about a key.
func (p *Plane) OnCollectUses(report func(context.Context, *fsm.Key) error) {
	Handle(p, kindReportUses, func(ctx context.Context, q reportUsesQuery) (struct{}, error) {
		if k := p.State().KeyRecord(q.Key); k != nil {
			return struct{}{}, report(ctx, k)
		}
		return struct{}{}, nil
	})
}

// CollectUses has every node that is not drained commit the uses on which a command depends, which it would otherwise report some
// seconds or minutes later. For most commands it does nothing. The error names the nodes that did not confirm.
func (p *Plane) CollectUses(ctx context.Context, c fsm.Command) error {
	s := p.State()
	k := s.KeyWhoseUsesAffect(c)
	if k == nil {
		return nil
	}
	return errors.Join(AskAll(ctx, p, s, func(ctx context.Context, n fsm.Node) error {
		if n.DrainedAt != 0 {
			return nil
		}
		if _, err := Ask[struct{}](ctx, p, n.ID, kindReportUses, reportUsesQuery{k.Name}); err != nil {
			return fmt.Errorf("node %s has not reported its uses of key %s; start, drain or remove it: %w", n.ID, k.Name, err)
		}
		return nil
	})...)
}

type reportFolderUsesQuery struct {
	Folder fsm.KeyName `cbor:"folder"`
}

// OnCollectFolderUses is OnCollectUses for the old versions of a folder's keys.
func (p *Plane) OnCollectFolderUses(report func(ctx context.Context, folder fsm.KeyName) error) {
	Handle(p, kindReportFolderUses, func(ctx context.Context, q reportFolderUsesQuery) (struct{}, error) {
		return struct{}{}, report(ctx, q.Folder)
	})
}

// CollectFolderUses asks every node that is not drained, once, to commit its uses of a folder's old versions. It ignores a node that does
// not answer: a later report still withdraws a sign-off, and each version's destruction waits for every node.
func (p *Plane) CollectFolderUses(ctx context.Context, folder fsm.KeyName) {
	s := p.State()
	if fsm.ValidKeyName(string(folder)) != nil {
		return
	}
	AskAll(ctx, p, s, func(ctx context.Context, n fsm.Node) (err error) {
		if n.DrainedAt == 0 {
			_, err = Ask[struct{}](ctx, p, n.ID, kindReportFolderUses, reportFolderUsesQuery{folder})
		}
		return err
	})
}
