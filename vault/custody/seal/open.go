package seal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// unsealWith recovers the secret, checks the keys against what was recorded when it was dealt, and opens the master.
func (k *Keeper) unsealWith(ctx context.Context, s *fsm.State, m fsm.Master, id fsm.CeremonyID) error {
	secret, err := k.deals.combine(k.gathering.shares, m)
	if err != nil {
		return fmt.Errorf("recovering the master: %w", err)
	}
	defer secret.Wipe()
	master, err := hsm.DeriveMaster(secret, s.Cluster().ID, m.Generation)
	if err != nil {
		return err
	}
	defer master.Wipe()
	if err := checkMaster(secret, master, m); err != nil {
		return err
	}
	return k.open(ctx, s, master, id)
}

// reportTime bounds the report of an unseal, which goes on when the custodian has hung up. It is as long as a client waits.
const reportTime = 30 * time.Second

// open gives a master to the HSM, and reports; only the committed report opens the guard. A process that serves with the former generation serves on. The caller
// holds unsealing.
func (k *Keeper) open(ctx context.Context, s *fsm.State, master *hsm.Master, id fsm.CeremonyID) error {
	if k.hasMaster(k.plane.State()) {
		k.restarts.arm(master)
		return nil
	}
	at := k.unsealedAt.Load()
	serving := at != 0 && s.Cluster().SealedAt <= at && !k.replaced(s, at)
	installing := ctx
	if serving { // a custodian who hangs up must not leave it without a master
		var cancel context.CancelFunc
		installing, cancel = context.WithTimeout(context.WithoutCancel(ctx), drainTime)
		defer cancel()
	}
	generation, err := k.rotation.install(installing, s, master)
	if err != nil {
		return err
	}
	// The log may take a report whose answer nobody waits for. That would end the ceremony, and leave this node sealed.
	ctx, cancel := k.plane.WithWriteTimeout(context.WithoutCancel(ctx), reportTime)
	defer cancel()
	if serving {
		k.generation.Store(generation)
		err = k.reportServing(ctx, id)
	} else if err := k.reportUnsealed(ctx, s, generation, id); err != nil {
		k.rotation.close()
		return err
	}
	if generation != master.Generation {
		return fmt.Errorf("%w: node %s serves with the former master: %s", control.ErrCeremony, k.plane.Node, k.RotationTrouble())
	}
	k.restarts.arm(master)
	return err
}

// reportServing tells the cluster that this process has another generation open.
func (k *Keeper) reportServing(ctx context.Context, id fsm.CeremonyID) error {
	generation := k.generation.Load()
	_, err := k.plane.Report(ctx, fsm.RecordNodeUnsealed{Node: k.plane.Node, Boot: k.plane.Boot, Generation: generation, Ceremony: id, Seen: k.plane.Applied(), Serving: true})
	if err != nil {
		return fmt.Errorf("reporting the new master: %w", err)
	}
	k.log.Info("unsealed", "generation", generation)
	return nil
}

// reportGeneration repeats that report if it was lost.
func (k *Keeper) reportGeneration(s *fsm.State) {
	untold := func(s *fsm.State) bool {
		self, _ := s.Node(k.plane.Node)
		return self.Generation < k.generation.Load() && k.hasMaster(s)
	}
	if s.Rotation() == nil || !untold(s) {
		return
	}
	k.plane.Once(&k.reporting, func(ctx context.Context) {
		if k.unsealing.Acquire(ctx, 1) != nil {
			return
		}
		defer k.unsealing.Release(1)
		if untold(k.plane.State()) {
			if err := k.reportServing(ctx, ""); err != nil && ctx.Err() == nil {
				k.log.Warn("the cluster does not know yet that this node has the new master", "err", err)
			}
		}
	})
}

func checkMaster(secret ceremony.Secret, master *hsm.Master, m fsm.Master) error {
	backup, err := ceremony.BackupKey(secret, master.ClusterID, master.Generation, m.IsPostQuantum())
	if err != nil {
		return err
	}
	if !bytes.Equal(backup.Recipient(), m.Backup) {
		return errors.New("this node's state has a backup key that does not match the custodians' master key: somebody changed it; compare " +
			"the nodes with conclave log verify")
	}
	return hasChecks(master, m.Check)
}

func hasChecks(master *hsm.Master, recorded [][]byte) error {
	check, err := master.Check()
	if err != nil {
		return err
	}
	if !slices.EqualFunc(check.List(), recorded, bytes.Equal) {
		return errors.New("the recovered master does not have the recorded check values")
	}
	return nil
}

func (k *Keeper) importMaster(ctx context.Context, s *fsm.State, master *hsm.Master) error {
	var keep *hsm.Persistence
	if k.cfg.Mode == Persistent {
		keep = &hsm.Persistence{ClusterID: master.ClusterID, Generation: master.Generation, UnsealedAt: s.Applied()}
	}
	if err := whileBusy(ctx, func() error { return k.cfg.Token.ImportMaster(ctx, master, keep) }); err != nil {
		return fmt.Errorf("importing the master into the HSM: %w", err)
	}
	return nil
}

// A busy device gets three seconds to take a master, which fits into a client's wait for one node.
const busyTries, busyPause = 12, 250 * time.Millisecond

// whileBusy repeats a step that needs the master in host memory. If the step fails, custodians may have to bring the master again.
func whileBusy(ctx context.Context, step func() error) error {
	for try := 0; ; try++ {
		err := step()
		if !errors.Is(err, hsm.ErrBusy) || try == busyTries {
			return err
		}
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return err
		}
	}
}

// reportUnsealed tells the cluster. If a seal order came between, the state machine refuses and the node seals again.
func (k *Keeper) reportUnsealed(ctx context.Context, s *fsm.State, generation uint32, id fsm.CeremonyID) error {
	r, err := k.plane.Report(ctx, fsm.RecordNodeUnsealed{
		Node: k.plane.Node, Boot: k.plane.Boot, Generation: generation, Ceremony: id, Seen: s.Applied(),
	})
	if err != nil {
		// Only a seal order that came between ends a kept master; an outage does not, and restore tries again.
		var r *control.Refused
		overtaken := errors.As(err, &r) && r.Code == fsm.CodeConflict
		return errors.Join(fmt.Errorf("reporting the unseal: %w", err), k.cfg.Token.Seal(context.WithoutCancel(ctx), overtaken))
	}
	k.generation.Store(generation)
	k.unsealedAt.Store(r.Index)
	k.loss.Store(nil)
	k.plane.Look()
	k.log.Info("unsealed", "generation", generation, "index", r.Index)
	return nil
}
