package custodian

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Change is what custodians change about themselves, or about the master. Without a reason it is whatever another custodian has begun.
type Change struct {
	NewMaster bool
	Reason    string
	Add       []fsm.Custodian
	Remove    []string
	Threshold uint32 // 0: as it is
	TTL       time.Duration
	Exception string // see fsm.Roster
	// AcceptExposed starts a change even if former custodians can then recover the master key. That is needed while a rotation is
	// stalled or impossible.
	AcceptExposed bool
}

// ErrExposesMaster refuses to start a change after which former custodians hold a threshold of shares.
var ErrExposesMaster = errors.New("this change needs a new master key")

func (c Change) purpose() fsm.Purpose {
	if c.NewMaster {
		return fsm.PurposeRotation
	}
	return fsm.PurposeCustodians
}

// of returns who the custodians are after the change, and how many of them are needed.
func (c Change) of(r fsm.Roster) (all []fsm.Custodian, threshold uint32, err error) {
	all = slices.Clone(r.Custodians)
	for _, name := range c.Remove {
		i := slices.IndexFunc(all, func(who fsm.Custodian) bool { return string(who.Name) == name })
		if i < 0 {
			return nil, 0, badUsage("there is no custodian %s; the custodians are %s", name, CustodianNames(r))
		}
		all = slices.Delete(all, i, i+1)
	}
	for _, card := range c.Add {
		if slices.ContainsFunc(all, func(who fsm.Custodian) bool { return who.Name == card.Name }) {
			return nil, 0, badUsage("%s is a custodian already; to give the same person a new identity file, add: %s", card.Name,
				suggest.Command("--remove %s", suggest.List(card.Name)))
		}
		all = append(all, card)
	}
	slices.SortFunc(all, func(a, b fsm.Custodian) int { return cmp.Compare(a.Name, b.Name) }) // in one order, whatever that of the flags
	if threshold = cmp.Or(c.Threshold, r.Threshold); int(threshold) > len(all) {
		return nil, 0, badUsage("a threshold of %d cannot be met by %d custodians: add one, or give --threshold", threshold, len(all))
	}
	return all, threshold, nil
}

// leadsTo reports whether a ceremony does what was asked for here, to the roster before it.
func (c Change) leadsTo(before fsm.Roster, shown fsm.Ceremony) bool {
	all, threshold, err := c.of(before)
	return err == nil && shown.Motive == c.Reason && shown.Roster.Exception == c.Exception && shown.Roster.Threshold == threshold && slices.Equal(each(all, ceremony.EncodePublic), each(shown.Roster.Custodians, ceremony.EncodePublic))
}

// Changed is where a change stands when this program has done its part.
type Changed struct {
	Ceremony *vaultpb.Ceremony
	Waiting  string            // for whom, while it is open
	Rotation *vaultpb.Rotation // of a new master that is in force
}

// Dialer connects as one of the holders.
type Dialer func(*Holder) (vaultpb.CeremoniesClient, error)

// ChangeShares takes part in a ceremony that deals new shares, and begins it if there is a reason and none is open for it. Present custodians sign and give their shares;
// those of the next roster get theirs. After a rotation these go to the nodes at once. Called again after an interruption, it goes on.
func ChangeShares(ctx context.Context, dial Dialer, holders []*Holder, change Change, o Options, say Progress) (Changed, error) {
	// A newcomer is nobody to the cluster before the ceremony is open, and who leaves is nobody after it.
	api, err := dial(holders[max(0, slices.IndexFunc(holders, func(h *Holder) bool { return len(h.Shares()) > 0 }))])
	if err != nil {
		return Changed{}, err
	}
	f := &changeFlow{dealing: dealing{talk: newTalk(api, o, say)}, change: change}
	shown, err := f.begin(ctx, holders)
	if err != nil {
		return Changed{}, err
	}
	if len(f.participants) > 0 {
		if f.api, err = dial(f.participants[0].Holder); err != nil {
			return Changed{}, err
		}
	} else {
		f.o.NoWait = true
	}
	if shown, err = f.run(ctx, shown); err != nil {
		return Changed{}, err
	}
	out := Changed{Ceremony: shown, Waiting: f.missing(CeremonyOf(shown))}
	if shown.GetPhase() != string(fsm.PhaseDone) || len(f.participants) == 0 {
		return out, nil
	}
	return out, f.afterwards(ctx, &out)
}

// changeFlow is one program's part in such a ceremony.
type changeFlow struct {
	dealing
	change Change
	opened bool // by this program
}

// begin finds or opens the ceremony, and has people agree to it.
func (f *changeFlow) begin(ctx context.Context, holders []*Holder) (*vaultpb.Ceremony, error) {
	s, err := readFresh(ctx, f.talk)
	if err != nil {
		return nil, err
	}
	f.before = &s
	for _, h := range holders {
		if ceremony.CheckMember(s.current(), h.Public()) == nil {
			if _, pinned := h.Pinned(s.clusterID()); !pinned && len(h.Shares()) == 0 {
				continue // a copy without a share: it may get a new one, and decides nothing
			}
			f.givers, err = append(f.givers, h), s.knows(h)
		} else if _, pinned := h.Pinned(s.clusterID()); pinned {
			err = h.CheckPin(s.clusterID(), s.chain)
		}
		if err != nil {
			return nil, err
		}
	}
	shown, err := f.choose(ctx, holders)
	if err != nil {
		return nil, err
	}
	f.first = CeremonyOf(shown)
	for _, h := range holders {
		if absent := ceremony.CheckMember(f.first.Roster, h.Public()); absent == nil {
			f.participants = append(f.participants, newParticipant(h))
		} else if f.first.Phase != fsm.PhaseDone && anothersCard(f.first.Roster, h, holders) {
			return nil, fmt.Errorf("%w: the ceremony has a card under your name, %s, that does not match %s. If you have made a new "+
				"identity, add that file with another --identity. If not, somebody is impersonating you: tell the others to say no",
				ErrShown, h.Name(), h.path)
		} else if !slices.Contains(f.givers, h) && f.first.Phase != fsm.PhaseDone {
			return nil, absent
		}
	}
	if f.first.Phase == fsm.PhaseDone {
		return shown, nil
	}
	if err := cmp.Or(f.follows(), f.ready()); err != nil {
		return nil, err
	}
	return shown, f.agreeToChange(ctx, holders)
}

// anothersCard reports that a roster has a holder's name with a card that is of none of the files here. He would read the right words to the others, and so vouch for a stranger.
func anothersCard(r fsm.Roster, h *Holder, holders []*Holder) bool {
	return slices.ContainsFunc(r.Custodians, func(c fsm.Custodian) bool {
		return c.Name == h.Name() && !slices.ContainsFunc(holders, func(here *Holder) bool { return c.Equal(here.Public()) })
	})
}

// sameDay is for how long the command that began a ceremony, given again, means that ceremony and no other.
const sameDay = 24 * time.Hour

// choose returns the ceremony that is meant: an open one, one that has just ended, or a new one.
func (f *changeFlow) choose(ctx context.Context, holders []*Holder) (*vaultpb.Ceremony, error) {
	reply, err := persist(ctx, f.talk, f.api.ListCeremonies, &vaultpb.ListCeremoniesRequest{Purpose: string(f.change.purpose())})
	if err != nil {
		return nil, fmt.Errorf("reading the ceremonies: %w", err)
	}
	var open []*vaultpb.Ceremony
	var ended *vaultpb.Ceremony // the last one
	chain := f.before.chain
	for _, shown := range reply.GetCeremonies() {
		c := CeremonyOf(shown)
		before := chain[min(max(2, int(c.Roster.Version))-2, len(chain)-1)]
		switch {
		case !strings.HasPrefix(shown.GetId(), f.o.Ceremony):
		case f.change.Reason != "" && !f.change.leadsTo(before, c):
			if c.Phase != fsm.PhaseDone && c.Phase != fsm.PhaseAborted && f.expired(c) == nil {
				f.say.sayf("Warning: %s has started another ceremony of this kind. The first to finish aborts the other. To join theirs, say no "+
					"here and pass only --identity.", fsm.Actor(shown.GetStartedBy()).Name())
			}
		case c.Phase == fsm.PhaseDone || c.Phase == fsm.PhaseAborted:
			if ended == nil || ended.GetId() != string(f.before.current().Dealing) || c.Roster.Version > f.before.current().Version {
				ended = shown
			}
		case f.expired(c) == nil:
			open = append(open, shown)
		}
	}
	open = likeliest(open, holders)
	recent := f.o.Now().Sub(ended.GetEndedAt().AsTime()) < sameDay || f.change.NewMaster && fsm.Step(f.before.master.GetRotation().GetStep()).Wraps()
	switch {
	case len(open) == 1 || len(open) > 1 && f.change.Reason != "":
		return open[0], nil
	case len(open) > 1:
		began := each(open, func(c *vaultpb.Ceremony) string {
			return fmt.Sprintf("%.8s by %s, for %.60q", c.GetId(), fsm.Actor(c.GetStartedBy()).Name(), CeremonyOf(c).Motive)
		})
		return nil, fmt.Errorf("%w: several are open (%s). Ask the other custodians which one is meant, and add: --ceremony ID", ErrCeremony, strings.Join(began, "; "))
	case ended != nil && recent && ended.GetId() == string(f.before.current().Dealing) && !f.rotatesAgain():
		if f.change.Reason != "" {
			f.say.sayf("this was already done at %s; to start another ceremony, give a different reason", Stamp(ended.GetEndedAt()))
		} else if f.retired() {
			f.say.sayf("no ceremony is open, so nothing is rotated now; the last one ended at %s", Stamp(ended.GetEndedAt()))
		}
		return ended, nil
	case f.change.Reason != "" && f.o.Ceremony == "":
		return f.start(ctx)
	case ended.GetPhase() == string(fsm.PhaseAborted) && recent:
		return nil, aborted(CeremonyOf(ended))
	case f.o.Ceremony != "":
		return nil, fmt.Errorf("%w: no open ceremony has an id that begins with %q; see conclave ceremony list --identity FILE", ErrCeremony, f.o.Ceremony)
	}
	return nil, fmt.Errorf("%w: none is open. A custodian can start one with: %s", ErrCeremony,
		suggest.Command("conclave ceremony %s --reason TEXT --identity FILE", f.change.purpose()))
}

// retired reports whether this is a rotation, and the last one has nothing left that a custodian could resume.
func (f *changeFlow) retired() bool {
	step := fsm.Step(f.before.master.GetRotation().GetStep())
	return f.change.NewMaster && (step == fsm.StepErase || step == fsm.StepDone)
}

// rotatesAgain reports whether a command that repeats the last rotation's reason asks for another master key. It does not if it adds or
// removes custodians in a way that fits only the roster before that rotation, or if it names that ceremony.
func (f *changeFlow) rotatesAgain() bool {
	_, _, err := f.change.of(f.before.current())
	return f.retired() && f.change.Reason != "" && f.o.Ceremony == "" && err == nil
}

// likeliest narrows open ceremonies to those that a holder has agreed to already, and else to those that have the card of a newcomer among them.
func likeliest(open []*vaultpb.Ceremony, holders []*Holder) []*vaultpb.Ceremony {
	for _, fits := range []func(fsm.Ceremony, *Holder) bool{
		func(c fsm.Ceremony, h *Holder) bool {
			entry, _ := EntryOf(c, h.Name())
			return agreed(h, c.Roster) || len(entry.Commitment) > 0
		},
		func(c fsm.Ceremony, h *Holder) bool {
			return len(h.Shares()) == 0 && ceremony.CheckMember(c.Roster, h.Public()) == nil
		},
	} {
		if some := slices.DeleteFunc(slices.Clone(open), func(c *vaultpb.Ceremony) bool {
			return !slices.ContainsFunc(holders, func(h *Holder) bool { return fits(CeremonyOf(c), h) })
		}); len(some) > 0 {
			return some
		}
	}
	return open
}

// withdraw ends the ceremony that this program has opened, when its person says no to it.
func (f *changeFlow) withdraw(ctx context.Context, why error) {
	if !f.opened || !errors.Is(why, SaidNo{}) {
		return
	}
	if _, err := f.api.AbortCeremony(ctx, &vaultpb.AbortCeremonyRequest{RequestId: newRequestID(), Ceremony: string(f.first.ID), Reason: "who began it said no"}); err != nil {
		f.say.sayf("the ceremony is still open; abort it with: %s",
			suggest.Command("conclave ceremony abort %s --reason TEXT --identity FILE", f.first.ID))
		return
	}
	f.say.sayf("the ceremony that you started was aborted")
}

func (f *changeFlow) start(ctx context.Context) (*vaultpb.Ceremony, error) {
	all, threshold, err := f.change.of(f.before.current())
	if err != nil {
		return nil, err
	}
	// The node refuses this too, but the custodian's program relies only on the rosters that it has verified.
	next := f.before.current().Next(fsm.StartChange{Custodians: all, NewMaster: f.change.NewMaster}, f.before.stays)
	if outside := fsm.SharesOutside(f.before.chain, next); outside != "" && !f.change.AcceptExposed {
		return nil, fmt.Errorf("%w, because otherwise %s, and so open every new backup", ErrExposesMaster, outside)
	}
	in := &vaultpb.StartChangeRequest{
		RequestId: newRequestID(), Threshold: threshold, Custodians: each(all, rosters.CustodianMessage), NewMaster: f.change.NewMaster, Reason: f.change.Reason, Ttl: durationpb.New(f.change.TTL),
		Exception: f.change.Exception, AcceptExposedMaster: f.change.AcceptExposed,
	}
	reply, err := persist(ctx, f.talk, f.api.StartChange, in)
	if err != nil {
		return nil, fmt.Errorf("opening the ceremony: %w", err)
	}
	if !f.change.leadsTo(f.before.current(), CeremonyOf(reply.GetCeremony())) {
		return nil, fmt.Errorf("%w: the ceremony was started with other custodians or another threshold", ErrShown)
	}
	f.opened = true
	f.say.sayf("ceremony %s is open", reply.GetCeremony().GetId())
	return reply.GetCeremony(), nil
}

// follows checks that the next roster changes nothing but custodians and master, and that the dealing node may be given shares.
func (f *changeFlow) follows() error {
	c, s := f.first, f.before
	meant := s.current().Next(fsm.StartChange{ID: c.ID, Custodians: c.Roster.Custodians, Threshold: c.Roster.Threshold, NewMaster: f.change.NewMaster, Exception: c.Roster.Exception},
		func(n fsm.RosterNode) bool { return s.stays(n) })
	if err := f.vetted(c.Roster); err != nil {
		return err
	}
	switch {
	case c.Purpose != f.change.purpose() || c.ID == "" || fsm.RosterHash(meant) != fsm.RosterHash(c.Roster):
		return fmt.Errorf("%w: the roster of ceremony %s does not follow version %d with the same nodes", ErrShown, c.ID, s.current().Version)
	case c.Phase == fsm.PhaseShares && !slices.ContainsFunc(s.recipients(), func(n fsm.RosterNode) bool { return n.ID == c.Dealer }):
		return fmt.Errorf("%w: the dealing node %s is down or was removed. The custodian who started the ceremony must abort "+
			"it (%s) and start another", ErrCeremony, c.Dealer, suggest.Command("conclave ceremony abort %s", c.ID))
	}
	return nil
}

func (f *changeFlow) agreeToChange(ctx context.Context, holders []*Holder) error {
	next, before := f.first.Roster, f.before.current()
	come := slices.DeleteFunc(slices.Clone(next.Custodians), func(c fsm.Custodian) bool {
		return slices.Contains(each(before.Custodians, ceremony.EncodePublic), ceremony.EncodePublic(c))
	})
	if f.o.Roster != "" || f.o.Script && f.change.Reason != "" && len(f.givers) > 0 || !slices.ContainsFunc(holders, func(h *Holder) bool { return !agreed(h, next) }) {
		f.say.lines(describeChange(f.before, f.first, "\n"+introduce(come)) + "\n")
		return nil
	}
	ask := "Everybody who takes part, especially each person with a new card, must read you the same words, in person or by telephone. " +
		"Is this what was agreed, and did all read the same words?"
	if f.change.Reason != "" {
		ask = "Call the others now. Each runs this command with --identity alone, and must read you the same words. Is this what was agreed, and did all read the same words?"
	}
	question, err := f.fitted(ctx, func(people string) string {
		return "Nothing is signed yet.\n\n" + describeChange(f.before, f.first, people) + "\n\n" + ask
	}, come)
	if err == nil {
		err = f.asks(ctx, question, f.still)
	}
	f.withdraw(ctx, err)
	if err == nil {
		f.say.sayf("Thank you. Write the words down: you need them to verify the minutes.")
	}
	return InScripts(err, "--roster WORDS")
}

// describeChange says what custodians agree to: all of it, in few lines.
func describeChange(s *standing, c fsm.Ceremony, come string) string {
	before, next := s.current(), c.Roster
	var b strings.Builder
	if c.Purpose == fsm.PurposeRotation {
		fmt.Fprintf(&b, "  A new master, generation %d. It unseals the nodes %s.\n", next.Generation, NodeNames(next))
		b.WriteString(s.modes.warning(next.Nodes) + s.modes.boundaryWarning(next.Nodes))
	} else {
		b.WriteString("  New shares of the same master.\n")
	}
	fmt.Fprintf(&b, "  Reason: %.200s\n  Until now: %s; %d are needed\n  From now on: %s; %d are needed\n", quote.Line(c.Motive),
		CustodianNames(before), before.Threshold, CustodianNames(next), next.Threshold)
	if gone := before.CustodiansNotIn(next); len(gone) > 0 {
		fmt.Fprintf(&b, "  These current identity files get no new share: %s\n", strings.Join(gone, ", "))
	}
	if strings.TrimSpace(come) != "" {
		b.WriteString("  New cards:" + come)
	}
	b.WriteString(excuse(next))
	if int(next.Threshold) == len(next.Custodians) {
		b.WriteString("  Warning: if one identity file is then lost, every key is lost permanently.\n")
	}
	if out := fsm.SharesOutside(s.chain, next); out != "" {
		fmt.Fprintf(&b, "  Warning: %s, and so open every new backup.\n", out)
	}
	return b.String() + "  Words:" + WordsOf(next)
}

// consent signs the next roster as a present custodian, and gives his share to the dealing node.
func (g *dealing) consent(ctx context.Context, c fsm.Ceremony, h *Holder) error {
	share, err := g.before.share(h)
	if err != nil {
		return err
	}
	defer share.Wipe()
	dealer := slices.DeleteFunc(g.before.recipients(), func(n fsm.RosterNode) bool { return n.ID != c.Dealer })
	bundle, err := g.before.bundle(h, c.ID, share, dealer)
	if err != nil || len(bundle) != 1 {
		return cmp.Or(err, fmt.Errorf("%w: node %s gets no share", ErrShown, c.Dealer))
	}
	in := &vaultpb.ConsentRequest{
		Ceremony: string(c.ID), Custodian: string(h.Name()), RosterSignature: h.Sign(fsm.RosterMessage(fsm.RosterHash(c.Roster))),
		Sealed: bundle[0].Sealed, Signature: h.Sign(ceremony.BundleMessage(c.ID, h.Name(), bundle)),
	}
	if _, err := persist(ctx, g.talk, g.api.Consent, in); err != nil {
		return fmt.Errorf("giving the current share to node %s: %w", c.Dealer, err)
	}
	g.say.sayf("%s signed, and gave the current share to node %s", h.Name(), c.Dealer)
	return nil
}

// afterwards has the holders remember the new roster. A new master goes to the nodes, and its rewrapping is watched.
func (f *changeFlow) afterwards(ctx context.Context, out *Changed) error {
	s, err := readFresh(ctx, f.talk) // one node's word is not enough: the roster of an aborted ceremony is signed, too
	if err != nil {
		return err
	}
	if s.current().Dealing != f.first.ID {
		return fmt.Errorf("%w: the current shares are not from ceremony %s", ErrShown, f.first.ID)
	}
	var holders []*Holder
	for _, p := range f.participants {
		if err := cmp.Or(p.holds(f.first), p.follow(s.chain)); err != nil {
			return fmt.Errorf("custodian %s: %w", p.Name(), err)
		}
		holders = append(holders, p.Holder)
	}
	f.say.sayf("the new shares are in force")
	if !f.change.NewMaster {
		return nil
	}
	if r := s.master.GetRotation(); len(r.GetNodesWaiting()) > 0 || fsm.Step(r.GetStep()).Wraps() {
		if _, err := Unseal(ctx, f.api, holders, f.o, f.say); err != nil {
			return fmt.Errorf("the new master key is in force, but not every node has it; run this command again: %w", err)
		}
	}
	return f.watch(ctx, out)
}

// watch says how far the rewrapping is, until it has ended.
func (f *changeFlow) watch(ctx context.Context, out *Changed) error {
	for told := ""; ; {
		reply, err := persist(ctx, f.talk, f.api.GetRosters, &vaultpb.GetRostersRequest{})
		if err != nil {
			return fmt.Errorf("reading the rotation's progress: %w", err)
		}
		out.Rotation = reply.GetMaster().GetRotation()
		if f.o.NoWait || !fsm.Step(out.Rotation.GetStep()).Wraps() {
			return nil
		}
		if told == "" {
			f.say.sayf("the nodes continue on their own, so you may leave (Ctrl-C); if they stall, conclave status shows why")
		}
		if now := advice.RotationStep(out.Rotation); now != told {
			f.say.sayf("%s", now)
			told = now
		}
		if err := f.o.Pause(ctx); err != nil {
			return fmt.Errorf("the rotation continues in the background; see conclave status: %w", err)
		}
	}
}
