package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// A leader that is sealed or drained cannot use a CA's key, so it asks another node through these calls. Automatic renewal cannot be turned
// on for any CA until every node knows them.
const (
	kindRenew     = "renew-ca"
	kindPublishes = "publishes-crl"
)

func (sc *scheduler) registerPeerHandlers() {
	control.Handle(sc.plane, kindRenew, sc.certifySuccessor)
	control.Handle(sc.plane, kindPublishes, sc.checkPublishesCRL)
}

func (sc *scheduler) certifySuccessor(ctx context.Context, d fsm.Due) (fsm.ExecuteDue, error) {
	return sc.issuers.Renew(ctx, d, func(next fsm.Version) (fsm.Material, error) {
		return sc.keys.generateNext(ctx, generateQuery{Key: fsm.KeyName(d.Subject), Version: next})
	})
}

func (sc *scheduler) checkPublishesCRL(ctx context.Context, d fsm.Due) (struct{}, error) {
	return struct{}{}, sc.issuers.Publishes(ctx, fsm.KeyName(d.Subject), d.Version)
}

// renewalCommand generates and certifies a CA's next version, and returns the command that commits this renewal. It checks the rights of
// the renewal's owner both before and after that work. The second check is needed because generating a key can take seconds, and replicas
// refuse the command if anything was restricted since the last check.
func (sc *scheduler) renewalCommand(ctx context.Context, s *fsm.State, d fsm.Due) (fsm.ExecuteDue, error) {
	if err := sc.checkMayRenew(ctx, s, d); err != nil {
		return fsm.ExecuteDue{}, err
	}
	c, err := onAnyNode(ctx, sc.plane, kindRenew, d, sc.certifySuccessor)
	if err != nil {
		return c, err
	}
	c.Due = d // overwrite the peer's value, so that a peer cannot choose what the leader proposes
	s = sc.plane.State()
	if c.Renewed != nil {
		c.Renewed.Checked = s.Applied()
	}
	return c, sc.checkMayRenew(ctx, s, d)
}

func (sc *scheduler) checkMayRenew(ctx context.Context, s *fsm.State, d fsm.Due) error {
	k := s.KeyRecord(fsm.KeyName(d.Subject))
	if k == nil || k.Renewal == nil {
		return fmt.Errorf("%w: %s has no standing order", guard.ErrNotFound, d.Subject)
	}
	_, _, err := policy.AuthorizeRenewal(s, k, sc.plane.Clock.Stamp(ctx))
	return err
}

// checkMayTakeOver returns an error if a CA must not switch to its next version yet. That is the case if policy.SwitchObstacle finds an
// obstacle, or if no node can sign the new version's CRL, as in a sealed cluster.
func (sc *scheduler) checkMayTakeOver(ctx context.Context, s *fsm.State, d fsm.Due) error {
	k := s.KeyRecord(fsm.KeyName(d.Subject))
	next, certified := s.Issuers().Of(fsm.KeyName(d.Subject)).Chain(d.Version)
	if k == nil || !certified || k.StartsIssuingAt(d.Version).IsZero() {
		return nil
	}
	if why := policy.SwitchObstacle(s, k, next); why != "" {
		return fmt.Errorf("%w: %s", guard.ErrKeyState, why)
	}
	_, err := onAnyNode(ctx, sc.plane, kindPublishes, d, sc.checkPublishesCRL)
	return err
}
