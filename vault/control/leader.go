package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/policy"
)

// lead is the leader's side of a write: authorise again, stamp, commit, and wait for a restriction to be in force.
func (p *Plane) lead(ctx context.Context, from fsm.NodeID, asked proposal) (fsm.Result, error) {
	ctx, cancel := bounded(ctx) // "pending on n3" must reach the entry node before its own deadline
	defer cancel()
	e, err := fsm.DecodeEntry(asked.Entry)
	if err != nil {
		return fsm.Result{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if asked.canWait(e.Command) { // before every check, because the caller may lose their rights meanwhile
		done, err := p.Proposer.Throttle(ctx, len(asked.Entry))
		if err != nil {
			return fsm.Result{}, fmt.Errorf("%w: writes are slowed by a busy leader or a distant node: %w", ErrUnavailable, err)
		}
		defer done()
	}
	if err := p.ReadyToLead(ctx); err != nil {
		return fsm.Result{}, err
	}
	if err := p.mayPropose(from, asked.Caller, e); err != nil {
		return fsm.Result{}, err
	}
	if p.State().KeyWhoseUsesAffect(e.Command) != nil {
		_ = p.CollectUses(ctx, e.Command) // a missing node is asked again on the date, and its report can still hold the destruction
		// The caller may have lost their rights meanwhile.
		if err := p.mayPropose(from, asked.Caller, e); err != nil {
			return fsm.Result{}, err
		}
	}
	if order, retires := e.Command.(fsm.RetireVersions); retires {
		p.CollectFolderUses(ctx, order.Folder)
		// The caller may have lost their rights meanwhile.
		if err := p.mayPropose(from, asked.Caller, e); err != nil {
			return fsm.Result{}, err
		}
	}
	if fsm.Dated(e.Command) {
		if err := p.Clock.Fit(ctx); err != nil {
			return fsm.Result{}, err
		}
	}
	if err := p.Room.admit(e); err != nil {
		return fsm.Result{}, err
	}
	if r, decided, err := p.foresee(ctx, e); decided || err != nil {
		return p.inForce(ctx, r, err)
	}
	if said, ok := e.Command.(fsm.ConfirmClock); ok {
		return p.Clock.confirmClock(ctx, said, e, asked.Entry)
	}
	r, err := p.proposeEncoded(ctx, e, asked.Entry, p.Clock.Stamp(ctx))
	return p.inForce(ctx, r, err)
}

// largeReport is the size above which a node's own command is bulk work, such as a batch of a master rotation.
const largeReport = 16 << 10

// canWait reports whether a write may be throttled. Restrictions and rescues never are, nor are the small reports that nodes need in order
// to serve.
func (asked proposal) canWait(c fsm.Command) bool {
	deed := fsm.DeedOf(c)
	return !deed.Has(fsm.Restricts) && !deed.Has(fsm.Rescues) && (asked.Caller != nil || len(asked.Entry) > largeReport)
}

// foresee tries a command on the present state, and answers it without a log entry if the state machine would refuse it or change nothing. It does so for commands that
// do not need an administrator: those of custodians, certificates of one's own, and uses of a key whose budget is spent. Otherwise anybody with a certificate could fill
// the log. Commands that pass go through the log, where the state machine decides again.
func (p *Plane) foresee(ctx context.Context, e fsm.Entry) (r fsm.Result, decided bool, err error) {
	s, deed := p.State(), fsm.DeedOf(e.Command)
	switch {
	case !deed.Has(fsm.Foreseen):
		return r, false, nil
	case deed.Has(fsm.Reported):
		r, _, err = p.preview(s, e.Stamped(p.Clock.Stamp(ctx)))
		return r, r.Code != fsm.CodeOK, err
	}
	if _, logged, err := p.preview(s, e.Stamped(p.Clock.Stamp(ctx))); logged || err != nil { // the commit proves that this node leads
		return r, false, err
	}
	if s, err = p.Current(ctx); err != nil { // another leader may have changed what this one finds unchanged
		return r, false, err
	}
	r, logged, err := p.preview(s, e.Stamped(p.Clock.Stamp(ctx)))
	r.Index = min(r.Index, s.Applied())
	return r, !logged, err
}

// ReadyToLead makes sure, once a term, that this leader has applied all that earlier leaders committed: it must not authorise
// from a state that lacks a revocation.
func (p *Plane) ReadyToLead(ctx context.Context) error {
	if !p.Leads() {
		return ErrNotLeader
	}
	term := p.Proposer.Term()
	if p.leadReady.Load() == term {
		return nil
	}
	if err := p.Proposer.Barrier(ctx); err != nil {
		return err
	}
	if c := p.Clock.compareClock(ctx, always); c.sure { // before the first stamp of the term
		p.Clock.kept.begin(c.wall.Add(c.off-c.leap), p.State()) // nobody has kept the time, or this node would have been told
	}
	p.leadReady.Store(term)
	return nil
}

// Commit proposes a command of this leader's own, and returns when what it restricts is in force.
func (p *Plane) Commit(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	result, err := p.Propose(ctx, c)
	return p.inForce(ctx, result, err)
}

// inForce waits for the barrier of a result, if it is that of a restriction or of the repeat of one.
func (p *Plane) inForce(ctx context.Context, result fsm.Result, err error) (fsm.Result, error) {
	if err != nil || result.Code != fsm.CodeOK || result.Barrier == 0 {
		return result, err
	}
	return result, p.awaitBarrier(ctx, result.Barrier)
}

// Propose is Commit without waiting until a restriction is in force.
func (p *Plane) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	e := fsm.Entry{Command: c, Actor: p.actor()}
	data, err := fsm.EncodeEntry(e)
	if err != nil {
		return fsm.Result{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return p.proposeEncoded(ctx, e, data, p.Clock.Stamp(ctx))
}

// proposeEncoded stamps an entry and returns what the state machine made of it. Every entry reaches the log through it, so this is
// where a command above the cluster's feature level is kept out: it would stop the nodes of an older release. So is one that panics.
func (p *Plane) proposeEncoded(ctx context.Context, e fsm.Entry, entry []byte, at fsm.Time) (fsm.Result, error) {
	if r := p.State().Admits(e.Command); r.Code != fsm.CodeOK {
		return r, nil
	}
	if err := p.rehearse(e.Stamped(at)); err != nil {
		return fsm.Result{}, err
	}
	fsm.Stamp(entry, at)
	response, err := p.Proposer.Propose(ctx, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	result, ok := response.(fsm.Result)
	if !ok {
		return fsm.Result{}, fmt.Errorf("the state machine stopped: %v", response)
	}
	return result, nil
}

// mayPropose authorises an entry from the leader's own state. A client's entry must be proposed in the name of the caller whom
// the entry node verified, and that node must be one whose word counts; a node's own entry in that node's name.
func (p *Plane) mayPropose(from fsm.NodeID, c *policy.Principal, e fsm.Entry) error {
	s := p.State()
	if c == nil {
		return p.mayReport(s, from, e)
	}
	if e.Actor != c.ID || e.Credential != c.Credential {
		return fmt.Errorf("%w: an entry on behalf of another node", policy.ErrDenied)
	}
	deed := fsm.DeedOf(e.Command)
	if !deed.Has(fsm.Signed) {
		if err := p.mayVouch(from); err != nil {
			return err
		}
	}
	return policy.Authorize(s, *c, deed.Action, s.Concerned(e.Command))
}

// mayReport allows what nodes say of themselves, and nothing in another node's name.
func (p *Plane) mayReport(s *fsm.State, from fsm.NodeID, e fsm.Entry) error {
	_, reissues := e.Command.(fsm.RecordCertificate)
	if reissues {
		if err := mayReissue(s, from); err != nil {
			return err
		}
	}
	if !reissues && !s.MayReport(from, e.Command) || e.Actor != fsm.ActorOf(s.ClusterID(), fsm.RoleNode, string(from)) {
		return fmt.Errorf("%w: %s is not for node %s to report", policy.ErrDenied, fsm.ActionOf(e.Command), from)
	}
	if u, unsealed := e.Command.(fsm.RecordNodeUnsealed); unsealed { // which makes the process its node's incumbent
		return p.Proposer.Latest(u.Node, u.Boot)
	}
	return nil
}

// Enrolled reports whether custodians have put a node in a roster with the key that it has as a member. One that was ordered to leave is not.
func Enrolled(s *fsm.State, r fsm.Roster, node fsm.NodeID) bool {
	return slices.ContainsFunc(r.Nodes, func(n fsm.RosterNode) bool { return n.ID == node && s.GetsShares(n) })
}

// mayVouch decides whether this leader believes another node about who its client is. There is no other proof. Once there are custodians it believes only nodes that
// they have put in the roster. Otherwise anybody with a join token could add a node, and act as any administrator through it.
func (p *Plane) mayVouch(from fsm.NodeID) error {
	s := p.State()
	if n, _ := s.Node(from); n.Witness { // though it may lead
		return fmt.Errorf("%w: %w", ErrNotEnrolled, WitnessError(s, from))
	}
	if from == p.Node || Trusted(s, from) {
		return nil
	}
	roster, _ := s.Roster()
	return fmt.Errorf("%w: roster version %d does not list node %s with its present key, or the node is being removed; call "+
		"another node, or have custodians admit it with: %s", ErrNotEnrolled, roster.Version, from,
		suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(from)))
}

// WitnessError tells who calls the witness where to go.
func WitnessError(s *fsm.State, witness fsm.NodeID) error {
	var others []string
	for _, n := range s.Nodes() {
		if s.Standing(n) == fsm.StandingServing {
			others = append(others, fmt.Sprintf("%s (%s)", n.ID, n.APIAddr))
		}
	}
	return fmt.Errorf("node %s is a witness, which votes and serves no client; call %s", witness, strings.Join(others, ", "))
}

// Founder reports whether a member founded the cluster: the others joined later.
func Founder(s *fsm.State, n fsm.Node) bool { return n.ID != "" && n.JoinedAt == s.Cluster().CreatedAt }

// Trusted reports whether custodians have put a member into the roster. Before there are any, every member is that stays, but for the witness: they never will.
func Trusted(s *fsm.State, node fsm.NodeID) bool {
	n, member := s.Node(node)
	roster, convened := s.Roster()
	return !convened && member && n.RemovedAt == 0 && !n.Witness || Enrolled(s, roster, node)
}

// mayReissue: only the founder, and only while there are no custodians.
func mayReissue(s *fsm.State, from fsm.NodeID) error {
	_, mastered := s.Master()
	if n, _ := s.Node(from); mastered || !Founder(s, n) {
		return fmt.Errorf("%w: only the first node can make an administrator's certificate, and only until there is a master key; since then custodians appoint administrators with: conclave ceremony appoint", policy.ErrDenied)
	}
	return nil
}
