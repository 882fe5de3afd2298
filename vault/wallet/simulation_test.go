package wallet_test

import (
	"context"
	"crypto"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// simulation continues a cluster's state machine in virtual time. Its wallet needs an approver for more than one coin.
type simulation struct {
	hotWallet
	cluster     *vaulttest.Cluster
	approver    policy.Principal
	approverKey crypto.PrivateKey

	keeper  *wallet.Keeper
	machine *fsm.Machine
	lagging *fsm.State // what the signing node has applied; nil: everything
	now     fsm.Time
	events  []fsm.Event
}

func newSimulation(t *testing.T, family fsm.Family) simulation {
	t.Helper()
	c := vaulttest.Start(t)
	certificate := c.Issue(fsm.RoleUser, "olga", 80*24*time.Hour, 0)
	approver := policy.Principal{ID: fsm.ActorOf(c.ID, fsm.RoleUser, "olga"), Credential: members.CredentialOf(certificate.Leaf)}
	c.Propose(fsm.ChangeGroup{Name: "treasury", Add: []fsm.Member{{Who: fsm.WhoOf(approver.ID), Origin: approver.Serial}}})
	h := newHotWallet(t, c, family, func(r *fsm.WalletRules) {
		r.Approvers, r.Chains[0].Limits[0].ApprovalAbove = fsm.Approvers{Group: "treasury", Count: 1}, "1"
	})
	return simulation{hotWallet: h, cluster: c, approver: approver, approverKey: certificate.PrivateKey}
}

// started returns a copy that begins at the cluster's state.
func (s *simulation) started() *simulation {
	state := s.cluster.Node("n1").Replica.State()
	next := *s
	next.machine, next.now = fsm.Continue(state), state.Time().Add(time.Hour)
	next.keeper = s.cluster.Node("n1").Wallets.On(&next)
	return &next
}

func (s *simulation) state() *fsm.State { return s.machine.Publish().At(s.now) }

func (s *simulation) commit(by policy.Principal, command fsm.Command) fsm.Result {
	e := fsm.Entry{Command: command, Actor: by.ID, Credential: by.Credential, Time: s.now}
	if !fsm.IsRepeatable(command) {
		e.RequestID = fsm.RequestID(warrant.NewRequestID(s.now.Time()))
	}
	encoded, err := fsm.EncodeEntry(e)
	noError(s.t, err)
	result, events, err := s.machine.Apply(s.state().Applied()+1, encoded)
	noError(s.t, err)
	s.events = append(s.events, events...)
	return result
}

// State is that of the node which signs.
func (s *simulation) State() *fsm.State {
	if s.lagging != nil {
		return s.lagging
	}
	return s.state()
}

func (s *simulation) Current(context.Context) (*fsm.State, error) { return s.state(), nil }

func (s *simulation) WriteRepeatable(_ context.Context, by policy.Principal, command fsm.Command) (fsm.Result, error) {
	result := s.commit(by, command)
	return result, control.Refusal(result)
}

func (s *simulation) sign(r wallet.Request) (wallet.Signed, error) {
	return s.keeper.Sign(s.t.Context(), s.cluster.Admin, r)
}

func (s *simulation) waits(request string) bool {
	r := s.state().Approvals().Request(request)
	return r != nil && r.Open(s.now) && len(r.Consents) == 0
}

func (s *simulation) approve(r *fsm.ChangeRequest) {
	signature, err := warrant.Sign(s.approverKey, warrant.VerdictMessage(r.Hash(), true))
	noError(s.t, err)
	noError(s.t, control.Refusal(s.commit(s.approver, fsm.DecideRequest{ID: r.ID(), Approve: true, Signature: signature})))
}

// history returns the entry of a transaction in the wallet's history.
func (s *simulation) history(id string) fsm.SignedTransaction {
	i := slices.IndexFunc(s.events, func(e fsm.Event) bool { return e.SignedByWallet() && fsm.ParseSignedTransaction(e).ID == id })
	if i < 0 {
		s.t.Fatalf("the history lacks transaction %q", id)
	}
	return fsm.ParseSignedTransaction(s.events[i])
}

// restore begins a new epoch from a backup, with the log that was written since. The wallet is then held.
func (s *simulation) restore(backup *fsm.State) {
	roster, _ := backup.Roster()
	roster.Version, roster.Previous, roster.Signatures = roster.Version+1, fsm.RosterHash(roster), nil
	signatures := func(message []byte) (all []fsm.RosterSignature) {
		for _, who := range s.cluster.Custodians {
			all = append(all, fsm.RosterSignature{Custodian: who.Name(), Signature: who.Sign(message)})
		}
		return all
	}
	roster.Signatures = signatures(fsm.RosterMessage(fsm.RosterHash(roster)))
	begin := fsm.BeginEpoch{
		Epoch: backup.Cluster().Epoch + 1, Base: backup.Applied(), Size: backup.Tree().Size, Root: backup.Tree().Root, Roster: roster,
		Complete: true, Reason: "fire", Expires: s.now.Add(time.Hour),
	}
	begin.Signatures = signatures(fsm.EpochMessage(begin))
	s.machine = fsm.Continue(backup)
	result, _ := s.machine.ApplyAlone(backup.Applied()+1, fsm.Entry{Command: begin, Actor: s.cluster.Admin.ID, Time: s.now})
	noError(s.t, control.Refusal(result))
	inBackup := func(e fsm.Event) bool { return e.Index <= backup.Applied() }
	s.machine.RecountSignatures(backup.Applied()+2, s.now, backup, slices.DeleteFunc(slices.Clone(s.events), inBackup))
}
