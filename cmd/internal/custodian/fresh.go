package custodian

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// A machine that left the cluster can show what it knew then: an old roster, old members. So a custodian's program lets no share and no signature go before more than half
// of the roster's nodes have signed a nonce of its own together with who belongs to the cluster now.

// viewNonceBytes is the size of the nonce that nodes sign.
const viewNonceBytes = 32

// maxLooks is how often it is asked before people are: the roster may change under way, and a node that has just started may not know the leader yet.
const maxLooks = 3

// errAnotherRoster: a node of the roster says that another one is in force.
var errAnotherRoster = errors.New("the roster shown is not the current one")

// readFresh is readStanding with the signed word of the roster's nodes on who belongs to the cluster.
func readFresh(ctx context.Context, t talk, holders ...*Holder) (standing, error) {
	for look := 1; ; look++ {
		s, err := readStanding(ctx, t, holders...)
		if err != nil {
			return s, err
		}
		silent, err := s.hear(ctx, t)
		again := errors.Is(err, errAnotherRoster) || err == nil && (!s.enough() && len(t.o.Without) == 0 || s.awaitsKeys())
		if again && look < maxLooks {
			if err := t.o.Pause(ctx); err != nil {
				return s, err
			}
			continue
		}
		if err != nil {
			return s, err
		}
		return s, s.missing(ctx, t, silent)
	}
}

// enough reports that more than half of the roster's nodes have answered.
func (s *standing) enough() bool { return 2*len(s.views) > len(s.current().Nodes) }

// silence is a node of the roster that gave no valid answer.
type silence struct {
	node fsm.NodeID
	why  string
}

// hear asks for the nodes' views, and returns who gave none.
func (s *standing) hear(ctx context.Context, t talk) (silent []silence, err error) {
	nonce := make([]byte, viewNonceBytes)
	_, _ = rand.Read(nonce) // never fails (crypto/rand)
	reply, err := persist(ctx, t, t.api.GetViews, &vaultpb.GetViewsRequest{Nonce: nonce})
	if err != nil {
		return nil, fmt.Errorf("asking the nodes who belongs to the cluster: %w", err)
	}
	s.modes = sealModes{clusterID: s.clusterID(), nonce: nonce, stated: reply.GetSealModes()}
	for _, n := range s.current().Nodes {
		v, err := viewBy(n, s.clusterID(), nonce, reply.GetViews())
		if err != nil {
			silent = append(silent, silence{n.ID, err.Error()})
			continue
		}
		if v.Roster != fsm.RosterHash(s.current()) {
			return nil, fmt.Errorf("%w: %w: node %s has %x, and version %d is %x; call another node, and if that says the same, ask who has the machine of node %s",
				ErrShown, errAnotherRoster, n.ID, v.Roster, s.current().Version, fsm.RosterHash(s.current()), n.ID)
		}
		s.views = append(s.views, v)
	}
	if len(s.views) > 0 {
		newest := slices.MaxFunc(s.views, func(a, b fsm.View) int { return cmp.Compare(a.Index, b.Index) })
		s.members = nil
		for _, m := range newest.Members {
			if !m.Leaving {
				s.members = append(s.members, m.RosterNode)
			}
		}
	}
	return silent, nil
}

// viewBy finds a node's view, and checks that the node signed it for this nonce.
func viewBy(n fsm.RosterNode, clusterID string, nonce []byte, views []*vaultpb.NodeView) (fsm.View, error) {
	i := slices.IndexFunc(views, func(v *vaultpb.NodeView) bool { return v.GetNode() == string(n.ID) })
	switch {
	case i < 0:
		return fsm.View{}, errors.New("it is not a member with the keys listed in the roster")
	case views[i].GetError() != "":
		return fsm.View{}, errors.New(views[i].GetError())
	}
	v := nodeViewOf(views[i])
	if !n.Verifies(fsm.ViewMessage(clusterID, nonce, v), views[i].GetSignature()) {
		return fsm.View{}, errors.New("its response to this challenge is not signed with its key in the roster")
	}
	return v, nil
}

// missing decides about the nodes that gave no answer. More than half of the roster is enough; else people say that it is right.
func (s *standing) missing(ctx context.Context, t talk, silent []silence) error {
	var names, reasons, answered []string
	for _, v := range s.views {
		answered = append(answered, string(v.Node))
	}
	for _, n := range silent {
		names, reasons = append(names, string(n.node)), append(reasons, fmt.Sprintf("%s (%.100s)", n.node, quote.Line(n.why))) // the words of whoever answers
	}
	switch {
	case len(t.o.Without) > 0:
		if given := slices.Sorted(slices.Values(t.o.Without)); !slices.Equal(slices.Compact(given), slices.Sorted(slices.Values(names))) {
			return fmt.Errorf("%w: you chose to continue without %s, but the nodes that do not answer are: %s", ErrShown, strings.Join(given,
				", "), list(reasons))
		}
	case s.enough():
		return nil
	default:
		question := fmt.Sprintf("Only %d of the %d nodes in roster version %d have confirmed the cluster's members, and more than half are "+
			"needed. These answered: %s. These did not: %s. An attacker with a stolen machine could show you the same screen. Do you know that "+
			"the silent nodes are really down or gone, and that none of the answering nodes is stolen?",
			len(s.views), len(s.current().Nodes), s.current().Version, list(answered), list(reasons))
		if err := t.o.ask(ctx, question); err != nil {
			return fmt.Errorf("too few nodes answer: %w; in scripts: --without %s", err, strings.Join(names, ","))
		}
	}
	for _, n := range silent {
		s.without = append(s.without, n.node)
	}
	return nil
}

func list(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// stays reports whether a node of the roster is a member still. Every answer must say so, and not only the newest: each is of an index after the question, so the word of one honest
// node is enough to keep a share from a machine that left.
func (s *standing) stays(n fsm.RosterNode) bool {
	return contains(s.members, n) && !slices.ContainsFunc(s.views, func(v fsm.View) bool { return !v.Stays(n) })
}

// spoken is a fingerprint within a text, on lines of its own.
func spoken(f fsm.Fingerprint) string { return "\n\n  " + f.Spoken("\n  ") + "\n\n" }

// nodeQuestion is about the keys of a node that is to be in a roster.
type nodeQuestion struct {
	node  fsm.RosterNode
	about string // what is signed after a yes
	still func(context.Context, talk) error
}

// compared has people compare the keys of a node that is to be in the roster with what its machine shows: no signature says yet whose they are.
func (t talk) compared(ctx context.Context, q nodeQuestion) error {
	shown := q.node.Fingerprint()
	if len(t.o.Keys) > 0 {
		if !slices.ContainsFunc(t.o.Keys, func(k string) bool { return ceremony.IsFingerprint(k, shown) }) {
			return fmt.Errorf("%w: the keys of node %s have the fingerprint %s, which does not match any --key",
				ErrShown, q.node.ID, shown.Spoken("-"))
		}
		return nil
	}
	if err := t.shows(ctx, q); err != nil {
		return fmt.Errorf("%w; in scripts: --key FINGERPRINT, as its machine shows it", err)
	}
	return nil
}

// shows asks whether a machine itself has the keys.
func (t talk) shows(ctx context.Context, q nodeQuestion) error {
	if t.o.guided.active {
		return t.readByOperator(ctx, q)
	}
	err := t.asks(ctx, fmt.Sprintf("%sNode %s will receive shares. The fingerprint of the keys of node %[2]s is%[3]sDoes \"conclave "+
		"health --config FILE\" on its machine show the same?", q.about, q.node.ID, spoken(q.node.Fingerprint())), q.still)
	if err != nil {
		return fmt.Errorf("the keys of node %s: %w", q.node.ID, err)
	}
	return nil
}
