package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// Migration makes a new node the first one of a cluster that an earlier release wrote. It works like a restore, with a converted
// catalog in the place of a backup.
type Migration struct {
	Config      config.Config // of the new node
	Inheritance fsm.Inheritance
	// Events are the former lifecycle log in today's encoding.
	Events iter.Seq2[[]byte, error]
	// Then returns further commands for the new node to apply before it starts. It gets the master key, and must not keep it.
	Then     func(ctx context.Context, master *hsm.Master, self fsm.Node) ([]fsm.Command, error)
	Progress Progress
}

// Migrated is what a migration carried over.
type Migrated struct {
	Cluster      string `json:"cluster"`
	Keys         int    `json:"keys"`
	Opened       int    `json:"versions_opened"`
	Classes      int    `json:"classes"`
	Certificates int    `json:"certificates"`
	Events       uint64 `json:"events"`
}

// open checks the catalog and the new data directory, and opens the new node's token.
func (m Migration) open() (*fsm.State, token.Token, error) {
	state, err := m.Inheritance.State()
	if err != nil {
		return nil, nil, err
	}
	if has, err := datadir.LoadMembership(m.Config.DataDir); err == nil && has.ClusterID == state.ClusterID() && !datadir.HalfRestored(m.Config.DataDir) {
		return nil, nil, fmt.Errorf("%s holds this cluster already, and nothing was changed: if you have migrated it, "+
			"start it with conclave server", m.Config.DataDir)
	}
	if err := mayReceive(m.Config); err != nil {
		return nil, nil, err
	}
	t, err := newToken(m.Config, m.Progress)
	return state, t, err
}

// Request writes what the custodians are to sign to a new file.
func (m Migration) Request(out string) (q epoch.Request, err error) {
	if err := RoomForRequest(m.Config.DataDir, out); err != nil {
		return q, err
	}
	state, t, err := m.open()
	if err != nil {
		return q, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	self, err := members.Newcomer(m.Config.Member(), t, state.ClusterID())
	if err != nil {
		return q, err
	}
	if err := fitsCatalog(self, m.Inheritance); err != nil {
		return q, err
	}
	tree := state.Tree()
	q = epoch.Request{Chain: state.Rosters(), Until: state.Time(), Generation: m.Inheritance.Master.Generation, Begin: fsm.BeginEpoch{
		Epoch: state.Cluster().Epoch + 1, Base: state.Applied(), Size: tree.Size, Root: tree.Root, Complete: true, Files: state.Digest(),
		Reason: "migration from release f15aee9", Newcomer: &self, Roster: nextRoster(state.Rosters(), self.RosterNode()), Expires: expiry(),
	}}
	if err := datadir.KeepRequest(m.Config.DataDir, q); err != nil {
		return q, err
	}
	return q, writeRequest(q, out, m.Progress)
}

// fitsCatalog refuses a token that cannot take over, before the custodians are asked.
func fitsCatalog(self fsm.Node, in fsm.Inheritance) error {
	if i := slices.IndexFunc(in.Nodes, func(n fsm.Node) bool { return bytes.Equal(n.IdentityKey, self.IdentityKey) }); i >= 0 {
		return fmt.Errorf("the new node's token is that of the former node %s: give it a token of its own, so that the former cluster "+
			"stays as it is", in.Nodes[i].ID)
	}
	for _, k := range in.Keys {
		hasMaterial := slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return len(v.Blob) > 0 })
		if hasMaterial && !slices.Contains(self.Device.Algorithms, k.Algorithm) {
			return fmt.Errorf("the new node's HSM (%s) cannot use %s, which key %s needs: choose another one", self.Device.HSM, k.Algorithm, k.Name)
		}
	}
	return nil
}

// Finish begins the cluster on the new node with the custodians' answers. It opens every key version first. Until it has written the
// membership the node belongs to no cluster, so it can be run again after a failure.
func (m Migration) Finish(ctx context.Context, answerFiles []string) (done Migrated, _ *Begun, err error) {
	state, t, err := m.open()
	if err != nil {
		return done, nil, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	q, err := waitingRequest(m.Config.DataDir)
	if err != nil {
		return done, nil, err
	}
	if q.Begin.Files != state.Digest() {
		return done, nil, errors.New("the custodians answered a request for a different state: --from names another node, or that node " +
			"has run since. Name the same node, or make a new request")
	}
	answers, err := readAnswers(answerFiles)
	if err != nil {
		return done, nil, err
	}
	signed, err := q.Signed(answers)
	if err != nil {
		return done, nil, err
	}
	master, err := m.openMaster(q, t, answers)
	if err != nil {
		return done, nil, err
	}
	defer master.Wipe()
	if state, err = m.Inheritance.State(); err != nil { // now with the backup key
		return done, nil, err
	}
	var tried Rehearsed
	if err := tryUnder(ctx, t, state, master, &tried, m.Progress); err != nil {
		return done, nil, err
	}
	if len(tried.Failed) > 0 {
		first := tried.Failed[0]
		return done, nil, fmt.Errorf("nothing was migrated: %d key versions cannot be unwrapped; the first is version %d of %s: %s. "+
			"Migrate from another node", len(tried.Failed), first.Version, first.Key, first.Error)
	}
	then, err := m.Then(ctx, master, *signed.Newcomer)
	if err != nil {
		return done, nil, err
	}
	s, err := emptySurvivor(m.Config, t)
	if err != nil {
		return done, nil, err
	}
	if err := errors.Join(m.fill(s, state, append([]fsm.Command{signed}, then...)), s.Close()); err != nil {
		return done, nil, err
	}
	in := m.Inheritance
	done = Migrated{in.ClusterID, len(in.Keys), tried.Opened, len(in.Classes), len(in.Certificates), in.Log.Size()}
	return done, &Begun{s.State(), q}, nil
}

// openMaster combines the shares. It also gives the inheritance the public key for backups, which the former release did not have.
func (m *Migration) openMaster(q epoch.Request, t hsm.Token, answers []epoch.Answer) (*hsm.Master, error) {
	in := &m.Inheritance
	secret, _, err := q.Secret(t.Exchange(), in.Master, answers) // that release dealt with Feldman's commitments: no strays
	if err != nil {
		return nil, err
	}
	defer secret.Wipe()
	backupKey, err := ceremony.BackupKey(secret, in.ClusterID, in.Master.Generation, false)
	if err != nil {
		return nil, err
	}
	in.Master.Backup = backupKey.Recipient()
	return hsm.DeriveMaster(secret, in.ClusterID, in.Master.Generation)
}

// fill writes the new node's data directory. The first command begins the epoch.
func (m Migration) fill(s *Survivor, state *fsm.State, commands []fsm.Command) error {
	if err := s.begun(state); err != nil {
		return err
	}
	if err := putLog(s.journal, fsm.Floor{}, m.Events); err != nil {
		return err
	}
	if s.journal.Next() != state.Tree().Size {
		return errors.New("the former node's lifecycle log changed while it was read: stop the node, and make a new request")
	}
	for _, c := range commands {
		index := max(s.State().Applied()+1, s.remains.Next())
		if err := s.apply(index, c, fsm.ActorOf(state.ClusterID(), fsm.RoleNode, string(s.Self))); err != nil {
			return fmt.Errorf("%s: %w", fsm.ActionOf(c), err)
		}
	}
	self, _ := s.State().Node(s.Self)
	s.membership = members.Alone(state.ClusterID(), self)
	return s.install()
}
