package seal

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// isPostQuantum reports whether the current master key is post-quantum. If so, its shares and the restart keys also
// use post-quantum encryption.
func isPostQuantum(s *fsm.State) bool {
	m, _ := s.Master()
	return m.IsPostQuantum()
}

// openRestartKey decrypts a restart key that was sealed to this node.
func (k *Keeper) openRestartKey(s *fsm.State, sealed []byte) (ceremony.RestartKey, error) {
	exchange, err := ceremony.Exchange(k.cfg.Token, isPostQuantum(s))
	if err != nil {
		return ceremony.RestartKey{}, err
	}
	return ceremony.OpenRestartKey(exchange, s.ClusterID(), k.plane.Node, sealed)
}

// loadDecryptionKey returns the node's decryption key, as ceremony.Exchange does. On failure it returns a fixed text instead of the error,
// so that the reason is safe to log.
func loadDecryptionKey(t hsm.Token, postQuantum bool) (_ ecdh.KeyExchanger, reason string) {
	key, err := ceremony.Exchange(t, postQuantum)
	if err != nil {
		return nil, "the node's HSM did not give its post-quantum key"
	}
	return key, ""
}

// reportHybridKey publishes this node's ML-KEM key in the background, unless the state already has it. It never blocks.
func (k *Keeper) reportHybridKey(s *fsm.State) {
	if k.lacksHybridKey(s) {
		k.plane.Once(&k.publishingKey, func(ctx context.Context) {
			if err := k.publishHybridKey(ctx); err != nil && ctx.Err() == nil {
				k.log.Debug("this node's post-quantum key is not published yet", "err", err)
			}
		})
	}
}

func (k *Keeper) lacksHybridKey(s *fsm.State) bool {
	self, member := s.Node(k.plane.Node)
	own := k.hybridKey.Load()
	return member && s.FeatureLevel() >= fsm.PostQuantumLevel && (own == nil || !bytes.Equal(own.Key, self.Hybrid.Key))
}

// publishHybridKey proposes this node's ML-KEM key, and returns when the state has it.
func (k *Keeper) publishHybridKey(ctx context.Context) error {
	// Sign again if the cached signature does not fit this node's current record. While replaying the log, this node may have signed the
	// record of a removed node that had the same name.
	s := k.plane.State()
	self, _ := s.Node(k.plane.Node)
	if signed := k.hybridKey.Load(); k.lacksHybridKey(s) && (signed == nil || !signed.SignedBy(self.RosterNode())) {
		own, err := ceremony.HybridKeyOf(k.cfg.Token, self.RosterNode())
		if err != nil {
			return err
		}
		k.hybridKey.Store(&own)
	}
	if !k.lacksHybridKey(k.plane.State()) {
		return nil
	}
	// Check again with a current state, because a node that has just started may be behind.
	if s, err := k.plane.Current(ctx); err != nil || !k.lacksHybridKey(s) {
		return err
	}
	return k.plane.Tell(ctx, fsm.PublishHybridKey{Node: k.plane.Node, Key: *k.hybridKey.Load()})
}

// Commit records a custodian's commitment to the entropy that they will contribute to a ceremony. It must come with a post-quantum age
// recipient, or the new master key would be classical. The state machine accepts one without, because old entries have none. Commit
// drops the recipient if the cluster is below fsm.PostQuantumLevel.
func (k *Keeper) Commit(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.CommitEntropy) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(cmd), fsm.Resource{})
	switch {
	case err != nil:
		return fsm.Ceremony{}, 0, err
	case cmd.Recipient == "":
		return fsm.Ceremony{}, 0, fmt.Errorf("%w: the custodian's program sent no post-quantum recipient; upgrade it, and run the same "+
			"command again", control.ErrInvalid)
	case s.FeatureLevel() < fsm.PostQuantumLevel:
		cmd.Recipient, cmd.RecipientSignature = "", nil
	default: // checked here, because the state machine does not parse keys
		if err := ceremony.CheckRecipient(cmd.Recipient); err != nil {
			return fsm.Ceremony{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
	}
	return k.OrderCeremony(ctx, c, id, cmd)
}

// newcomersAwaitingShare lists the new custodians who can now be given a share. They got no share when the deal was published, and have
// since sent the age recipient to which their share must be encrypted.
func newcomersAwaitingShare(c fsm.Ceremony) []fsm.EntropyCommitment {
	return slices.DeleteFunc(c.CustodiansWithoutShare(), func(e fsm.EntropyCommitment) bool { return e.Recipient == "" })
}

// publishLateShare encrypts and publishes a share for a new custodian who got none when the deal was published. It serves only the first
// custodian that newcomersAwaitingShare lists.
func (k *dealer) publishLateShare(ctx context.Context, c fsm.Ceremony, d *dealing) {
	who := newcomersAwaitingShare(c)[0]
	k.mu.Lock()
	share, kept := d.late[who.Custodian]
	sealed, err := sealShare(c, who.Custodian, who.Recipient, share)
	kept = kept && k.dealing[c.ID] == d // if the dealing has ended meanwhile, the share was wiped
	k.mu.Unlock()
	if err == nil && kept {
		late := fsm.Deal{Transcript: c.Deal.Transcript, Shares: []fsm.SealedShare{sealed}}
		_, err = k.plane.Report(ctx, fsm.PublishDeal{Ceremony: c.ID, Boot: k.plane.Boot, Deal: late})
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("a new custodian's share is not published yet", "ceremony", c.ID, "err", err)
	}
}
