package seal

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// DefaultCeremony is how long a ceremony stays open unless its starter says otherwise: people gather within an hour.
const DefaultCeremony = time.Hour

// dealer is this node where it deals shares: in a genesis, for other custodians, or of a new master.
type dealer struct {
	plane      *control.Plane
	deals      *dealCheck
	token      hsm.Token
	mode       Mode
	log        *slog.Logger
	verdicts   verdicts
	publishing atomic.Bool // a deal or an abort is on its way into the log

	mu      sync.Mutex
	dealing map[fsm.CeremonyID]*dealing
}

// dealing is what the dealing node holds of a ceremony, in memory only: a restart aborts the ceremony.
type dealing struct {
	random    []byte
	entropies map[fsm.CustodianName][]byte
	shares    map[fsm.CustodianName]ceremony.Share // of the master in force

	deal *fsm.Deal                            // made once, so that late belongs to the deal that the log has
	late map[fsm.CustodianName]ceremony.Share // the new shares that deal lacks: see fsm.Ceremony.CustodiansWithoutShare
}

func (d *dealing) wipe() {
	d.wipeInputs()
	for _, s := range d.late {
		s.Wipe()
	}
}

// wipeInputs wipes what the deal was made of.
func (d *dealing) wipeInputs() {
	clear(d.random)
	for _, e := range d.entropies {
		clear(e)
	}
	for _, s := range d.shares {
		s.Wipe()
	}
}

// StartGenesis opens the genesis ceremony with this node as the dealing one. Its HSM commits to its random before any custodian
// commits. For exception see fsm.Roster.
func (k *Keeper) StartGenesis(ctx context.Context, c policy.Principal, id fsm.RequestID, threshold uint32, custodians []fsm.Custodian, ttl time.Duration, exception string) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.StartGenesis{}), fsm.Resource{})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.startDealing(ctx, c, id, []any{threshold, custodians, ttl, exception}, func(d opening) fsm.Command {
		return fsm.StartGenesis{
			ID: d.id, Nonce: d.nonce, Dealer: k.plane.Node, DealerBoot: k.plane.Boot, DealerCommitment: d.commitment, TTL: cmp.Or(ttl, DefaultCeremony),
			Roster: fsm.Roster{Version: 1, ClusterID: s.Cluster().ID, Threshold: threshold, Custodians: custodians, Nodes: s.Eligible(), Exception: exception},
		}
	})
}

// opening is what the dealing node says when a ceremony begins.
type opening struct {
	id                fsm.CeremonyID
	nonce, commitment []byte
}

// startDealing draws this node's part, and proposes the command that start makes of it.
func (k *Keeper) startDealing(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, start func(opening) fsm.Command) (fsm.Ceremony, uint64, error) {
	if err := k.publishHybridKey(ctx); err != nil { // custodians encrypt their contributions to it
		return fsm.Ceremony{}, 0, err
	}
	said := opening{id: fsm.CeremonyID(uuid.NewString()), nonce: make([]byte, 32)}
	d := &dealing{random: make([]byte, ceremony.EntropySize), entropies: map[fsm.CustodianName][]byte{}, shares: map[fsm.CustodianName]ceremony.Share{}}
	if err := errors.Join(k.cfg.Token.Random(said.nonce), k.cfg.Token.Random(d.random)); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	commitment := ceremony.DealerCommitment(said.id, said.nonce, k.plane.Node, d.random)
	said.commitment = commitment[:]
	k.dealer.hold(said.id, d)
	started, index, err := k.WriteCeremony(ctx, c, id, asked, start(said))
	var r *control.Refused
	if errors.As(err, &r) || err == nil && started.ID != said.id { // refused, or an earlier request's ceremony
		k.dealer.letGo(said.id) // what is merely unknown is kept: deal looks at the state
	}
	return started, index, err
}

func (k *dealer) hold(id fsm.CeremonyID, d *dealing) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dealing[id] = d
}

func (k *dealer) letGo(id fsm.CeremonyID) {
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
	kindConsent = "consent"
	kindTry     = "try-keys"
	kindBeat    = "restart-beat"
	kindHears   = "restart-hears"
	kindReturn  = "restart-return"
	kindStandIn = "stand-in"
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
	return k.toDealer(ctx, c, id, kindEntropy, deliveredEntropy{id, who, sealed, signature})
}

// toDealer relays something to the node that deals in a ceremony, and returns the ceremony as it is then.
func (k *Keeper) toDealer(ctx context.Context, c policy.Principal, id fsm.CeremonyID, kind string, message any) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	open, found := s.Ceremonies().Get(id)
	if !found || !open.Purpose.Deals() {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w: there is no such ceremony: %q", control.ErrCeremony, id)
	}
	if _, err := control.Ask[struct{}](ctx, k.plane, open.Dealer, kind, message); errors.Is(err, control.ErrUnavailable) {
		return fsm.Ceremony{}, 0, fmt.Errorf("node %s deals the shares, and does not answer; if it is lost, the person who "+
			"started the ceremony aborts it (%s) and starts another: %w", open.Dealer,
			suggest.Command("conclave ceremony abort %s", id), err)
	} else if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.Ceremony(ctx, c, id, "")
}

// dealingNow returns the present state, and a ceremony in which this process deals.
func (k *dealer) dealingNow(ctx context.Context, id fsm.CeremonyID) (*fsm.State, fsm.Ceremony, error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return nil, fsm.Ceremony{}, err
	}
	c, _ := s.Ceremonies().Get(id)
	switch {
	case c.Dealer != k.plane.Node:
		err = fmt.Errorf("%w: node %s does not deal in ceremony %q", control.ErrCeremony, k.plane.Node, id)
	case c.DealerBoot != k.plane.Boot:
		err = fmt.Errorf("%w: node %s was restarted and lost its part of ceremony %s; start another", control.ErrCeremony, c.Dealer, c.ID)
	}
	return s, c, err
}

// receiveEntropy is the dealing node's side: check the value against its commitment and record the finding. Only a value that the
// custodian itself signed can end the ceremony; anybody else's is refused and changes nothing.
func (k *dealer) receiveEntropy(ctx context.Context, e deliveredEntropy) error {
	s, c, err := k.dealingNow(ctx, e.Ceremony)
	if err != nil {
		return err
	}
	if c.Phase != fsm.PhaseReveal {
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
func (k *dealer) takeEntropy(s *fsm.State, c fsm.Ceremony, e deliveredEntropy) (bool, string) {
	info := ceremony.Info{ClusterID: s.Cluster().ID, Ceremony: c.ID, Node: k.plane.Node, Custodian: e.Custodian, Purpose: ceremony.PurposeEntropy}
	exchange, reason := loadDecryptionKey(k.token, c.Hybrid())
	if reason != "" {
		return false, reason
	}
	value, err := ceremony.OpenAtNode(exchange, info, e.Sealed)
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
func (k *dealer) followDealing(s *fsm.State) {
	k.forgetDealing(s)
	for _, c := range s.Ceremonies().Dealing(k.plane.Node) {
		switch d := k.dealt(c); {
		case d == nil:
			reason := "the dealing node " + string(k.plane.Node) + " lost its part"
			k.plane.Once(&k.publishing, func(ctx context.Context) { k.abandon(ctx, c.ID, reason) })
		case c.Phase == fsm.PhaseDeal:
			k.plane.Once(&k.publishing, func(ctx context.Context) { k.publish(ctx, s, c, d) })
		case len(newcomersAwaitingShare(c)) > 0:
			k.plane.Once(&k.publishing, func(ctx context.Context) { k.publishLateShare(ctx, c, d) })
		}
	}
}

// dealt returns this process's part of a ceremony in a phase that needs it; nil if it has none, as after a restart. Once the deal
// is published with all shares, nothing of it is needed any more.
func (k *dealer) dealt(c fsm.Ceremony) *dealing {
	if c.Phase == fsm.PhaseAcknowledge && len(c.CustodiansWithoutShare()) == 0 {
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

// forgetDealing wipes this process's part of every ceremony that needs it no more.
func (k *dealer) forgetDealing(s *fsm.State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, d := range k.dealing {
		c, known := s.Ceremonies().Get(id)
		over := c.Phase == fsm.PhaseAcknowledge || c.Phase == fsm.PhaseDone || c.Phase == fsm.PhaseAborted
		if len(c.CustodiansWithoutShare()) > 0 && s.Time().Before(c.ExpiresAt) {
			d.wipeInputs()
		} else if known && over {
			d.wipe()
			delete(k.dealing, id)
		}
	}
}

func (k *dealer) abandon(ctx context.Context, id fsm.CeremonyID, reason string) {
	_, err := k.plane.Report(ctx, fsm.AbortCeremony{Ceremony: id, Reason: reason})
	if err != nil && ctx.Err() == nil {
		k.log.Warn("a failed ceremony is not aborted yet", "ceremony", id, "err", err)
	}
}

// publish deals. If its report stays unanswered, the next look at the state finds the phase where it was and reports again.
func (k *dealer) publish(ctx context.Context, s *fsm.State, c fsm.Ceremony, d *dealing) {
	var err error
	if d.deal == nil { // publishing admits one call at a time
		var deal fsm.Deal
		if deal, err = k.deal(s, c, d); err == nil {
			d.deal = &deal
		}
	}
	if errors.Is(err, ceremony.ErrInconsistent) { // the ceremony takes no further shares, so it would wait until it expires
		k.abandon(ctx, c.ID, "the shares were dealt inconsistently, and those given do not recover the master key; "+
			"other custodians must go first, see: conclave help inconsistent-shares")
		return
	}
	if err == nil {
		_, err = k.plane.Report(ctx, fsm.PublishDeal{Ceremony: c.ID, Boot: k.plane.Boot, Deal: *d.deal})
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("the deal is not published yet", "ceremony", c.ID, "err", err)
	}
}

// deal shares a secret, and forgets it: the one in force, or a new one from everybody's randomness. It exists here, in this process's memory, once: the
// ceremony protects against a bad generator and not against a dishonest dealing node.
func (k *dealer) deal(s *fsm.State, c fsm.Ceremony, d *dealing) (deal fsm.Deal, err error) {
	m, _ := s.Master()
	var secret ceremony.Secret
	if c.Purpose == fsm.PurposeCustodians {
		secret, err = k.presentSecret(m, d)
	} else {
		secret, err = k.newSecret(c, d)
	}
	if err != nil {
		return deal, err
	}
	defer secret.Wipe()
	deal.Generation = max(c.Roster.Generation, 1)
	master, err := hsm.DeriveMaster(secret, c.Roster.ClusterID, deal.Generation)
	if err != nil {
		return deal, err
	}
	defer master.Wipe()
	check, err := master.Check()
	if err != nil {
		return deal, err
	}
	backup, err := ceremony.BackupKey(secret, c.Roster.ClusterID, deal.Generation, c.DealsPostQuantum(m))
	if err != nil {
		return deal, err
	}
	if c.Purpose == fsm.PurposeRotation {
		if deal.Former, err = k.sealFormer(m, d, master); err != nil {
			return deal, err
		}
		signer, err := ceremony.Rewrapper(master)
		if err != nil {
			return deal, err
		}
		deal.Rewrapper = signer.Public().(ed25519.PublicKey)
	}
	split := ceremony.Deal
	if c.DealsPostQuantum(m) {
		split = ceremony.DealPostQuantum
	}
	shares, commitments, err := split(secret, int(c.Roster.Threshold), len(c.Roster.Custodians))
	if err != nil {
		return deal, err
	}
	deal.Commitments, deal.Check, deal.Backup = commitments, check.List(), backup.Recipient()
	deal.Transcript = ceremony.Transcript(c, commitments, deal.Backup)
	deal.Shares, err = k.sealShares(c, d, shares, deal.IsPostQuantum())
	return deal, err
}

func (k *dealer) newSecret(c fsm.Ceremony, d *dealing) (ceremony.Secret, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var entropies [][]byte
	for _, custodian := range c.Roster.Custodians {
		entropies = append(entropies, d.entropies[custodian.Name])
	}
	return ceremony.HashToSecret(d.random, entropies, ceremony.EntropyTranscript(c))
}

// sealShares encrypts the shares to their custodians, and keeps those whose post-quantum recipient is not known yet.
func (k *dealer) sealShares(c fsm.Ceremony, d *dealing, shares []ceremony.Share, postQuantum bool) (out []fsm.SealedShare, _ error) {
	late := map[fsm.CustodianName]ceremony.Share{}
	for i, custodian := range c.Roster.Custodians {
		recipient := custodian.Recipient
		if postQuantum {
			at := slices.IndexFunc(c.Commitments, func(e fsm.EntropyCommitment) bool { return e.Custodian == custodian.Name })
			if recipient = c.Commitments[at].Recipient; recipient == "" {
				late[custodian.Name] = shares[i]
				continue
			}
		}
		sealed, err := sealShare(c, custodian.Name, recipient, shares[i])
		shares[i].Wipe()
		if err != nil {
			return nil, err
		}
		out = append(out, sealed)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if d.late = late; k.dealing[c.ID] != d { // the ceremony has ended meanwhile
		d.wipe()
	}
	return out, nil
}

func sealShare(c fsm.Ceremony, who fsm.CustodianName, recipient string, share ceremony.Share) (fsm.SealedShare, error) {
	sealed, err := ceremony.SealShareToCustodian(recipient, share,
		ceremony.Info{ClusterID: c.Roster.ClusterID, Ceremony: c.ID, Custodian: who})
	return fsm.SealedShare{Custodian: who, Ciphertext: sealed}, err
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
	if _, some := s.Ceremonies().Latest(""); !ok && some {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w is kept; the whole id of each is in: conclave ceremony list", control.ErrNoCeremony)
	}
	if !ok {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w; the first is started with: conclave ceremony generate --threshold K --custodian NAME.card …", control.ErrNoCeremony)
	}
	return found, s.Applied(), nil
}
