package custodian

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Opening is what an administrator says of the genesis.
type Opening struct {
	Threshold  uint32
	Custodians []fsm.Custodian
	TTL        time.Duration // 0: the cluster's default
	Exception  string        // see fsm.Roster
}

// StartGenesis opens the ceremony. The caller needs an administrator's certificate.
func StartGenesis(ctx context.Context, api vaultpb.CeremoniesClient, o Opening) (*vaultpb.Ceremony, error) {
	in := &vaultpb.StartGenesisRequest{RequestId: newRequestID(), Threshold: o.Threshold, Custodians: each(o.Custodians, rosters.CustodianMessage), Exception: o.Exception}
	if o.TTL > 0 {
		in.Ttl = durationpb.New(o.TTL)
	}
	reply, err := api.StartGenesis(ctx, in)
	if kind.Of(err) == kind.AlreadyExists {
		return nil, Advised(err, "to replace a custodian or a lost share: conclave help custodians")
	}
	if err != nil {
		return nil, fmt.Errorf("opening the ceremony: %w", err)
	}
	started := rosters.Of(reply.GetCeremony().GetRoster())
	if !slices.EqualFunc(started.Custodians, o.Custodians, fsm.Custodian.Equal) || started.Threshold != o.Threshold {
		return nil, fmt.Errorf("%w: the ceremony was started with other custodians or another threshold", ErrShown)
	}
	return reply.GetCeremony(), nil
}

// expiryGrace is how long after a ceremony's end by this machine's clock the program still waits: clocks differ, and the log's
// time is what counts.
const expiryGrace = time.Minute

// Genesis takes part in the open genesis ceremony as each of the holders, until it is done: commit, reveal, verify and store the
// share, acknowledge. Called again after an interruption, it goes on.
func Genesis(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, o Options, say Progress) (*vaultpb.Ceremony, error) {
	g := &dealing{talk: newTalk(api, o, say)}
	shown, err := g.look(ctx)
	if err != nil {
		return nil, err
	}
	g.first = CeremonyOf(shown)
	for _, h := range holders {
		g.participants = append(g.participants, newParticipant(h))
	}
	if err := g.check(holders); err != nil {
		return nil, err
	}
	if g.first.Phase != fsm.PhaseDone { // else nothing is signed any more
		if err := g.agree(ctx); err != nil {
			return nil, err
		}
	}
	if shown, err = g.run(ctx, shown); err != nil || shown.GetPhase() != string(fsm.PhaseDone) {
		return shown, err
	}
	done := CeremonyOf(shown)
	if warning := ClassicalWarning(done); warning != "" {
		g.say.sayf("%s", warning)
	}
	return shown, g.finish(ctx, done)
}

// dealing is one program's part in a ceremony that deals shares.
type dealing struct {
	talk
	first        fsm.Ceremony   // as it was shown at the start
	participants []*participant // who get a share
	before       *standing      // with the shares that are replaced; nil in a genesis
	givers       []*Holder      // present custodians who have not given theirs yet
	drawn        [32]byte       // the entropy transcript, fixed before anything is revealed
	acted        bool           // in the latest step
	told         string         // what it was last said to wait for
	toldAt       time.Time
}

// look reads the ceremony: the latest genesis, then the one that this program takes part in.
func (g *dealing) look(ctx context.Context) (*vaultpb.Ceremony, error) {
	in := &vaultpb.GetCeremonyRequest{Id: string(g.first.ID)}
	if in.Id == "" {
		in.Purpose = string(fsm.PurposeGenesis)
	}
	reply, err := persist(ctx, g.talk, g.api.GetCeremony, in)
	if err != nil {
		return nil, fmt.Errorf("reading the ceremony: %w", err)
	}
	return reply.GetCeremony(), nil
}

// check decides whether to take part at all.
func (g *dealing) check(holders []*Holder) error {
	c, r := g.first, g.first.Roster
	hash := fsm.Fingerprint(fsm.RosterHash(r))
	switch {
	case c.Purpose != fsm.PurposeGenesis || c.ID == "" || len(c.Nonce) == 0 || len(c.DealerCommitment) != 32:
		return fmt.Errorf("%w: not a complete ceremony for a master key", ErrShown)
	case r.Version != 1 || r.Previous != [32]byte{} || r.ClusterID == "" || r.Threshold < 1 || int(r.Threshold) > len(r.Custodians) || r.Restart != 0 || r.Dealing != "" || r.Generation != 0:
		return fmt.Errorf("%w: the roster is not the first of a cluster", ErrShown)
	}
	if err := g.vetted(r); err != nil {
		return err
	}
	if _, err := rosterNode(r, c.Dealer); err != nil {
		return err
	}
	for _, h := range holders {
		if err := ceremony.CheckMember(r, h.Public()); err != nil && c.Phase == fsm.PhaseDone {
			return fmt.Errorf("%w; the master key already exists. To unseal the cluster: conclave unseal. To replace a custodian: conclave "+
				"ceremony change-custodians", err)
		} else if err != nil {
			return err
		}
		if pinned, ok := h.Pinned(r.ClusterID); ok && pinned != hash {
			return fmt.Errorf("%w: %s is a custodian of cluster %s already, under roster %x", ceremony.ErrPin, h.Name(), r.ClusterID, pinned)
		}
	}
	return g.ready()
}

// vetted checks the roster that is to be signed: people read its names to each other. Cards pass through other hands, so each custodian's program looks at what his own says.
func (g *dealing) vetted(r fsm.Roster) error {
	if err := fsm.ValidRoster(r); err != nil {
		return fmt.Errorf("%w: %w", ErrShown, err)
	}
	if hash := fsm.RosterHash(r); g.o.Roster != "" && !ceremony.IsFingerprint(g.o.Roster, hash) {
		return fmt.Errorf("%w: the ceremony has the words %q, expected %q", ErrShown, ceremony.Words(hash, " "), g.o.Roster)
	}
	for _, p := range g.participants {
		own := p.Public()
		if slices.ContainsFunc(r.Custodians, func(c fsm.Custodian) bool {
			return c.Equal(own) && own.Declared != fsm.Declaration{} && c.Declared != own.Declared
		}) {
			return fmt.Errorf("%w: somebody has changed the name, organisation or superior on the card of %s. Tell the other "+
				"custodians to say no", ErrShown, own.Name)
		}
	}
	return nil
}

// agreed reports that a custodian has said yes to a roster, before an interruption.
func agreed(h *Holder, r fsm.Roster) bool {
	hash := fsm.RosterHash(r)
	return slices.ContainsFunc(h.Shares(), func(s ceremony.StoredShare) bool { return s.Roster == hash }) || slices.ContainsFunc(r.Signatures, func(s fsm.RosterSignature) bool {
		return ceremony.VerifySignature(h.Public().SigningKey, fsm.RosterMessage(hash), s.Signature) == nil
	})
}

// ready says before any question whether ceremony and files allow it to go on.
func (g *dealing) ready() error {
	c := g.first
	switch c.Phase {
	case fsm.PhaseAborted:
		return aborted(c)
	case fsm.PhaseDone:
		return nil
	}
	for _, p := range g.participants {
		if err := p.goesOn(c); err != nil {
			return fmt.Errorf("custodian %s: %w", p.Name(), err)
		}
	}
	return g.expired(c)
}

func aborted(c fsm.Ceremony) error {
	if n := len(c.Steps); n > 0 && c.Steps[n-1].Who != fsm.Lapsed { // the reason is somebody's word
		c.Reason += " (says " + cmp.Or(fsm.Actor(c.Steps[n-1].Who).Name(), c.Steps[n-1].Who) + ")"
	}
	if c.Purpose.Changes() && c.Deal != nil {
		return fmt.Errorf("%w: ceremony %s was aborted: %s. Its shares are not in force, but they were already dealt, and any %d of %s "+
			"can recover the master key with them; to prevent that: conclave ceremony rotate-master",
			ErrCeremony, c.ID, c.Reason, c.Roster.Threshold, CustodianNames(c.Roster))
	}
	return fmt.Errorf("%w: ceremony %s was aborted: %s; %s can open another one", ErrCeremony, c.ID, c.Reason, opener(c))
}

// opener is who opens and ends a ceremony of this kind.
func opener(c fsm.Ceremony) string {
	if c.Purpose.Changes() {
		return "the custodian who began it"
	}
	return "an administrator"
}

// agree has a person look before anything is signed. Who opened the ceremony chose the cards and let the machines join: he may have added his own, or put a card in the place of
// somebody else's, who then cannot take part and sees other words or none. What counts stands in the last question itself: with it on the screen people read the right lines to each other.
func (g *dealing) agree(ctx context.Context) error {
	r := g.first.Roster
	if g.o.Roster != "" || g.o.Confirm == nil || !slices.ContainsFunc(g.participants, func(p *participant) bool { return !agreed(p.Holder, r) }) {
		g.say.lines(describe(r, "\n"+introduce(r.Custodians)) + "\n")
		return nil
	}
	question := func(people string) string {
		return "Nothing is signed yet. This is the ceremony for a new master key:\n\n" + describe(r, people) + "\n\n" + compareWords
	}
	last, err := g.fitted(ctx, question, r.Custodians)
	if err != nil {
		return err
	}
	if err = g.asks(ctx, last, g.still); err == nil {
		g.say.sayf("Thank you. Write the words down: you need them to verify the minutes.")
	}
	return err
}

// compareWords is the question before shares are dealt.
const compareWords = "Each of these people, and somebody at each node (" + wordsAtNode + "), must read you the same words, " +
	"in person or by telephone. Are these the right people, and did all read the same words?"

// wordsAtNode names the commands that show the words on a node's machine.
const wordsAtNode = "systemctl status conclave, or conclave health"

// fitted returns a question with the cards of some people in it. If that is more than a screen, it asks about the cards first, a few at a time.
func (g *dealing) fitted(ctx context.Context, question func(people string) string, people []fsm.Custodian) (string, error) {
	if whole := question("\n" + introduce(people)); g.o.Rows == nil || g.o.Rows(whole) < screenRows {
		return whole, nil
	}
	for some := range slices.Chunk(people, 5) {
		if err := g.asks(ctx, "Among the custodians are:\n\n"+introduce(some)+"\nAre these the right people?", g.still); err != nil {
			return "", err
		}
	}
	return question(" " + CustodianNames(fsm.Roster{Custodians: people}) + "\n"), nil
}

// describe says what custodians agree on when they sign the first roster: all of it, in few lines.
func describe(r fsm.Roster, people string) string {
	need := fmt.Sprintf("any %d of them can unseal the cluster", r.Threshold)
	if int(r.Threshold) == len(r.Custodians) {
		need = fmt.Sprintf("all %d are needed to unseal the cluster: if one identity file is lost, every key is lost permanently", r.Threshold)
	}
	return fmt.Sprintf("  Custodians:%s  Threshold: %s\n  Nodes: %s\n%s  Words:%s", people, need, NodeNames(r), excuse(r), WordsOf(r))
}

// still says whether the ceremony is open and has the same content as when it was shown first.
func (g *dealing) still(ctx context.Context, t talk) error {
	now := dealing{talk: t, first: g.first, participants: g.participants}
	shown, err := now.look(ctx)
	if err != nil {
		return err
	}
	c := CeremonyOf(shown)
	if c.Phase == fsm.PhaseAborted {
		return ended(string(c.ID), c.Reason)
	}
	return cmp.Or(now.unchanged(c), now.expired(c))
}

// missing says for whom the people here wait; empty: for nobody else.
func (g *dealing) missing(c fsm.Ceremony) string {
	if c.Phase == fsm.PhaseShares && g.before != nil {
		present := g.before.current()
		need := int(present.Threshold) - len(c.Roster.Signatures)
		present.Custodians = slices.DeleteFunc(slices.Clone(present.Custodians), func(who fsm.Custodian) bool { return signedBy(c.Roster, who.Name) })
		return fmt.Sprintf("%d more of %s", need, CustodianNames(present))
	}
	var names []string
	for _, who := range c.Roster.Custodians {
		if slices.ContainsFunc(g.participants, func(p *participant) bool { return p.Name() == who.Name }) {
			continue
		}
		entry, committed := EntryOf(c, who.Name)
		if !committed || c.Phase == fsm.PhaseReveal && !entry.Revealed || c.Phase == fsm.PhaseAcknowledge && !entry.Acknowledged {
			names = append(names, string(who.Name))
		}
	}
	return strings.Join(names, ", ")
}

func signedBy(r fsm.Roster, who fsm.CustodianName) bool {
	return slices.ContainsFunc(r.Signatures, func(s fsm.RosterSignature) bool { return s.Custodian == who })
}

// NodeNames lists a roster's nodes for people.
func NodeNames(r fsm.Roster) string {
	names := make([]string, len(r.Nodes))
	for i, n := range r.Nodes {
		names[i] = string(n.ID)
	}
	return strings.Join(names, ", ")
}

func rosterNode(r fsm.Roster, node fsm.NodeID) (fsm.RosterNode, error) {
	i := slices.IndexFunc(r.Nodes, func(n fsm.RosterNode) bool { return n.ID == node })
	if i < 0 {
		return fsm.RosterNode{}, fmt.Errorf("%w: node %q is not in the roster", ErrShown, node)
	}
	return r.Nodes[i], nil
}

// run does what each phase asks, until the ceremony is done or, with NoWait, waits for others.
func (g *dealing) run(ctx context.Context, shown *vaultpb.Ceremony) (_ *vaultpb.Ceremony, err error) {
	for {
		c := CeremonyOf(shown)
		if err := g.unchanged(c); err != nil {
			return nil, err
		}
		if c.Phase == fsm.PhaseDone {
			return shown, nil
		}
		g.acted = false
		if err := cmp.Or(g.step(ctx, c), g.expired(c)); err != nil {
			return nil, err
		}
		if waits := g.missing(c); len(g.participants) == 0 || !g.acted && waits != "" && g.o.NoWait {
			return shown, nil
		} else if !g.acted && waits != "" {
			g.wait(c, waits)
		}
		if !g.acted {
			if err := g.o.Pause(ctx); err != nil {
				return nil, fmt.Errorf("waiting in phase %s of ceremony %s; nothing is lost, and the same command resumes it: %w",
					c.Phase, c.ID, err)
			}
		}
		if shown, err = g.look(ctx); err != nil {
			return nil, err
		}
	}
}

// remindEvery is how often a program that waits says so again.
const remindEvery = 5 * time.Minute

// wait says who is waited for, and how long.
func (g *dealing) wait(c fsm.Ceremony, who string) {
	now := g.o.Now()
	if who == g.told && now.Sub(g.toldAt) < remindEvery {
		return
	}
	g.say.sayf("waiting for %s, %s", who, TimeLeft(c, now))
	if g.told == "" {
		g.say.sayf("if you must leave, nothing is lost: run the same command to resume")
	}
	g.told, g.toldAt = who, now
}

// unchanged: what was checked at the start must be what is signed, sealed to and acknowledged later.
func (g *dealing) unchanged(c fsm.Ceremony) error {
	f := g.first
	same := c.ID == f.ID && c.Purpose == f.Purpose && bytes.Equal(c.Nonce, f.Nonce) && c.Dealer == f.Dealer &&
		bytes.Equal(c.DealerCommitment, f.DealerCommitment) && fsm.RosterHash(c.Roster) == fsm.RosterHash(f.Roster)
	if !same {
		return fmt.Errorf("%w: ceremony %s changed while in progress", ErrShown, f.ID)
	}
	return nil
}

// step does what the phase asks of each of the people here.
func (g *dealing) step(ctx context.Context, c fsm.Ceremony) error {
	switch c.Phase {
	case fsm.PhaseAborted:
		return aborted(c)
	case fsm.PhaseShares:
		if g.before == nil {
			return fmt.Errorf("%w: a genesis ceremony does not accept shares", ErrShown)
		}
		for ; len(g.givers) > 0; g.givers = g.givers[1:] {
			if h := g.givers[0]; !signedBy(c.Roster, h.Name()) {
				if err := g.consent(ctx, c, h); err != nil {
					return fmt.Errorf("custodian %s: %w", h.Name(), err)
				}
				g.acted = true
			}
		}
	case fsm.PhaseCommit:
		return g.each(func(p *participant) error { return g.commit(ctx, c, p) })
	case fsm.PhaseReveal:
		if err := g.fix(c); err != nil {
			return err
		}
		return g.each(func(p *participant) error { return g.reveal(ctx, c, p) })
	case fsm.PhaseAcknowledge:
		return g.each(func(p *participant) error { return g.acknowledge(ctx, c, p) })
	}
	return nil
}

// fix remembers what is about to be revealed to: commitments that change afterwards were chosen with knowledge of the others'.
func (g *dealing) fix(c fsm.Ceremony) error {
	drawn := ceremony.EntropyTranscript(c)
	if g.drawn != [32]byte{} && g.drawn != drawn {
		return fmt.Errorf("%w: commitments changed after the reveal began", ErrShown)
	}
	g.drawn = drawn
	return nil
}

func (g *dealing) each(act func(*participant) error) error {
	for _, p := range g.participants {
		if err := act(p); err != nil {
			return fmt.Errorf("custodian %s: %w", p.Name(), err)
		}
	}
	return nil
}

func (g *dealing) expired(c fsm.Ceremony) error {
	if c.Phase != fsm.PhaseDone && g.o.Now().After(c.ExpiresAt.Time().Add(expiryGrace)) {
		return fmt.Errorf("%w: ceremony %s expired at %s without %s; %s can open another one",
			ErrCeremony, c.ID, c.ExpiresAt, cmp.Or(g.missing(c), "the node that deals the shares"), opener(c))
	}
	return nil
}

// finish pins the roster once it is seen in force, with every custodian's signature.
func (g *dealing) finish(ctx context.Context, c fsm.Ceremony) error {
	chain, err := g.chain(ctx)
	if err != nil {
		return err
	}
	if fsm.RosterHash(chain[0]) != fsm.RosterHash(g.first.Roster) {
		return fmt.Errorf("%w: the current roster is not from ceremony %s", ErrShown, c.ID)
	}
	for _, p := range g.participants {
		if err := p.holds(c); err != nil {
			return fmt.Errorf("custodian %s: %w", p.Name(), err)
		}
		if err := p.CheckPin(chain[0].ClusterID, chain); err != nil {
			return err
		}
		if err := p.follow(chain); err != nil {
			return err
		}
	}
	return nil
}

// chain reads the rosters; a node that has not applied the last entry yet is asked again.
func (g *dealing) chain(ctx context.Context) ([]fsm.Roster, error) {
	for {
		reply, err := persist(ctx, g.talk, g.api.GetRosters, &vaultpb.GetRostersRequest{})
		if err != nil {
			return nil, fmt.Errorf("reading the rosters: %w", err)
		}
		if len(reply.GetRosters()) > 0 {
			chain := each(reply.GetRosters(), rosters.Of)
			return chain, verifyChain(chain)
		}
		if err := g.o.Pause(ctx); err != nil {
			return nil, fmt.Errorf("waiting for the roster: %w", err)
		}
	}
}
