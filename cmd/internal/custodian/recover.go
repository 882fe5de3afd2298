package custodian

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Recovery is a custodian's part after an epoch has begun. It runs Unseal, Appoint and Roster when each is due, with all their checks
// and questions. What is due follows from the cluster's state, so a second run continues where the first one stopped.
type Recovery struct {
	Plan epoch.Plan
	// Request is the request that the plan came with, or nil if it came in a file of its own.
	Request *epoch.Request
	// Compared means that the custodian has confirmed the request's verification words.
	Compared bool
	// Administrator is the candidate of the plan, or nil.
	Administrator *Candidate
	// AcceptWeaker is RosterChange.AcceptWeaker for the plan's nodes.
	AcceptWeaker bool
	// Appointing are the options for the appointment, and Options those for everything else.
	Appointing, Options Options
	// Interrupted is the error with which Confirm reports that the person pressed Ctrl-C.
	Interrupted error
}

// Complete blocks until the administrator is appointed, and the plan's nodes are in the roster and unsealed. It returns that roster.
func (r Recovery) Complete(ctx context.Context, conn grpc.ClientConnInterface, h *Holder, say Progress) (fsm.Roster, error) {
	// Without a pin, the only root of trust would be the CA in the plan, which anybody can write.
	if _, pinned := h.Pinned(r.Plan.Contact.ClusterID); !pinned {
		return fsm.Roster{}, badUsage("%s does not know cluster %s: use the identity file with which you answered the request",
			h.path, r.Plan.Contact.ClusterID)
	}
	f := &recoveryFlow{
		Recovery: r, talk: newTalk(vaultpb.NewCeremoniesClient(conn), r.Options, say), cluster: vaultpb.NewClusterClient(conn), holder: h,
		heard: map[string]bool{},
	}
	if err := f.checkEpoch(ctx); err != nil {
		return fsm.Roster{}, err
	}
	for told := ""; ; {
		s, err := readStanding(ctx, f.talk, h)
		if err != nil {
			return fsm.Roster{}, err
		}
		awaited, err := f.advance(ctx, s)
		if err != nil || awaited == "" {
			return s.current(), err
		}
		if awaited != told {
			say.sayf("Waiting for %s.", awaited)
			told = awaited
		}
		if err := f.o.Pause(ctx); err != nil {
			return fsm.Roster{}, fmt.Errorf("stopped while waiting for %s; run the same command to resume: %w", awaited, err)
		}
	}
}

type recoveryFlow struct {
	Recovery
	talk
	cluster vaultpb.ClusterClient
	holder  *Holder

	since     uint32          // the version of the plan's roster
	heard     map[string]bool // see guidance
	signed    bool            // an appointment was confirmed and signed
	appointed bool
	started   bool          // all new nodes were seen running
	joinedAt  uint64        // an index at which all of them were members
	given     *UnsealReport // what became of the share; nil: it is to be given
	givenTo   [32]byte      // hash of the roster whose nodes got it
}

// versionIn returns the version of the plan's roster, or 0 if a chain lacks it.
func (r Recovery) versionIn(chain []fsm.Roster) uint32 {
	return uint32(slices.IndexFunc(chain, func(in fsm.Roster) bool { return fsm.RosterHash(in) == r.Plan.Roster }) + 1)
}

// advance does what is due, and returns what it waits for; empty when nothing is left.
func (f *recoveryFlow) advance(ctx context.Context, s standing) (awaited string, err error) {
	if f.since = f.versionIn(s.chain); f.since == 0 || s.clusterID() != f.Plan.Contact.ClusterID {
		return "", fmt.Errorf("%w: the node that answers does not belong to this recovery: check --addr and CONCLAVE_ADDR, "+
			"and ask the operator for the current file", ErrShown)
	}
	sealed, err := f.unseal(ctx, s)
	if err != nil {
		return "", err
	}
	// The appointment comes first: a new roster would abort it, and only an administrator can let nodes join.
	if awaited, err = f.appoint(ctx); err != nil || awaited != "" {
		return awaited, err
	}
	if awaited, err = f.admit(ctx, s); err != nil || awaited != "" {
		return awaited, err
	}
	if len(sealed) > 0 {
		return "other custodians to unseal " + list(sealed), nil
	}
	return "", nil
}

// unseal gives the share once for each roster, and returns the nodes that still wait for others. It does not ask whether a node is
// sealed now, so that a command which was left running does not undo "conclave seal".
func (f *recoveryFlow) unseal(ctx context.Context, s standing) (sealed []string, err error) {
	if roster := fsm.RosterHash(s.current()); f.given == nil || f.givenTo != roster {
		if f.given, err = Unseal(ctx, f.api, []*Holder{f.holder}, f.o, f.say); err != nil {
			return nil, err
		}
		f.givenTo = roster
		f.given.Nodes = slices.DeleteFunc(f.given.Nodes, func(n NodeReport) bool { return !hasNode(s.recipients(), fsm.NodeID(n.Node)) })
		if err := f.given.LeftOut(nil); err != nil {
			return nil, err
		}
	}
	reply, err := f.ceremony(ctx, f.given.Ceremony)
	if err != nil {
		return nil, err
	}
	f.given.Nodes = slices.DeleteFunc(f.given.Nodes, func(n NodeReport) bool {
		return n.Unsealed || slices.Contains(reply.GetUnsealed(), n.Node)
	})
	sealed = each(f.given.Nodes, func(n NodeReport) string { return n.Node })
	if len(sealed) > 0 && reply.GetPhase() != string(fsm.PhaseShares) {
		question := fmt.Sprintf("The unseal of %s ended before enough custodians took part. Give your share again?", list(sealed))
		f.given, err = nil, f.o.ask(ctx, question)
	}
	return sealed, err
}

func (f *recoveryFlow) appoint(ctx context.Context) (awaited string, err error) {
	if f.Administrator == nil || f.appointed {
		return "", nil
	}
	t := f.talk
	t.o.guided.since = f.since
	m := appointment{talk: t, who: *f.Administrator}.matter()
	open, err := f.common(ctx, m)
	if err != nil {
		return "", err
	}
	if !isDone(open) && !f.among(open.GetAppointment().GetSignatures()) {
		o := f.Appointing
		// One confirmation starts at most one ceremony, so that an appointment which somebody aborts does not come back by itself.
		agreed := f.signed && open != nil || !f.signed && f.vouched()
		o.Ceremony, o.guided = open.GetId(), guidance{active: true, since: f.since, keyQuestion: f.keyQuestion(), agreed: agreed}
		open, err = Appoint(ctx, f.api, []*Holder{f.holder}, *f.Administrator, o, f.say)
		if err != nil && !f.refused(err) {
			if other, failed := f.common(ctx, m); failed == nil && isDone(other) {
				f.say.sayf("Enough other custodians have signed the appointment.")
				open, err = other, nil
			}
		}
		if err != nil {
			return "", err
		}
		f.signed = true
	}
	if f.appointed = isDone(open); !f.appointed {
		return "other custodians to appoint " + f.Administrator.Name, nil
	}
	f.withdraw(ctx, m)
	return "", nil
}

func isDone(c *vaultpb.Ceremony) bool { return c.GetPhase() == string(fsm.PhaseDone) }

// refused reports an error that ends the command even if the other custodians have done what it was about.
func (f *recoveryFlow) refused(err error) bool {
	return errors.Is(err, SaidNo{}) || errors.Is(err, ErrShown) || errors.Is(err, f.Interrupted)
}

// withdraw aborts this custodian's own appointment if another one for the same key is done. It would otherwise look like open work for an
// hour. Errors are ignored, because it expires anyway.
func (f *recoveryFlow) withdraw(ctx context.Context, m matter) {
	reply, _ := f.api.ListCeremonies(ctx, &vaultpb.ListCeremoniesRequest{Purpose: string(m.purpose)})
	for _, c := range reply.GetCeremonies() {
		signatures := c.GetAppointment().GetSignatures()
		if c.GetPhase() == string(fsm.PhaseSign) && m.differs(c) == nil && f.among(signatures[:min(1, len(signatures))]) {
			in := &vaultpb.AbortCeremonyRequest{RequestId: newRequestID(), Ceremony: c.GetId(), Reason: "another ceremony made this appointment"}
			_, _ = f.api.AbortCeremony(ctx, in)
		}
	}
}

// vouched reports that the words which the custodian compared also settle the administrator's key. A key that its owner generated needs
// the owner's word, because it could have been replaced on its way to the operator.
func (f *recoveryFlow) vouched() bool {
	return f.Compared && f.Plan.KeyMaker == epoch.ByOperator && f.Request.Timely(f.o.Now()) == nil
}

func (f *recoveryFlow) admit(ctx context.Context, s standing) (awaited string, err error) {
	change := RosterChange{Admit: f.missingFrom(s.recipients()), AcceptWeaker: f.AcceptWeaker}
	if len(change.Admit) == 0 {
		return "", nil
	}
	if absent := f.missingFrom(s.members); len(absent) > 0 {
		return "the operator to join " + list(absent), nil
	}
	if stopped, err := f.notRunning(ctx, change.Admit); err != nil || len(stopped) > 0 {
		return "the operator to start " + list(stopped) + ", and for the data to be copied", err
	}
	awaited = "the roster with " + list(change.Admit) + " to take effect"
	next, _, err := nextRoster(talk{}, s, change)
	if err != nil {
		return "", err
	}
	open, err := f.common(ctx, rosterFlow{next: next}.matter())
	if err != nil || f.among(open.GetRoster().GetSignatures()) {
		return awaited, err
	}
	o := f.o
	o.Ceremony, o.guided = open.GetId(), guidance{active: true, heard: f.heard, joins: open != nil}
	_, err = Roster(ctx, f.api, []*Holder{f.holder}, change, o, f.say)
	if err == nil || f.refused(err) {
		return awaited, err
	}
	if now, failed := readStanding(ctx, f.talk, f.holder); failed == nil && fsm.RosterHash(now.current()) == fsm.RosterHash(next) {
		f.say.sayf("Enough other custodians have signed the roster.")
		return awaited, nil
	}
	return "", err
}

// notRunning returns the nodes that have joined but are not ready for a share. In the roster, they would outnumber those that answer.
func (f *recoveryFlow) notRunning(ctx context.Context, nodes []string) ([]string, error) {
	if f.started { // the status is expensive in a large cluster
		return nil, nil
	}
	status, err := persist(ctx, f.talk, f.cluster.Status, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return nil, fmt.Errorf("reading the status: %w", err)
	}
	f.joinedAt = cmp.Or(f.joinedAt, status.GetIndex())
	stopped := slices.DeleteFunc(slices.Clone(nodes), func(id string) bool {
		return slices.ContainsFunc(status.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetId() == id && n.GetApplied() >= f.joinedAt })
	})
	f.started = len(stopped) == 0
	return stopped, nil
}

// common returns the ceremony for a matter on which all custodians' programs settle: one that is done, or else the open one with the
// lowest id. Custodians who confirm at the same moment each open their own, and would otherwise wait for each other forever.
func (f *recoveryFlow) common(ctx context.Context, m matter) (chosen *vaultpb.Ceremony, _ error) {
	reply, err := persist(ctx, f.talk, f.api.ListCeremonies, &vaultpb.ListCeremoniesRequest{Purpose: string(m.purpose)})
	if err != nil {
		return nil, fmt.Errorf("reading the ceremonies: %w", err)
	}
	for _, c := range reply.GetCeremonies() {
		switch {
		case !m.usable(c) || m.differs(c) != nil:
		case c.GetPhase() == string(fsm.PhaseDone):
			return c, nil
		case chosen == nil || c.GetId() < chosen.GetId():
			chosen = c
		}
	}
	return chosen, nil
}

// among reports whether one of the signatures is this custodian's.
func (f *recoveryFlow) among(signatures []*vaultpb.RosterSignature) bool {
	return slices.Contains(each(signatures, (*vaultpb.RosterSignature).GetCustodian), string(f.holder.Name()))
}

// missingFrom returns the plan's nodes that a list lacks.
func (f *recoveryFlow) missingFrom(nodes []fsm.RosterNode) []string {
	return texts(slices.DeleteFunc(slices.Clone(f.Plan.Nodes), func(id fsm.NodeID) bool { return hasNode(nodes, id) }))
}

func hasNode(nodes []fsm.RosterNode, id fsm.NodeID) bool {
	return slices.ContainsFunc(nodes, func(n fsm.RosterNode) bool { return n.ID == id })
}
