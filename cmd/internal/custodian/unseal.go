package custodian

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// requestNonceBytes is the size of the nonce in a signed unseal request, which keeps an overheard one from being used again.
const requestNonceBytes = 32

// UnsealReport says what became of the shares.
type UnsealReport struct {
	Ceremony string       `json:"ceremony"`
	Nodes    []NodeReport `json:"nodes"`

	others   string // who has given no share yet, and how long they have
	rotating bool   // nodes that wait may serve with the former master
}

// NodeReport is a node's last word. A node that did not answer has neither Have nor Need, and says why in Reason.
type NodeReport struct {
	Node     string `json:"node"`
	Unsealed bool   `json:"unsealed"`
	Have     uint32 `json:"have"`
	Need     uint32 `json:"need"`
	Reason   string `json:"reason,omitempty"`
}

// Missing is how many shares the node still needs.
func (n NodeReport) Missing() uint32 {
	if n.Unsealed || n.Have >= n.Need {
		return 0
	}
	return n.Need - n.Have
}

// Text says where the cluster stands, and what comes next.
func (r UnsealReport) Text() string {
	var open, waiting []string
	missing := uint32(0)
	for _, n := range r.Nodes {
		switch {
		case n.Unsealed:
			open = append(open, n.Node)
		case n.Missing() > 0:
			waiting, missing = append(waiting, n.Node), max(missing, n.Missing())
		}
	}
	var b strings.Builder
	if len(open) > 0 {
		fmt.Fprintf(&b, "Unsealed: %s.\n", strings.Join(open, ", "))
	}
	if len(waiting) > 0 {
		still := "sealed"
		if r.rotating {
			still = "without the new master"
		}
		fmt.Fprintf(&b, "Your part is done. Still %s: %s. Next, %d more of the custodians%s:\n\n  conclave unseal --identity FILE\n", still, strings.Join(waiting, ", "), missing, r.others)
	}
	return b.String()
}

// LeftOut is the error that names the nodes which got no share, and what helps each; nil if there is none but those that were known to be
// down.
func (r UnsealReport) LeftOut(known []string) error {
	var out []string
	for _, n := range r.Nodes {
		if !n.Unsealed && n.Need == 0 && !slices.Contains(known, n.Node) {
			out = append(out, fmt.Sprintf("%s: %s", n.Node, n.Reason))
		}
	}
	if len(out) == 0 {
		return nil
	}
	return kind.New(kind.Unavailable, "you did nothing wrong, but not every node got a share. "+strings.Join(out,
		"; "), map[string]string{kind.MetaTry: "tell the operators; when the nodes are back, run the same command again"})
}

// Unseal gives the share of each holder to every node of the roster in force that is a member still. Members that get none are named first.
// Nodes that do not answer are reported and are no error; a refused share is one that names its custodian, after the other holders had
// their turn.
func Unseal(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, o Options, say Progress) (*UnsealReport, error) {
	t := newTalk(api, o, say)
	s, err := readFresh(ctx, t) // each holder is checked when it is its turn
	if err != nil {
		return nil, err
	}
	u := &unseal{talk: t, standing: s, recipients: s.recipients(), report: &UnsealReport{Nodes: s.outsiders(), rotating: s.master.GetRotation().GetStep() == string(fsm.StepUnseal)}}
	u.leaveOutKeyless()
	for _, n := range u.report.Nodes {
		say.sayf("node %s: %s", n.Node, n.Reason)
	}
	for _, n := range s.current().Nodes {
		if !s.stays(n) && !slices.ContainsFunc(u.report.Nodes, func(r NodeReport) bool { return r.Node == string(n.ID) }) {
			say.sayf("node %s: it left the cluster, so it gets no share", n.ID)
		}
	}
	if len(u.recipients) == 0 && len(s.recipients()) > 0 {
		return u.report, fmt.Errorf("%w: no node of the roster has published its post-quantum key; try again in a moment", ErrCeremony)
	}
	if len(u.recipients) == 0 {
		return u.report, fmt.Errorf("%w: no node of roster version %d is a member any more; add the current nodes first (conclave "+
			"ceremony roster --admit NODE --identity FILE)", ErrCeremony, s.current().Version)
	}
	if err := t.acceptSealModes(ctx, s.modes, u.recipients); err != nil {
		return nil, err
	}
	var failed []error
	for _, h := range holders {
		if err := u.give(ctx, h); err != nil {
			failed = append(failed, fmt.Errorf("custodian %s: %w", h.Name(), err))
		}
	}
	u.sayMissing()
	return u.report, errors.Join(failed...)
}

type unseal struct {
	talk
	standing   standing
	recipients []fsm.RosterNode
	report     *UnsealReport
}

// give takes one holder through: check the cluster, open the ceremony, seal the share to each node, hand over the bundle.
func (u *unseal) give(ctx context.Context, h *Holder) error {
	share, err := u.standing.share(h)
	if err != nil {
		return err
	}
	defer share.Wipe()
	if err := h.follow(u.standing.chain); err != nil {
		return err
	}
	id, err := u.start(ctx, h)
	if err != nil {
		return err
	}
	bundle, err := u.standing.bundle(h, id, share, u.recipients)
	if err != nil {
		return err
	}
	reply, err := u.submit(ctx, h, id, bundle)
	if err != nil {
		return err
	}
	c := CeremonyOf(reply.GetCeremony())
	err = u.judge(h.Name(), c, reply.GetVerdicts())
	u.report.Ceremony, u.report.others = string(id), u.helpers(c, h.Name())+", "+TimeLeft(c, u.o.Now())
	return err
}

// helpers names the other custodians whose share some sealed node lacks. A node that has fewer shares than it has accepted was restarted, and may lack anybody's.
func (u *unseal) helpers(c fsm.Ceremony, self fsm.CustodianName) string {
	var names []string
	for _, who := range u.standing.current().Custodians {
		if who.Name != self && slices.ContainsFunc(u.report.Nodes, func(n NodeReport) bool {
			accepted := slices.DeleteFunc(slices.Clone(c.Verdicts), func(v fsm.ShareVerdict) bool { return string(v.Node) != n.Node || !v.Accepted })
			return n.Missing() > 0 && (int(n.Have) < len(accepted) || !slices.ContainsFunc(accepted, func(v fsm.ShareVerdict) bool { return v.Custodian == who.Name }))
		}) {
			names = append(names, string(who.Name))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " (" + strings.Join(names, ", ") + ") must run this"
}

// share opens the holder's share, once the roster chain starts at its pin, and checks it against the master in force: a node that
// shows another master would only learn a share of no use to it, but the custodian should hear of it.
func (s standing) share(h *Holder) (ceremony.Share, error) {
	if err := s.knows(h); err != nil {
		return ceremony.Share{}, err
	}
	share, err := h.Share(s.current())
	if errors.Is(err, ceremony.ErrNoShare) && s.current().Dealing != "" {
		return ceremony.Share{}, fmt.Errorf("%w: %s is a copy from before new shares were dealt on %s: use a later one. If there is none, "+
			"the others can replace the share: conclave help custodians",
			ceremony.ErrNoShare, h.path, plain.Day(s.master.GetDealtAt().AsTime()))
	}
	if err != nil {
		return ceremony.Share{}, err
	}
	if err := share.Verify(s.master.GetCommitments(), int(s.master.GetThreshold())); err != nil {
		share.Wipe()
		if _, finished := h.Pinned(s.clusterID()); !finished {
			return ceremony.Share{}, fmt.Errorf("%w: this file is an older copy, from a ceremony that was not finished, and its share cannot "+
				"unseal the cluster; use a later copy, from after the ceremony that generated the master key", ceremony.ErrNoShare)
		}
		return ceremony.Share{}, fmt.Errorf("%w: the share in the identity does not belong to the current master key: %w. Try another "+
			"node; if that shows the same, this may be an older copy of the file: use a later one", ErrShown, err)
	}
	return share, nil
}

// start opens the ceremony on the custodian's signed request, or joins the one that is open.
func (u *unseal) start(ctx context.Context, h *Holder) (fsm.CeremonyID, error) {
	nonce := make([]byte, requestNonceBytes)
	_, _ = rand.Read(nonce) // never fails (crypto/rand)
	in := &vaultpb.StartUnsealRequest{
		RequestId: newRequestID(), Custodian: string(h.Name()), Nonce: nonce,
		Signature: h.Sign(fsm.UnsealRequestMessage(u.standing.clusterID(), h.Name(), nonce)),
	}
	reply, err := persist(ctx, u.talk, u.api.StartUnseal, in)
	if err != nil {
		return "", fmt.Errorf("starting the unseal: %w", err)
	}
	c := reply.GetCeremony()
	if c.GetId() == "" || c.GetPurpose() != string(fsm.PurposeUnseal) {
		return "", fmt.Errorf("%w: not an unseal ceremony", ErrShown)
	}
	return fsm.CeremonyID(c.GetId()), nil
}

func (s standing) bundle(h *Holder, id fsm.CeremonyID, share ceremony.Share, to []fsm.RosterNode) ([]ceremony.NodeShare, error) {
	encoded := share.Encode()
	defer clear(encoded)
	var bundle []ceremony.NodeShare
	for _, n := range to {
		key, err := s.keyOf(n)
		if err != nil {
			return nil, err
		}
		sealed, err := ceremony.SealToNode(key, ceremony.Info{
			ClusterID: s.clusterID(), Ceremony: id, Node: n.ID, Custodian: h.Name(), Purpose: ceremony.PurposeShare, SealMode: s.modes.of(n),
		}, encoded)
		if err != nil {
			return nil, err
		}
		bundle = append(bundle, ceremony.NodeShare{Node: n.ID, Sealed: sealed})
	}
	return bundle, nil
}

func (u *unseal) submit(ctx context.Context, h *Holder, id fsm.CeremonyID, bundle []ceremony.NodeShare) (*vaultpb.SubmitShareReply, error) {
	in := &vaultpb.SubmitShareRequest{
		Ceremony: string(id), Custodian: string(h.Name()), Signature: h.Sign(ceremony.BundleMessage(id, h.Name(), bundle)),
	}
	for _, s := range bundle {
		in.Shares = append(in.Shares, &vaultpb.SealedNodeShare{Node: string(s.Node), Sealed: s.Sealed})
	}
	reply, err := persist(ctx, u.talk, u.api.SubmitShare, in)
	if err != nil {
		return nil, fmt.Errorf("handing over the share: %w", err)
	}
	return reply, nil
}

// judge reports each node's verdict. A node that the answer passes over counts as one that did not answer.
func (u *unseal) judge(who fsm.CustodianName, c fsm.Ceremony, verdicts []*vaultpb.NodeVerdict) error {
	var refused []error
	for _, n := range u.recipients {
		i := slices.IndexFunc(verdicts, func(v *vaultpb.NodeVerdict) bool { return v.GetNode() == string(n.ID) })
		if i < 0 {
			u.note(NodeReport{Node: string(n.ID), Reason: "no answer"})
			continue
		}
		v := verdicts[i]
		u.note(NodeReport{Node: v.GetNode(), Unsealed: v.GetUnsealed(), Have: v.GetHave(), Need: v.GetNeed(), Reason: v.GetReason()})
		switch {
		case v.GetAccepted() && v.GetUnsealed():
			u.say.sayf("%s: node %s accepted the share and is unsealed", who, n.ID)
		case v.GetAccepted():
			u.say.sayf("%s: node %s accepted the share (%d of %d)", who, n.ID, v.GetHave(), v.GetNeed())
		case refusedBy(c, who, v):
			refused = append(refused, fmt.Errorf("%w by node %s: %s", ErrRefused, n.ID, v.GetReason()))
		case v.GetUnsealed():
			u.say.sayf("%s: node %s is unsealed already", who, n.ID)
		default:
			u.say.sayf("%s: node %s did not answer: %s", who, n.ID, v.GetReason())
		}
	}
	return errors.Join(refused...)
}

// refusedBy tells a refusal from silence: a node that judged a share says how many it needs, or the log has its verdict.
func refusedBy(c fsm.Ceremony, who fsm.CustodianName, v *vaultpb.NodeVerdict) bool {
	if v.GetUnsealed() {
		return false
	}
	return v.GetNeed() > 0 || slices.ContainsFunc(c.Verdicts, func(s fsm.ShareVerdict) bool {
		return s.Custodian == who && string(s.Node) == v.GetNode() && !s.Accepted
	})
}

// note keeps the last word of each node, but no silence over an answer.
func (u *unseal) note(n NodeReport) {
	i := slices.IndexFunc(u.report.Nodes, func(have NodeReport) bool { return have.Node == n.Node })
	switch {
	case i < 0:
		u.report.Nodes = append(u.report.Nodes, n)
	case n.Need > 0 || n.Unsealed:
		u.report.Nodes[i] = n
	}
}

func (u *unseal) sayMissing() {
	for _, n := range u.report.Nodes {
		if m := n.Missing(); m > 0 {
			u.say.sayf("node %s needs %d more of %d shares", n.Node, m, n.Need)
		}
	}
}

// silenceTime is how long a person waits before he is told why nothing happens.
const silenceTime = 4 * time.Second

// ExplainSilence says what a cluster lacks that does not answer. Its status needs no quorum.
func ExplainSilence(ctx context.Context, conn grpc.ClientConnInterface, say Progress) {
	if end, bounded := ctx.Deadline(); bounded && time.Until(end) < 4*silenceTime {
		return // the time is needed for the unseal itself
	}
	asking, cancel := context.WithTimeout(ctx, silenceTime)
	defer cancel()
	if _, err := vaultpb.NewCeremoniesClient(conn).GetRosters(asking, &vaultpb.GetRostersRequest{}); !transient(ctx, err) {
		return
	}
	asking, cancel = context.WithTimeout(ctx, 2*silenceTime)
	defer cancel()
	s, err := vaultpb.NewClusterClient(conn).Status(asking, &vaultpb.StatusRequest{SkipDigests: true})
	var down []string
	for _, n := range s.GetNodes() {
		if n.GetRole() == "unreachable" {
			down = append(down, n.GetId())
		}
	}
	switch {
	case transient(ctx, err):
		say.sayf("Too few nodes answer: more than half of them must be running. Ask the operators. If the nodes are running, check your " +
			"network, or name one with --addr in case machines were replaced. This command keeps trying for a while.")
	case s.GetLeaderless() != "" && len(down) > 0:
		say.sayf("Too few nodes are running (down: %s). More than half are needed before you can give a share. Ask the operators to start "+
			"them. This command keeps trying for a while.", strings.Join(down, ", "))
	}
}
