package custodian

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// RosterChange is what custodians change about the nodes of the roster.
type RosterChange struct {
	Admit    []string      // with the keys that they have now
	LeaveOut []string      // although they are members: they are to leave
	Restart  time.Duration // see fsm.Roster.Restart; 0: as it is
	// AcceptWeaker admits a node although it protects the master key less than the others do.
	AcceptWeaker bool
}

// Roster signs the next roster version. It has the nodes that are to be admitted, so that custodians' programs give them shares, and not those that left the cluster or are to
// leave it. The first holder starts the ceremony if none is open for exactly this change, each of the others signs it: what a custodian signs is
// what the custodian asked for, not what is shown.
func Roster(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, change RosterChange, o Options, say Progress) (*vaultpb.Ceremony, error) {
	t := newTalk(api, o, say)
	s, err := readFresh(ctx, t, holders...)
	if err != nil {
		return nil, err
	}
	next, admitted, err := nextRoster(t, s, change)
	if err != nil {
		return nil, err
	}
	// Every signer checks, because the custodian who began may have seen the node with other settings.
	if loss := s.modes.weakenedBy(admitted, s.current().Nodes); loss != "" && !change.AcceptWeaker {
		return nil, fmt.Errorf("%w: %s. Nothing was signed. Have the operator set the node up like the others (conclave help "+
			"machine-replaced), or accept this loss with --accept-weaker-node", ErrCeremony, loss)
	}
	for _, h := range holders {
		if err := h.Writable(); err != nil { // it will remember the new roster
			return nil, err
		}
	}
	f := rosterFlow{talk: t, next: next, former: s.current(), modes: s.modes}
	open, err := f.agree(ctx, admitted)
	if err != nil {
		return nil, err
	}
	for _, h := range holders {
		if err := h.follow(s.chain); err != nil {
			return nil, err
		}
	}
	open, err = f.run(ctx, holders, open)
	if err != nil || open.GetPhase() != string(fsm.PhaseDone) {
		return open, err
	}
	return open, s.inForce(rosters.Of(open.GetRoster()), holders)
}

// inForce has the holders remember the roster that they have put in force, so that nobody shows them the one before.
func (s standing) inForce(next fsm.Roster, holders []*Holder) error {
	chain := append(slices.Clip(s.chain), next)
	if err := verifyChain(chain); err != nil {
		return err
	}
	for _, h := range holders {
		if err := h.follow(chain); err != nil {
			return err
		}
	}
	return nil
}

// nextRoster is the current one without the nodes that left or are to, and with the named ones under the keys they have now. Those are admitted, if people find their keys right.
func nextRoster(t talk, s standing, change RosterChange) (next fsm.Roster, admitted []fsm.RosterNode, err error) {
	next = s.current()
	next.Version, next.Previous, next.Signatures, next.Nodes = next.Version+1, fsm.RosterHash(next), nil, nil
	next.Restart = cmp.Or(change.Restart, next.Restart)
	for _, name := range change.LeaveOut {
		if !slices.ContainsFunc(s.current().Nodes, func(n fsm.RosterNode) bool { return string(n.ID) == name }) || slices.Contains(change.Admit, name) {
			return next, nil, fmt.Errorf("%w: node %q cannot be left out: roster version %d does not have it, or it is to be admitted", ErrCeremony, name, s.current().Version)
		}
	}
	for _, n := range s.current().Nodes {
		switch {
		case slices.Contains(change.LeaveOut, string(n.ID)):
			t.say.sayf("node %s is left out of the roster", n.ID)
		case s.stays(n):
			next.Nodes = append(next.Nodes, n)
		case !slices.Contains(change.Admit, string(n.ID)):
			t.say.sayf("node %s is no longer a member, or its keys have changed: it leaves the roster", n.ID)
		}
	}
	for _, name := range change.Admit {
		i := slices.IndexFunc(s.members, func(n fsm.RosterNode) bool { return string(n.ID) == name })
		if i < 0 {
			return next, nil, fmt.Errorf("%w: the cluster has no node %q that can hold a share; a witness never does", ErrCeremony, name)
		}
		if contains(next.Nodes, s.members[i]) {
			continue
		}
		next.Nodes, admitted = append(next.Nodes, s.members[i]), append(admitted, s.members[i])
	}
	if len(next.Nodes) == 0 {
		return next, nil, fmt.Errorf("%w: no node would be in the roster; admit one: conclave ceremony roster --admit NODE --identity FILE", ErrCeremony)
	}
	// In one order, whatever the order of the flags: each custodian's program makes the roster anew, and signs its hash.
	slices.SortFunc(next.Nodes, func(a, b fsm.RosterNode) int { return cmp.Compare(a.ID, b.ID) })
	if next.RestartWithin() == s.current().RestartWithin() && len(next.Nodes) == len(s.current().Nodes) && !slices.ContainsFunc(next.Nodes, func(n fsm.RosterNode) bool { return !contains(s.current().Nodes, n) }) {
		return next, nil, fmt.Errorf("%w: roster version %d has these nodes already", ErrCeremony, s.current().Version)
	}
	return next, admitted, nil
}

// rosterFlow signs one proposed roster, and no other.
type rosterFlow struct {
	talk
	next, former fsm.Roster
	modes        sealModes
}

func (f rosterFlow) matter() matter {
	return matter{
		purpose: fsm.PurposeRoster, differs: f.same,
		usable: func(c *vaultpb.Ceremony) bool { return c.GetPhase() == string(fsm.PhaseSign) },
		signed: func(c *vaultpb.Ceremony) int { return len(c.GetRoster().GetSignatures()) },
	}
}

// agree has people compare the keys of the nodes that are new in the roster. It returns the ceremony that is open; nil if there is none.
func (f rosterFlow) agree(ctx context.Context, admitted []fsm.RosterNode) (*vaultpb.Ceremony, error) {
	open, err := f.find(ctx, f.matter())
	if err != nil {
		return nil, err
	}
	still := func(ctx context.Context, t talk) error { return f.still(ctx, t, open) }
	about := fmt.Sprintf("You are about to sign version %d of the roster:\n\n  Nodes: %s\n  Custodians: %s; any %d of them can unseal "+
		"the cluster\n\n",
		f.next.Version, NodeNames(f.next), CustodianNames(f.next), f.next.Threshold)
	if within := f.next.RestartWithin(); within != f.former.RestartWithin() {
		about += fmt.Sprintf("  A node restarts without custodians within: %s (until now: %s)\n\n", RestartLimit(within),
			RestartLimit(f.former.RestartWithin()))
	}
	warning := f.modes.warning(admitted) + f.modes.boundaryWarning(f.next.Nodes)
	if warning != "" && len(f.o.Keys) > 0 { // no question will show it
		f.say.lines(strings.TrimSpace(warning))
	} else if warning != "" {
		about += warning + "\n"
	}
	for _, n := range admitted {
		if err := f.compared(ctx, nodeQuestion{n, about, still}); err != nil {
			return nil, err
		}
	}
	if len(admitted) == 0 && !f.o.Script { // a node may leave of which this custodian has not heard
		if err := f.asks(ctx, about+f.leaving()+"Is that what you mean?", func(ctx context.Context, t talk) error { return still(ctx, t) }); err != nil {
			return nil, err
		}
	}
	if open == nil { // another custodian may have begun meanwhile
		return f.find(ctx, f.matter())
	}
	return open, nil
}

// RestartLimit formats the time within which a node restarts without custodians.
func RestartLimit(within time.Duration) string {
	if within == 0 {
		return "never"
	}
	return plain.Duration(within)
}

// leaving says which nodes get no share any more, and what few are good for.
func (f rosterFlow) leaving() string {
	gone := f.former
	gone.Nodes = slices.DeleteFunc(slices.Clone(gone.Nodes), func(n fsm.RosterNode) bool { return contains(f.next.Nodes, n) })
	if len(gone.Nodes) == 0 {
		return ""
	}
	text := fmt.Sprintf("  Leaving the roster: %s\n\n", NodeNames(gone))
	if len(f.next.Nodes) < 3 {
		text += "With fewer than three nodes the cluster stops if one node fails.\n\n"
	}
	return text
}

// still says whether the ceremony about which a person was asked is open: one that was ended since is not begun again.
func (f rosterFlow) still(ctx context.Context, t talk, asked *vaultpb.Ceremony) error {
	if asked == nil {
		return nil
	}
	now, err := t.ceremony(ctx, asked.GetId())
	switch {
	case err != nil:
		return err
	case now.GetPhase() == string(fsm.PhaseDone):
		return fmt.Errorf("%w: version %d of the roster is in force: enough others have signed it while you were asked, and nothing is left to do", ErrCeremony, f.next.Version)
	case now.GetPhase() != string(fsm.PhaseSign):
		return ended(asked.GetId(), howEnded(now))
	}
	return nil
}

// run has each of the holders sign; the first begins the ceremony if none is open.
func (f rosterFlow) run(ctx context.Context, holders []*Holder, open *vaultpb.Ceremony) (*vaultpb.Ceremony, error) {
	for _, h := range holders {
		act := f.sign
		if open == nil {
			act = f.start
		}
		next, err := act(ctx, h, open)
		if err != nil {
			return nil, fmt.Errorf("custodian %s: %w", h.Name(), err)
		}
		open = next
		f.say.sayf("%s signed roster version %d (%d of %d)", h.Name(), f.next.Version, len(open.GetRoster().GetSignatures()), f.next.Threshold)
	}
	return open, nil
}

// same says whether a ceremony is for the roster that is meant here.
func (f rosterFlow) same(open *vaultpb.Ceremony) error {
	if shown := rosters.Of(open.GetRoster()); fsm.RosterHash(shown) != fsm.RosterHash(f.next) {
		return fmt.Errorf("%w: another change is waiting for signatures: ceremony %s proposes roster %x with nodes %s, but you asked for %x with nodes %s", ErrCeremony,
			open.GetId(), fsm.RosterHash(shown), NodeNames(shown), fsm.RosterHash(f.next), NodeNames(f.next))
	}
	return nil
}

func (f rosterFlow) signature(h *Holder) []byte {
	return h.Sign(fsm.RosterMessage(fsm.RosterHash(f.next)))
}

func (f rosterFlow) start(ctx context.Context, h *Holder, _ *vaultpb.Ceremony) (*vaultpb.Ceremony, error) {
	in := &vaultpb.StartRosterRequest{RequestId: newRequestID(), Roster: rosters.Message(f.next), Custodian: string(h.Name()), Signature: f.signature(h)}
	reply, err := persist(ctx, f.talk, f.api.StartRoster, in)
	if err != nil {
		return nil, fmt.Errorf("starting the roster ceremony: %w", err)
	}
	return reply.GetCeremony(), nil
}

func (f rosterFlow) sign(ctx context.Context, h *Holder, open *vaultpb.Ceremony) (*vaultpb.Ceremony, error) {
	if err := f.same(open); err != nil {
		return nil, err
	}
	if open.GetPhase() == string(fsm.PhaseDone) {
		return open, nil // enough have signed
	}
	in := &vaultpb.SignRosterRequest{RequestId: newRequestID(), Ceremony: open.GetId(), Custodian: string(h.Name()), Signature: f.signature(h)}
	reply, err := persist(ctx, f.talk, f.api.SignRoster, in)
	if err != nil {
		return nil, fmt.Errorf("signing the roster: %w", err)
	}
	return reply.GetCeremony(), nil
}

// standing is what a cluster shows of its custodians: the verified rosters, the members, and the master in force.
type standing struct {
	chain   []fsm.Roster
	members []fsm.RosterNode // as the newest of the views has them; without any, as the node that was asked: then no signature says so
	master  *vaultpb.Master
	views   []fsm.View   // signed by nodes of the roster in force
	without []fsm.NodeID // those of it that are known to be down
	modes   sealModes
	hybrid  hybridKeys
}

func (s standing) current() fsm.Roster { return s.chain[len(s.chain)-1] }
func (s standing) clusterID() string   { return s.chain[0].ClusterID }

func verifyChain(chain []fsm.Roster) error {
	if err := fsm.VerifyRosterChain(chain); err != nil {
		return fmt.Errorf("%w: %w", ErrShown, err)
	}
	return nil
}

// readStanding reads and verifies the chain, and that the holders know it and are in its last roster.
func readStanding(ctx context.Context, t talk, holders ...*Holder) (standing, error) {
	reply, err := persist(ctx, t, t.api.GetRosters, &vaultpb.GetRostersRequest{})
	if err != nil {
		return standing{}, fmt.Errorf("reading the rosters: %w", err)
	}
	if len(reply.GetRosters()) == 0 || reply.GetMaster() == nil {
		return standing{}, fmt.Errorf("%w: there is no master key yet; generate one with: conclave ceremony host", ErrCeremony)
	}
	chain := each(reply.GetRosters(), rosters.Of)
	s := standing{chain: chain, members: each(reply.GetMembers(), rosters.Node), master: reply.GetMaster(), hybrid: reply.GetHybridKeys()}
	if err := verifyChain(chain); err != nil {
		return s, err
	}
	for _, h := range holders {
		if err := s.knows(h); err != nil {
			return s, err
		}
	}
	return s, nil
}

// knows checks that the chain starts at the holder's pin, and that the holder is in the roster in force.
func (s standing) knows(h *Holder) error {
	if err := h.CheckPin(s.clusterID(), s.chain); err != nil {
		return err
	}
	if err := h.stays(s.chain); err != nil {
		return err
	}
	return ceremony.CheckMember(s.current(), h.Public())
}

// recipients are the nodes that are given shares: signed by the custodians, and members now. A node that was removed stays in the roster until
// the custodians sign the next one, and has its old disk.
func (s standing) recipients() []fsm.RosterNode {
	return slices.DeleteFunc(slices.Clone(s.current().Nodes), func(n fsm.RosterNode) bool { return !s.stays(n) || slices.Contains(s.without, n.ID) })
}

// outsiders are the nodes that get no share, each with the reason and what helps.
func (s standing) outsiders() []NodeReport {
	var all []NodeReport
	for _, n := range s.current().Nodes {
		if s.stays(n) && slices.Contains(s.without, n.ID) {
			all = append(all, NodeReport{Node: string(n.ID), Reason: "it does not answer, and you chose to continue without it, so it gets " +
				"no share; when it is back, unseal it with the same command"})
		}
	}
	for _, n := range s.members {
		if contains(s.current().Nodes, n) {
			continue
		}
		why := "it is not in"
		if slices.ContainsFunc(s.current().Nodes, func(r fsm.RosterNode) bool { return r.ID == n.ID }) {
			why = "it was removed and joined again, with keys that differ from those in"
		}
		all = append(all, NodeReport{Node: string(n.ID),
			Reason: fmt.Sprintf("%s roster version %d, so it gets no share; add it with: %s", why, s.current().Version,
				suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(n.ID)))})
	}
	return all
}

func contains(nodes []fsm.RosterNode, n fsm.RosterNode) bool {
	return slices.ContainsFunc(nodes, n.Equal)
}
