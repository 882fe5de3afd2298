package custodian

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Host is the administrator's side of the first ceremony, from the invitations to an unsealed cluster.
type Host struct {
	Client *client.Client
	// Config returns the settings of Client, with which each node is called singly.
	Config func() (client.Config, error)
	// Opening has no custodians: their cards arrive during Run.
	Opening Opening
	// Dir is the folder for the invitations and cards.
	Dir string
	// Addresses at which custodians reach the nodes; empty: the advertised ones.
	Addresses []string
	// Letter returns the part of an invitation that people read.
	Letter func(ceremony.Invitation) string
}

// Hosted is a cluster after its first ceremony.
type Hosted struct {
	Ceremony  *vaultpb.Ceremony
	CA        []byte   // DER, as a majority of the signed nodes name it
	Addresses []string // of the roster's nodes
}

type hosting struct {
	Host
	talk
	guests []*guest
}

// Run invites the named people, and blocks until they have made the master key and unsealed the cluster.
func (host Host) Run(ctx context.Context, names []string, say Progress) (done Hosted, err error) {
	h := &hosting{Host: host, talk: newTalk(vaultpb.NewCeremoniesClient(host.Client), Options{Pause: Every(time.Second)}, say)}
	if err := h.invite(ctx, names); err != nil {
		return done, err
	}
	held, err := h.open(ctx)
	if err != nil {
		return done, err
	}
	if done.Ceremony, err = h.watch(ctx, CeremonyOf(held)); err != nil {
		return done, err
	}
	h.say.sayf("Step 3 of 3: the master key is made, and the custodians unseal the cluster.")
	if done.Addresses, err = h.awaitServing(ctx); err != nil {
		return done, err
	}
	done.CA, err = confirmedCA(ctx, h.Config, h.talk, CeremonyOf(done.Ceremony).Roster, done.Addresses)
	return done, err
}

func (h *hosting) invite(ctx context.Context, names []string) error {
	v, err := InvitationOf(ctx, h.Client)
	if err != nil {
		return err
	}
	if len(v.Addresses) < 3 {
		h.say.sayf("warning: with fewer than three nodes, the cluster stops when one fails. Nodes that join after the ceremony need " +
			"the custodians again")
	}
	if len(h.Addresses) > 0 {
		v.Addresses = h.Addresses
	}
	if err := os.MkdirAll(h.Dir, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		v.Name = fsm.CustodianName(name)
		g, err := inviteGuest(h.Dir, v, h.Letter)
		if err != nil {
			return err
		}
		if len(h.Addresses) > 0 && !slices.Equal(g.invitation.Addresses, v.Addresses) {
			return badUsage("%s has other addresses than --reach-at: delete it to get a new invitation", g.base+InviteEnding)
		}
		h.guests = append(h.guests, g)
	}
	if v.Purpose == fsm.PurposeGenesis {
		h.say.lines(fmt.Sprintf("Step 1 of 3: send each custodian their own file: %s. They must be able to reach %s. Each of "+
			"them runs:\n\n  %s\n\nLeave this command running. If it stops, run it again in this folder.",
			list(each(h.guests, func(g *guest) string { return g.base + InviteEnding })), list(h.guests[0].invitation.Addresses),
			suggest.Command("conclave custodian join NAME%s", InviteEnding)))
	}
	return nil
}

// open waits for all cards and nodes, and opens the ceremony. If one is open or done already, it must be with these cards.
func (h *hosting) open(ctx context.Context) (*vaultpb.Ceremony, error) {
	held, err := (&dealing{talk: h.talk}).look(ctx)
	if err != nil && kind.Of(err) != kind.NotFound {
		return nil, err
	}
	if c := CeremonyOf(held); c.Phase == fsm.PhaseDone || err == nil && c.EndedAt.IsZero() && h.o.Now().Before(c.ExpiresAt.Time()) {
		return held, h.resume(c)
	}
	err = h.until(ctx, func() (string, error) {
		if missing, err := collectCards(ctx, h.talk, h.guests); err != nil || len(missing) > 0 {
			return list(missing) + " to accept the invitation", err
		}
		_, down, err := h.nodes(ctx, func(n *vaultpb.NodeStatus) bool { return n.GetRole() != "unreachable" })
		if len(down) > 0 {
			return list(down) + " to be started", nil
		}
		return "", err
	})
	if err != nil {
		return nil, err
	}
	h.Opening.Custodians = each(h.guests, func(g *guest) fsm.Custodian { return *g.card })
	return StartGenesis(ctx, h.api, h.Opening)
}

// resume checks that a ceremony has exactly the cards in the host's folder, on whose signatures the new CA will rest.
func (h *hosting) resume(c fsm.Ceremony) error {
	same := c.Roster.Threshold == h.Opening.Threshold && len(c.Roster.Custodians) == len(h.guests)
	for _, g := range h.guests {
		if err := g.receive(nil); err != nil {
			return err
		}
		same = same && g.card != nil && slices.ContainsFunc(c.Roster.Custodians, g.card.Equal)
	}
	switch {
	case same:
		return nil
	case c.Phase == fsm.PhaseDone:
		return fmt.Errorf("%w: the master key was generated with other cards or another threshold; see: %s", ErrCeremony,
			suggest.Command("conclave ceremony status %s", c.ID))
	}
	return fmt.Errorf("%w: a ceremony with other cards or another threshold is open. Repeat the command that opened it, in "+
		"its folder, or abort it: %s", ErrCeremony, suggest.Command("conclave ceremony abort %s --reason TEXT", c.ID))
}

// watch follows the ceremony until it is done.
func (h *hosting) watch(ctx context.Context, first fsm.Ceremony) (held *vaultpb.Ceremony, _ error) {
	g := &dealing{talk: h.talk, first: first}
	if first.Phase != fsm.PhaseDone {
		h.say.lines(fmt.Sprintf("\nStep 2 of 3: the ceremony is open %s, for the nodes %s. Every custodian must see these words, and so "+
			"must somebody at each node (%s):%s\n", TimeLeft(first, h.o.Now()), NodeNames(first.Roster), wordsAtNode, WordsOf(first.Roster)))
	}
	err := h.until(ctx, func() (_ string, err error) {
		if held, err = g.look(ctx); err != nil {
			return "", err
		}
		c := CeremonyOf(held)
		if c.Phase == fsm.PhaseAborted {
			return "", aborted(c)
		}
		if err := cmp.Or(g.unchanged(c), g.expired(c)); err != nil || c.Phase == fsm.PhaseDone {
			return "", err
		}
		if _, err := collectCards(ctx, h.talk, h.guests); err != nil { // the rightful owner of an invitation may come second
			return "", fmt.Errorf("%w. First tell the custodians to say no, and run: %s", err,
				suggest.Command("conclave ceremony abort %s --reason TEXT", c.ID))
		}
		return cmp.Or(g.missing(c), "node "+string(c.Dealer)), nil
	})
	return held, err
}

// awaitServing waits until every node of the roster serves, and returns their addresses.
func (h *hosting) awaitServing(ctx context.Context) (addresses []string, _ error) {
	err := h.until(ctx, func() (string, error) {
		ready, waiting, err := h.nodes(ctx, func(n *vaultpb.NodeStatus) bool { return !n.GetInRoster() || n.GetStanding() == "serving" })
		ready = slices.DeleteFunc(ready, func(n *vaultpb.NodeStatus) bool { return !n.GetInRoster() })
		if addresses = each(ready, (*vaultpb.NodeStatus).GetAddr); len(waiting) > 0 {
			return list(waiting) + " to be unsealed; if this lasts, the custodians repeat their command", nil
		}
		return "", err
	})
	return addresses, err
}

// nodes returns the nodes that are ready, and the names of the others.
func (h *hosting) nodes(ctx context.Context, is func(*vaultpb.NodeStatus) bool) (ready []*vaultpb.NodeStatus, others []string, _ error) {
	status, err := persist(ctx, h.talk, vaultpb.NewClusterClient(h.Client).Status, &vaultpb.StatusRequest{SkipDigests: true})
	for _, n := range status.GetNodes() {
		if is(n) {
			ready = append(ready, n)
		} else {
			others = append(others, n.GetId())
		}
	}
	return ready, others, err
}
