package seal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// gathering is the shares that this node holds for the open unseal ceremony, in memory only.
type gathering struct {
	ceremony fsm.CeremonyID
	shares   map[fsm.CustodianName]ceremony.Share
}

func (g *gathering) reset(id fsm.CeremonyID) {
	for _, s := range g.shares {
		s.Wipe()
	}
	*g = gathering{ceremony: id, shares: map[fsm.CustodianName]ceremony.Share{}}
}

// StartUnseal opens the unseal ceremony on a custodian's signed request, or returns the open one.
func (k *Keeper) StartUnseal(ctx context.Context, c policy.Principal, id fsm.RequestID, who fsm.CustodianName, nonce, signature []byte) (fsm.Ceremony, uint64, error) {
	cmd := fsm.StartUnseal{ID: fsm.CeremonyID(uuid.NewString()), Nonce: nonce, Custodian: who, Signature: signature, TTL: DefaultCeremony}
	return k.WriteCeremony(ctx, c, id, []any{who, nonce}, cmd)
}

// deliveredShare is a custodian's share on its way to one node, sealed to it, with the whole signed bundle that it is part of.
type deliveredShare struct {
	Ceremony  fsm.CeremonyID       `cbor:"ceremony"`
	Custodian fsm.CustodianName    `cbor:"custodian"`
	Bundle    []ceremony.NodeShare `cbor:"bundle"`
	Signature []byte               `cbor:"signature"`
}

// ShareVerdict is what one node says of a share.
type ShareVerdict struct {
	Node     fsm.NodeID `cbor:"node"`
	Accepted bool       `cbor:"accepted"`
	Unsealed bool       `cbor:"unsealed"`
	Have     int        `cbor:"have"`
	Need     int        `cbor:"need"`
	Reason   string     `cbor:"reason,omitempty"`
}

// maxBundle bounds a bundle: as many parts as a cluster has nodes.
const maxBundle = 64

// SubmitShare checks this node's own part of a custodian's bundle first, so that a wrong share is refused at once, then relays the others, which
// this node cannot read, to present members only. Nodes that do not answer are named in their verdicts; they are no error. A node that is not
// in the roster has no part, and relays all the same.
func (k *Keeper) SubmitShare(ctx context.Context, c policy.Principal, id fsm.CeremonyID, who fsm.CustodianName, bundle []ceremony.NodeShare, signature []byte) ([]ShareVerdict, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return nil, err
	}
	if len(bundle) == 0 || len(bundle) > maxBundle {
		return nil, fmt.Errorf("%w: a bundle of %d shares, 1 to %d", control.ErrInvalid, len(bundle), maxBundle)
	}
	d := deliveredShare{Ceremony: id, Custodian: who, Bundle: bundle, Signature: signature}
	m, roster, err := k.openUnseal(s, d) // first, so that a forged bundle is relayed to nobody
	if err != nil {
		return nil, err
	}
	var first ShareVerdict
	var inconsistent error // this node has kept the share, so the others need it too
	if d.has(k.plane.Node) && mayReceive(s, roster, k.plane.Node) == nil {
		if first, err = k.receiveShare(ctx, d); errors.Is(err, ceremony.ErrInconsistent) {
			inconsistent = err
		} else if err != nil {
			return nil, err
		}
	}
	verdicts := make([]ShareVerdict, len(bundle))
	var wg sync.WaitGroup
	for i, part := range bundle {
		if part.Node == first.Node {
			verdicts[i] = first
			continue
		}
		wg.Go(func() { verdicts[i] = k.relay(ctx, s, m, roster, part.Node, d) })
	}
	wg.Wait()
	if inconsistent != nil {
		return nil, inconsistent
	}
	k.AwaitAuthority(ctx, k.plane.Patience(firstAuthorityWait, 4))
	return verdicts, nil
}

// firstAuthorityWait is shorter than a client waits for one node. Making the authority takes two entries of the log.
const firstAuthorityWait = 3 * time.Second

// AwaitAuthority waits for the vault's first authority, which follows the first unseal, for no longer than limit. At any other time it returns at once.
func (k *Keeper) AwaitAuthority(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, _ = k.plane.Replica.WaitFor(ctx, func(s *fsm.State) bool { // if it does not come, the node that makes it logs why
		return s.Cluster().Authority.Key != "" || !slices.ContainsFunc(s.Nodes(), func(n fsm.Node) bool { return n.UnsealedAt != 0 })
	})
}

func (d deliveredShare) has(node fsm.NodeID) bool {
	return slices.ContainsFunc(d.Bundle, func(n ceremony.NodeShare) bool { return n.Node == node })
}

// relay hands a bundle to another node, and says what became of it.
func (k *Keeper) relay(ctx context.Context, s *fsm.State, m fsm.Master, roster fsm.Roster, to fsm.NodeID, d deliveredShare) ShareVerdict {
	err := mayReceive(s, roster, to)
	if err == nil {
		var answer ShareVerdict
		if answer, err = control.Ask[ShareVerdict](ctx, k.plane, to, kindShare, d); err == nil {
			answer.Node = to
			return answer
		}
	}
	answer := ShareVerdict{Node: to, Reason: err.Error()}
	if errors.Is(err, control.ErrShare) { // it answered, and refused
		answer.Need = int(m.Threshold)
	}
	return answer
}

// mayReceive says why a node is given no share: it is no member any more, or has another key than the custodians signed. That is nobody's
// fault who brings one.
func mayReceive(s *fsm.State, roster fsm.Roster, node fsm.NodeID) error {
	n, member := s.Node(node)
	switch {
	case control.Enrolled(s, roster, node):
		return nil
	case n.Witness:
		return fmt.Errorf("%w: node %s is a witness and never gets a share", control.ErrCeremony, node)
	case !member:
		return fmt.Errorf("%w: node %s is not a member of the cluster, so it gets no share", control.ErrCeremony, node)
	default:
		return fmt.Errorf("%w: roster version %d does not list node %s with its present key, so it gets no share; custodians "+
			"admit it with: %s", control.ErrCeremony, roster.Version, node,
			suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(node)))
	}
}

// receiveShare is each node's side: check, record the verdict, and unseal with the last share that was needed. A share that does
// not verify is recorded as refused, with its custodian's name, and is an error.
func (k *Keeper) receiveShare(ctx context.Context, d deliveredShare) (ShareVerdict, error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return ShareVerdict{}, err
	}
	m, roster, err := k.openUnseal(s, d)
	if err != nil {
		return ShareVerdict{}, err
	}
	if err := mayReceive(s, roster, k.plane.Node); err != nil {
		return ShareVerdict{}, err
	}
	if !d.has(k.plane.Node) { // the relay's fault, and not the custodian's
		return ShareVerdict{}, fmt.Errorf("%w: the bundle has no share for node %s", control.ErrInvalid, k.plane.Node)
	}
	k.NoticeLoss()
	verdict := ShareVerdict{Node: k.plane.Node, Need: int(m.Threshold)}
	open, _ := s.Ceremonies().Open(fsm.PurposeUnseal)
	if open.ID != d.Ceremony && !k.hasAll(s) { // this node's own report may have ended it, and be waiting for its answer
		if err := k.unsealing.Acquire(ctx, 1); err != nil {
			return ShareVerdict{}, fmt.Errorf("waiting for an unseal that is under way: %w", err)
		}
		k.unsealing.Release(1)
	}
	if k.hasAll(s) {
		verdict.Accepted, verdict.Unsealed, verdict.Have = true, true, verdict.Need
		return verdict, nil
	}
	if open.ID != d.Ceremony { // whoever relayed the bundle may have kept it
		return verdict, fmt.Errorf("%w: ceremony %s has ended, and node %s was sealed since or was not in it; give the share again: "+
			"conclave unseal --identity FILE", control.ErrCeremony, d.Ceremony, k.plane.Node)
	}
	share, reason := openShare(k.cfg.Token, k.plane.Node, k.cfg.Mode, s, m, roster, d)
	if reason != "" {
		err := k.recordVerdict(ctx, fsm.RecordShareVerdict{Ceremony: d.Ceremony, Custodian: d.Custodian, Node: k.plane.Node, Reason: reason})
		return verdict, errors.Join(fmt.Errorf("%w: the share of custodian %s on node %s: %s", control.ErrShare, d.Custodian, k.plane.Node, reason), err)
	}
	verdict.Have, err = k.gather(ctx, s, m, d, share)
	verdict.Accepted, verdict.Unsealed = err == nil, k.hasMaster(k.plane.State())
	return verdict, err
}

// hasMaster reports whether this process is unsealed with the generation in force.
func (k *Keeper) hasMaster(s *fsm.State) bool {
	return k.Unsealed(s) == nil && k.generation.Load() >= s.Cluster().MasterGeneration
}

// hasAll reports whether shares would give this node nothing: neither a master nor a restart key.
func (k *Keeper) hasAll(s *fsm.State) bool { return k.hasMaster(s) && !k.restarts.wanted(s) }

// maxVerdicts is how often a node records that it accepted one custodian's share in one ceremony, and how often that it refused it. More would only fill the log.
const maxVerdicts = 16

// verdicts counts those of the latest ceremony.
type verdicts struct {
	mu       sync.Mutex
	ceremony fsm.CeremonyID
	count    map[fsm.RecordShareVerdict]int
}

func (v *verdicts) add(c fsm.RecordShareVerdict) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.ceremony != c.Ceremony {
		v.ceremony, v.count = c.Ceremony, map[fsm.RecordShareVerdict]int{}
	}
	c.Reason = ""
	v.count[c]++
	return v.count[c]
}

// recordVerdict puts a verdict into the log, unless that has enough of its kind. An acceptance after a refusal always goes there: the unseal rests on it.
func (k *Keeper) recordVerdict(ctx context.Context, c fsm.RecordShareVerdict) error {
	open, _ := k.plane.State().Ceremonies().Get(c.Ceremony)
	accepted := slices.ContainsFunc(open.Verdicts, func(v fsm.ShareVerdict) bool { return v.Custodian == c.Custodian && v.Node == c.Node && v.Accepted })
	if k.verdicts.add(c) > maxVerdicts && (accepted || !c.Accepted) && k.plane.Now().Before(open.ExpiresAt.Time()) { // after its end the log refuses it
		return nil
	}
	_, err := k.plane.Report(ctx, c)
	return err
}

// openUnseal checks that the ceremony was not aborted and that the bundle is signed by the custodian it names.
func (k *Keeper) openUnseal(s *fsm.State, d deliveredShare) (fsm.Master, fsm.Roster, error) {
	c, found := s.Ceremonies().Get(d.Ceremony)
	m, mastered := s.Master()
	roster, _ := s.Roster()
	switch {
	case !mastered:
		return m, roster, fmt.Errorf("%w: there is no master key yet; generate one with: conclave ceremony host", control.ErrCeremony)
	case !found || c.Purpose != fsm.PurposeUnseal:
		return m, roster, fmt.Errorf("%w: there is no unseal ceremony %q", control.ErrCeremony, d.Ceremony)
	case c.Phase == fsm.PhaseAborted:
		return m, roster, fmt.Errorf("%w: ceremony %s was aborted: %s", control.ErrCeremony, c.ID, c.Reason)
	}
	return m, roster, d.signed(roster)
}

// signed checks that the bundle is signed by the custodian it names.
func (d deliveredShare) signed(roster fsm.Roster) error {
	place, err := ceremony.Place(roster, d.Custodian)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrShare, err)
	}
	if err := ceremony.VerifyBundle(roster.Custodians[place-1].SigningKey, d.Ceremony, d.Custodian, d.Bundle, d.Signature); err != nil {
		return fmt.Errorf("%w: custodian %s: %w", control.ErrShare, d.Custodian, err)
	}
	return nil
}

// openShare opens and verifies this node's part. The reason is for the log.
func openShare(
	token hsm.Token, node fsm.NodeID, mode Mode, s *fsm.State, m fsm.Master, roster fsm.Roster, d deliveredShare,
) (ceremony.Share, string) {
	own := slices.IndexFunc(d.Bundle, func(n ceremony.NodeShare) bool { return n.Node == node })
	info := ceremony.Info{ClusterID: s.Cluster().ID, Ceremony: d.Ceremony, Node: node, Custodian: d.Custodian, Purpose: ceremony.PurposeShare}
	exchange, reason := loadDecryptionKey(token, m.IsPostQuantum())
	if reason != "" {
		return ceremony.Share{}, reason
	}
	clear1, reason := openSealed(exchange, info, d.Bundle[own].Sealed, mode)
	if reason != "" {
		return ceremony.Share{}, reason
	}
	defer clear(clear1)
	share, err := ceremony.DecodeShare(clear1)
	if err != nil {
		return ceremony.Share{}, "it is malformed"
	}
	place, _ := ceremony.Place(roster, d.Custodian)
	if share.Number != place || share.Verify(m.Commitments, int(m.Threshold)) != nil {
		share.Wipe()
		return ceremony.Share{}, "it does not verify against the commitments in force"
	}
	return share, ""
}

// gather records and keeps a verified share, and unseals when there are enough. One at a time, so that the last share unseals once.
func (k *Keeper) gather(ctx context.Context, s *fsm.State, m fsm.Master, d deliveredShare, share ceremony.Share) (int, error) {
	if err := k.unsealing.Acquire(ctx, 1); err != nil {
		share.Wipe()
		return 0, fmt.Errorf("another unseal is under way and did not end in time; custodian %s must submit the share again if node %s is still sealed: %w", d.Custodian, k.plane.Node, err)
	}
	defer k.unsealing.Release(1)
	k.noticeLossLocked()
	if k.hasAll(k.plane.State()) { // meanwhile
		share.Wipe()
		return int(m.Threshold), nil
	}
	// Under the lock: a verdict that follows the report of an unseal says that the node was sealed again, and keeps the ceremony open.
	if err := k.recordVerdict(ctx, fsm.RecordShareVerdict{Ceremony: d.Ceremony, Custodian: d.Custodian, Node: k.plane.Node, Accepted: true}); err != nil {
		share.Wipe()
		return 0, err
	}
	if k.gathering.ceremony != d.Ceremony {
		k.gathering.reset(d.Ceremony)
	}
	if old, again := k.gathering.shares[d.Custodian]; again {
		old.Wipe()
	}
	k.gathering.shares[d.Custodian] = share
	have := len(k.gathering.shares)
	if have < int(m.Threshold) {
		return have, nil
	}
	if err := k.unsealWith(ctx, s, m, d.Ceremony); errors.Is(err, ceremony.ErrInconsistent) {
		return int(m.Threshold) - 1, err // all shares stay: they open nothing, and any of them may fit the next one
	} else if err != nil {
		// The others were told that their part is done, so their shares stay. This one comes again: too few wait here to open the master.
		share.Wipe()
		delete(k.gathering.shares, d.Custodian)
		return have - 1, err
	}
	k.gathering.reset(d.Ceremony)
	return have, nil
}

// Rosters is the chain that a custodian's program follows, and the public half of the master.
type Rosters struct {
	ClusterID string
	Chain     []fsm.Roster
	Members   []fsm.RosterNode // now, with the keys that they have now, by this node's word alone
	Nodes     []fsm.Node       // for their hybrid keys
	Master    fsm.Master
	Mastered  bool
	Drills    []fsm.Drill
	Rotation  *Progress // nil: the master was never rotated
	Index     uint64
}

// Rosters returns the chain of rosters in force.
func (k *Keeper) Rosters(ctx context.Context, c policy.Principal) (Rosters, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadCeremonies, fsm.Resource{})
	if err != nil {
		return Rosters{}, err
	}
	m, mastered := s.Master()
	return Rosters{ClusterID: s.Cluster().ID, Chain: s.Rosters(), Members: s.Eligible(), Nodes: s.Nodes(), Master: m, Mastered: mastered,
		Drills: s.Ceremonies().Drills(), Rotation: ProgressOf(s), Index: s.Applied()}, nil
}

// StartRoster proposes the next roster version, signed by one custodian.
func (k *Keeper) StartRoster(ctx context.Context, c policy.Principal, id fsm.RequestID, r fsm.Roster, who fsm.CustodianName, signature []byte) (fsm.Ceremony, uint64, error) {
	cmd := fsm.StartRoster{
		ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), Roster: r, TTL: DefaultCeremony, Custodian: who, Signature: signature,
	}
	if err := k.cfg.Token.Random(cmd.Nonce); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.WriteCeremony(ctx, c, id, []any{r, who}, cmd)
}
