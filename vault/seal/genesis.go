package seal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// DefaultCeremony is how long a ceremony stays open unless its starter says otherwise: people gather within an hour.
const DefaultCeremony = time.Hour

// firstGeneration: a genesis makes generation 1; further generations come from rekeys.
const firstGeneration = 1

// dealing is what the dealing node holds of a genesis, in memory only: a restart aborts the ceremony.
type dealing struct {
	random    []byte
	entropies map[fsm.CustodianName][]byte
}

func (d *dealing) wipe() {
	clear(d.random)
	for _, e := range d.entropies {
		clear(e)
	}
}

// StartGenesis opens the genesis ceremony with this node as the dealing one. Its HSM commits to its random before any custodian
// commits.
func (k *Keeper) StartGenesis(ctx context.Context, c policy.Principal, id fsm.RequestID, threshold uint32, custodians []fsm.Custodian, ttl time.Duration) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.StartGenesis{}), fsm.Resource{})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	cmd := fsm.StartGenesis{
		ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), Dealer: k.plane.Node, DealerBoot: k.plane.Boot, TTL: cmp.Or(ttl, DefaultCeremony),
		Roster: fsm.Roster{Version: 1, ClusterID: s.Cluster().ID, Threshold: threshold, Custodians: custodians, Nodes: fsm.Eligible(s)},
	}
	d := &dealing{random: make([]byte, ceremony.EntropySize), entropies: map[fsm.CustodianName][]byte{}}
	if err := errors.Join(k.cfg.Token.Random(cmd.Nonce), k.cfg.Token.Random(d.random)); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	commitment := ceremony.DealerCommitment(cmd.ID, cmd.Nonce, cmd.Dealer, d.random)
	cmd.DealerCommitment = commitment[:]
	k.hold(cmd.ID, d)
	started, index, err := k.WriteCeremony(ctx, c, id, []any{threshold, custodians, ttl}, cmd)
	var r *control.Refused
	if errors.As(err, &r) || err == nil && started.ID != cmd.ID { // refused, or an earlier request's ceremony
		k.letGo(cmd.ID) // what is merely unknown is kept: deal looks at the state
	}
	return started, index, err
}

func (k *Keeper) hold(id fsm.CeremonyID, d *dealing) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dealing[id] = d
}

func (k *Keeper) letGo(id fsm.CeremonyID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if d := k.dealing[id]; d != nil {
		d.wipe()
		delete(k.dealing, id)
	}
}

// WriteCeremony proposes a ceremony's command and returns the ceremony as it is then.
func (k *Keeper) WriteCeremony(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, cmd fsm.Command) (fsm.Ceremony, uint64, error) {
	r, err := k.plane.Write(ctx, c, id, asked, cmd)
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	found, _ := k.plane.State().Ceremonies().Get(r.Ceremony)
	return found, r.Index, nil
}

// OrderCeremony is WriteCeremony for a command that has nothing but what the client said.
func (k *Keeper) OrderCeremony(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.Command) (fsm.Ceremony, uint64, error) {
	return k.WriteCeremony(ctx, c, id, cmd, cmd)
}

// Kinds of calls between nodes.
const (
	kindEntropy = "entropy"
	kindShare   = "share"
)

// deliveredEntropy is a custodian's value on its way to the dealing node, sealed to it: the log never sees it.
type deliveredEntropy struct {
	Ceremony  fsm.CeremonyID    `cbor:"ceremony"`
	Custodian fsm.CustodianName `cbor:"custodian"`
	Sealed    []byte            `cbor:"sealed"`
	Signature []byte            `cbor:"signature"`
}

// RevealEntropy relays a custodian's sealed value to the dealing node and returns when that node has checked it.
func (k *Keeper) RevealEntropy(ctx context.Context, c policy.Principal, id fsm.CeremonyID, who fsm.CustodianName, sealed, signature []byte) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	open, found := s.Ceremonies().Get(id)
	if !found || open.Purpose != fsm.PurposeGenesis {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w: there is no such ceremony: %q", control.ErrCeremony, id)
	}
	if _, err := control.Ask[struct{}](ctx, k.plane, open.Dealer, kindEntropy, deliveredEntropy{id, who, sealed, signature}); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.Ceremony(ctx, c, id, "")
}

// receiveEntropy is the dealing node's side: check the value against its commitment and record the finding. Only a value that the
// custodian itself signed can end the ceremony; anybody else's is refused and changes nothing.
func (k *Keeper) receiveEntropy(ctx context.Context, e deliveredEntropy) error {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return err
	}
	c, found := s.Ceremonies().Get(e.Ceremony)
	if found && c.Dealer == k.plane.Node && c.DealerBoot != k.plane.Boot {
		return fmt.Errorf("%w: node %s was restarted and lost its part of ceremony %s; start another", control.ErrCeremony, c.Dealer, c.ID)
	}
	if !found || c.Phase != fsm.PhaseReveal || c.Dealer != k.plane.Node {
		return fmt.Errorf("%w: %s does not take entropy now (phase %q)", control.ErrCeremony, e.Ceremony, c.Phase)
	}
	place, err := ceremony.Place(c.Roster, e.Custodian)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrShare, err)
	}
	signed := ceremony.RevealMessage(c.ID, c.Nonce, e.Custodian, e.Sealed)
	if err := ceremony.VerifySignature(c.Roster.Custodians[place-1].SigningKey, signed, e.Signature); err != nil {
		return fmt.Errorf("%w: the contribution of custodian %s is not valid: %w", control.ErrShare, e.Custodian, err)
	}
	matches, reason := k.takeEntropy(s, c, e)
	if _, err := k.plane.Report(ctx, fsm.RecordReveal{Ceremony: c.ID, Boot: k.plane.Boot, Custodian: e.Custodian, Matches: matches, Reason: reason}); err != nil {
		return err
	}
	if !matches {
		return fmt.Errorf("%w: custodian %s: %s; the ceremony is aborted", control.ErrShare, e.Custodian, reason)
	}
	return nil
}

// takeEntropy opens and checks a value. It fails only for a reason that the log may show.
func (k *Keeper) takeEntropy(s *fsm.State, c fsm.Ceremony, e deliveredEntropy) (bool, string) {
	info := ceremony.Info{ClusterID: s.Cluster().ID, Ceremony: c.ID, Node: k.plane.Node, Custodian: e.Custodian, Purpose: ceremony.PurposeEntropy}
	value, err := ceremony.OpenAtNode(k.cfg.Token.Exchange(), info, e.Sealed)
	if err != nil {
		return false, "the value does not open on the dealing node"
	}
	i := slices.IndexFunc(c.Commitments, func(known fsm.EntropyCommitment) bool { return known.Custodian == e.Custodian })
	if i < 0 || ceremony.CheckEntropy(c.Commitments[i].Commitment, c.ID, c.Nonce, e.Custodian, value) != nil {
		clear(value)
		return false, "the value is not the one that was committed to"
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if d := k.dealing[c.ID]; d != nil { // if it is lost, followDealing aborts and blames nobody
		d.entropies[e.Custodian] = value
	}
	return true, ""
}

// followDealing does what the state asks of a dealing node, whoever's call brought it there and however that call ended: deal when
// every value is in, abort what this process cannot deal, and forget what is over.
func (k *Keeper) followDealing(s *fsm.State) {
	k.forgetDealing(s)
	c, open := s.Ceremonies().Open(fsm.PurposeGenesis)
	if !open || c.Dealer != k.plane.Node {
		return
	}
	d := k.dealt(c)
	switch {
	case d == nil:
		k.plane.Once(&k.genesis, func(ctx context.Context) { k.abandon(ctx, c.ID) })
	case c.Phase == fsm.PhaseDeal:
		k.plane.Once(&k.genesis, func(ctx context.Context) { k.publish(ctx, c, d) })
	}
}

// dealt returns this process's part of a ceremony in a phase that needs it; nil if it has none, as after a restart. Once the deal
// is published nothing of it is needed any more.
func (k *Keeper) dealt(c fsm.Ceremony) *dealing {
	if c.Phase == fsm.PhaseAcknowledge {
		return &dealing{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.dealing[c.ID]
	if d == nil || c.DealerBoot != k.plane.Boot {
		return nil
	}
	return d
}

// forgetDealing wipes this process's part of every genesis that needs it no more.
func (k *Keeper) forgetDealing(s *fsm.State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, d := range k.dealing {
		c, known := s.Ceremonies().Get(id)
		over := c.Phase == fsm.PhaseAcknowledge || c.Phase == fsm.PhaseDone || c.Phase == fsm.PhaseAborted
		if known && over {
			d.wipe()
			delete(k.dealing, id)
		}
	}
}

func (k *Keeper) abandon(ctx context.Context, id fsm.CeremonyID) {
	_, err := k.plane.Report(ctx, fsm.AbortCeremony{Ceremony: id, Reason: "the dealing node " + string(k.plane.Node) + " lost its part"})
	if err != nil && ctx.Err() == nil {
		k.log.Warn("a failed genesis is not aborted yet", "ceremony", id, "err", err)
	}
}

// publish deals. If its report stays unanswered, the next look at the state finds the phase where it was and deals anew.
func (k *Keeper) publish(ctx context.Context, c fsm.Ceremony, d *dealing) {
	deal, err := k.deal(c, d)
	if err == nil {
		_, err = k.plane.Report(ctx, fsm.PublishDeal{Ceremony: c.ID, Boot: k.plane.Boot, Deal: deal})
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("the deal is not published yet", "ceremony", c.ID, "err", err)
	}
}

// deal draws the secret from everybody's randomness, shares it, and forgets it. The secret exists here, in this process's
// memory, once: a genesis protects against a bad generator and not against a dishonest dealing node.
func (k *Keeper) deal(c fsm.Ceremony, d *dealing) (fsm.Deal, error) {
	k.mu.Lock()
	var entropies [][]byte
	for _, custodian := range c.Roster.Custodians {
		entropies = append(entropies, d.entropies[custodian.Name])
	}
	k.mu.Unlock()
	secret, err := ceremony.HashToSecret(d.random, entropies, ceremony.EntropyTranscript(c))
	if err != nil {
		return fsm.Deal{}, err
	}
	defer secret.Wipe()
	master, err := hsm.DeriveMaster(secret, c.Roster.ClusterID, firstGeneration)
	if err != nil {
		return fsm.Deal{}, err
	}
	defer master.Wipe()
	check, err := master.Check()
	if err != nil {
		return fsm.Deal{}, err
	}
	backup, err := ceremony.BackupKey(secret, c.Roster.ClusterID, firstGeneration)
	if err != nil {
		return fsm.Deal{}, err
	}
	shares, commitments, err := ceremony.Deal(secret, int(c.Roster.Threshold), len(c.Roster.Custodians))
	if err != nil {
		return fsm.Deal{}, err
	}
	sealed, err := sealShares(c, shares)
	return fsm.Deal{
		Generation: firstGeneration, Commitments: commitments, Shares: sealed, Check: check.List(),
		Backup: backup.Recipient(), Transcript: ceremony.Transcript(c, commitments, backup.Recipient()),
	}, err
}

func sealShares(c fsm.Ceremony, shares []ceremony.Share) ([]fsm.SealedShare, error) {
	var out []fsm.SealedShare
	for i, custodian := range c.Roster.Custodians {
		info := ceremony.Info{ClusterID: c.Roster.ClusterID, Ceremony: c.ID, Custodian: custodian.Name}
		sealed, err := ceremony.SealShareToCustodian(custodian.Recipient, shares[i], info)
		shares[i].Wipe()
		if err != nil {
			return nil, err
		}
		out = append(out, fsm.SealedShare{Custodian: custodian.Name, Ciphertext: sealed})
	}
	return out, nil
}

// Ceremonies returns those of a purpose ("": all) that the state keeps, the oldest first.
func (k *Keeper) Ceremonies(ctx context.Context, c policy.Principal, p fsm.Purpose) ([]fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	return s.Ceremonies().All(p), s.Applied(), nil
}

// Ceremony returns one ceremony, or the latest of a purpose ("" for any).
func (k *Keeper) Ceremony(ctx context.Context, c policy.Principal, id fsm.CeremonyID, p fsm.Purpose) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	found, ok := s.Ceremonies().Latest(p)
	if id != "" {
		found, ok = s.Ceremonies().Get(id)
	}
	if !ok {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w; the first is started with: conclave ceremony generate --threshold K --custodian FILE.pub …", control.ErrNoCeremony)
	}
	return found, s.Applied(), nil
}
