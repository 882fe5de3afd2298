package custody

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/ceremony"
)

// hosting is the administrator's side of the first ceremony, from the invitations to an unsealed cluster.
type hosting struct {
	talk
	env     *cli.Env
	client  *client.Client
	letters inviteFlags
	opening Opening
	guests  []*guest
}

// HostCommand is "conclave ceremony host".
func HostCommand(env *cli.Env) *cobra.Command {
	h := &hosting{env: env}
	cmd := &cobra.Command{
		Use:   "host NAME… --threshold K",
		Short: "Invite the first custodians, and lead them to an unsealed cluster",
		Long: "Run this as the administrator of a new cluster, after all nodes have joined. It writes NAME.invite for each custodian, " +
			"waits until they have all run \"conclave custodian join\", opens the ceremony that generates the master key, and waits for " +
			"the unseal.\n\n" +
			"It then replaces the temporary CA in your CA file with the cluster's own. It takes that CA only from a majority of the nodes " +
			"whose keys the custodians signed.\n\n" +
			"If you are interrupted, run the same command in the same folder. See: conclave help first-cluster",
		Example: `  conclave ceremony host alice bob carol --threshold 2`,
		Args:    cobra.RangeArgs(1, fsm.MaxCustodians),
		RunE: env.WithClient(func(cmd *cobra.Command, c *client.Client, names []string) error {
			h.client, h.talk = c, newTalk(vaultpb.NewCeremoniesClient(c), Options{Pause: Every(time.Second)}, progress(env))
			return h.run(cmd.Context(), names)
		}),
	}
	cmd.Flags().Uint32Var(&h.opening.Threshold, "threshold", 0, "number of custodians needed to unseal")
	cmd.Flags().DurationVar(&h.opening.TTL, "ttl", 0, "how long the ceremony stays open once all have accepted (0: 1 hour; at most 24h)")
	registerException(cmd, &h.opening.Exception)
	h.letters.register(cmd)
	return cmd
}

func (h *hosting) run(ctx context.Context, names []string) error {
	if err := h.check(names); err != nil {
		return err
	}
	if err := h.invite(ctx, names); err != nil {
		return err
	}
	held, err := h.open(ctx)
	if err != nil {
		return err
	}
	if held, err = h.watch(ctx, ceremonyOf(held)); err != nil {
		return err
	}
	roster := ceremonyOf(held).Roster
	h.say.sayf("Step 3 of 3: the master key is made, and the custodians unseal the cluster.")
	addresses, err := h.awaitServing(ctx)
	if err != nil {
		return err
	}
	caFile, err := adoptCA(ctx, h.env, h.talk, roster, addresses)
	if err != nil {
		return err
	}
	return h.env.PrintText(newCeremonyView(held), fmt.Sprintf("\nThe cluster is unsealed. Any %d of %s can unseal it again.\n\n"+
		"You no longer trust the temporary CA. Give clients this file and these addresses:\n\n  %s\n  %s\n\n"+
		"You can delete the invitations and cards. Next:\n\n  conclave key create NAME --algorithm ecdsa-p256\n",
		roster.Threshold, custodianNames(roster), caFile, strings.Join(addresses, ",")))
}

// check finds mistakes before people are called together.
func (h *hosting) check(names []string) error {
	for i, name := range names {
		if err := ceremony.CheckName(fsm.CustodianName(name)); err != nil {
			return badUsage("%v", err)
		}
		if slices.Contains(names[:i], name) {
			return badUsage("%s is named twice", name)
		}
	}
	if k := int(h.opening.Threshold); k < 2 || k > len(names) {
		return badUsage("--threshold is the number of custodians needed to unseal: at least 2, and at most the %d that you named", len(names))
	}
	if h.opening.TTL < 0 {
		return badUsage("--ttl must not be negative")
	}
	warnIfAllAreNeeded(h.env, h.opening.Threshold, len(names))
	return nil
}

func (h *hosting) invite(ctx context.Context, names []string) error {
	v, err := invitationOf(ctx, h.client)
	if err != nil {
		return err
	}
	if len(v.Addresses) < 3 {
		h.say.sayf("warning: with fewer than three nodes, the cluster stops when one fails. Nodes that join after the ceremony need " +
			"the custodians again")
	}
	if len(h.letters.addresses) > 0 {
		v.Addresses = h.letters.addresses
	}
	if err := os.MkdirAll(h.letters.dir, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		v.Name = fsm.CustodianName(name)
		g, err := inviteGuest(h.letters.dir, v, h.letters.note)
		if err != nil {
			return err
		}
		if len(h.letters.addresses) > 0 && !slices.Equal(g.invitation.Addresses, v.Addresses) {
			return badUsage("%s has other addresses than --reach-at: delete it to get a new invitation", g.base+inviteEnding)
		}
		h.guests = append(h.guests, g)
	}
	if v.Purpose == fsm.PurposeGenesis {
		h.say.lines(fmt.Sprintf("Step 1 of 3: send each custodian their own file: %s. They must be able to reach %s. Each of them runs:\n\n"+
			"  conclave custodian join NAME%s\n\nLeave this command running. If it stops, run it again in this folder.",
			list(each(h.guests, func(g *guest) string { return g.base + inviteEnding })), list(h.guests[0].invitation.Addresses), inviteEnding))
	}
	return nil
}

// open waits for all cards and nodes, and opens the ceremony. If one is open or done already, it must be with these cards.
func (h *hosting) open(ctx context.Context) (*vaultpb.Ceremony, error) {
	held, err := (&dealing{talk: h.talk}).look(ctx)
	if err != nil && kind.Of(err) != kind.NotFound {
		return nil, err
	}
	if c := ceremonyOf(held); c.Phase == fsm.PhaseDone || err == nil && c.EndedAt.IsZero() && h.o.Now().Before(c.ExpiresAt.Time()) {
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
	h.opening.Custodians = each(h.guests, func(g *guest) fsm.Custodian { return *g.card })
	return StartGenesis(ctx, h.api, h.opening)
}

// resume checks that a ceremony has exactly the cards in the host's folder, on whose signatures the new CA will rest.
func (h *hosting) resume(c fsm.Ceremony) error {
	same := c.Roster.Threshold == h.opening.Threshold && len(c.Roster.Custodians) == len(h.guests)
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
		return fmt.Errorf("%w: the master key was generated with other cards or another threshold; see: conclave ceremony status %s",
			ErrCeremony, c.ID)
	}
	return fmt.Errorf("%w: a ceremony with other cards or another threshold is open. Repeat the command that opened it, in its folder, "+
		"or abort it: conclave ceremony abort %s --reason TEXT", ErrCeremony, c.ID)
}

// watch follows the ceremony until it is done.
func (h *hosting) watch(ctx context.Context, first fsm.Ceremony) (held *vaultpb.Ceremony, _ error) {
	g := &dealing{talk: h.talk, first: first}
	if first.Phase != fsm.PhaseDone {
		h.say.lines(fmt.Sprintf("\nStep 2 of 3: the ceremony is open %s, for the nodes %s. Every custodian must see these words, and so "+
			"must somebody at each node (%s):%s\n", timeLeft(first, h.o.Now()), nodeNames(first.Roster), wordsAtNode, wordsOf(first.Roster)))
	}
	err := h.until(ctx, func() (_ string, err error) {
		if held, err = g.look(ctx); err != nil {
			return "", err
		}
		c := ceremonyOf(held)
		if c.Phase == fsm.PhaseAborted {
			return "", aborted(c)
		}
		if err := cmp.Or(g.unchanged(c), g.expired(c)); err != nil || c.Phase == fsm.PhaseDone {
			return "", err
		}
		if _, err := collectCards(ctx, h.talk, h.guests); err != nil { // the rightful owner of an invitation may come second
			return "", fmt.Errorf("%w. First tell the custodians to say no, and run: conclave ceremony abort %s --reason TEXT", err, c.ID)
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
	status, err := persist(ctx, h.talk, vaultpb.NewClusterClient(h.client).Status, &vaultpb.StatusRequest{})
	for _, n := range status.GetNodes() {
		if is(n) {
			ready = append(ready, n)
		} else {
			others = append(others, n.GetId())
		}
	}
	return ready, others, err
}

// until polls look until it names nothing to wait for, and tells the user whenever that changes.
func (t talk) until(ctx context.Context, look func() (waitingFor string, err error)) error {
	for told := ""; ; {
		what, err := look()
		if err != nil || what == "" {
			return err
		}
		if what != told {
			t.say.sayf("waiting for %s", what)
			told = what
		}
		if err := t.o.Pause(ctx); err != nil {
			return fmt.Errorf("waiting for %s; nothing is lost, and the same command resumes: %w", what, err)
		}
	}
}
