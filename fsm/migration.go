package fsm

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
)

// A cluster of release f15aee9 is migrated like a restored one: its catalog becomes a state that nobody serves (Inheritance.State), and
// the custodians begin an epoch with it. This package reads none of that release's formats.

// Migration is what a migrated cluster keeps of its origin.
type Migration struct {
	// Size and Root are those of the former lifecycle log. Its events are the first Size of this log, in today's encoding.
	Size uint64   `cbor:"1,keyasint,omitempty"`
	Root [32]byte `cbor:"2,keyasint,omitzero"`
	// ClientCA is the public key (SubjectPublicKeyInfo, DER) that signed the former client certificates. See BindCertificate.
	ClientCA []byte `cbor:"3,keyasint,omitempty"`
}

// Inheritance is the catalog of the former cluster.
type Inheritance struct {
	ClusterID string
	Dev       bool
	CreatedAt Time
	NodeCA    []byte // DER certificate that clients trust
	Applied   uint64
	Time      Time
	Log       Frontier // of the former events, in today's encoding
	Migration Migration

	Nodes        []Node
	Certificates []Certificate // without public keys
	Rosters      []Roster      // see Roster.Legacy
	Master       Master
	Classes      []Class
	Keys         []Key // destroyed ones too
	Uses         []Use
	UsesSince    Time
}

// State checks the inheritance and returns it as a state at the newest feature level. ErrInvalid, ErrRoster, ErrSnapshot.
func (in Inheritance) State() (*State, error) {
	if len(in.Rosters) == 0 {
		return nil, invalid("the cluster has no master key, so it has no keys to migrate: initialise a new one (conclave init)")
	}
	if err := VerifyRosterChain(in.Rosters); err != nil {
		return nil, err
	}
	s := newState()
	s.applied, s.now, s.tree, s.rosters, s.master, s.ledger.Since = in.Applied, in.Time, in.Log, in.Rosters, &in.Master, in.UsesSince
	s.cluster = Cluster{
		ID: in.ClusterID, Dev: in.Dev, FeatureLevel: FeatureLevel, CreatedAt: in.CreatedAt, Epoch: 1, MasterGeneration: in.Master.Generation,
		Authority: Authority{Certificate: in.NodeCA}, Migration: &in.Migration,
	}
	for _, n := range in.Nodes {
		s.nodes.Set(n.ID, &n)
	}
	for _, c := range in.Certificates {
		s.inheritCertificate(c)
	}
	for _, c := range in.Classes {
		s.classes.Set(c.Name, &c)
	}
	for _, k := range in.Keys {
		if err := s.inheritKey(k); err != nil {
			return nil, err
		}
	}
	for _, u := range in.Uses {
		if k := s.KeyRecordByID(u.Key); k != nil && !k.Destroyed() {
			u.put(s, u.Key)
		}
	}
	// The node starts from a snapshot. Reading one back applies its checks now, and derives the indexes as every node will.
	var snapshot bytes.Buffer
	if err := s.WriteSnapshot(&snapshot); err != nil {
		return nil, err
	}
	return readSnapshot(&snapshot)
}

func (s *State) inheritCertificate(c Certificate) {
	s.certificates.Set(c.Serial, &c)
	id := ActorOf(s.cluster.ID, c.Role, c.Name)
	if known, _ := s.identities.Get(id); known == nil || c.IssuedAt < known.Since {
		s.identities.Set(id, &Identity{ID: id, Since: c.IssuedAt})
	}
}

func (s *State) inheritKey(k Key) error {
	if err := k.whole(); err != nil {
		return err
	}
	if err := ValidKeyName(string(k.Name)); err != nil {
		return err
	}
	if k.Name.Own() || s.KeyRecord(k.Name) != nil {
		return invalid("the name of key %s is reserved or taken", k.Name)
	}
	k.Versions = slices.Clone(k.Versions)
	for i, v := range k.Versions {
		if !v.CompromisedAt.IsZero() {
			k.Versions[i].Tainted = materialHash(v.PublicKey, v.Blob)
		}
	}
	if k.Barrier.State == BarrierPending { // no former node runs any more
		k.Barrier.State = BarrierDone
	}
	s.names.Set(k.ID, k.Name)
	s.setKey(k)
	return nil
}

// Legacy reports whether custodians signed the roster with release f15aee9, whose rosters have no identity keys and none of the later
// fields. A migrated cluster's chain begins with such rosters, unchanged, so the hash that each custodian has pinned stays valid. No
// command can propose one: ValidRoster refuses it.
func (r Roster) Legacy() bool {
	return len(r.Nodes) > 0 && !r.extended() && !slices.ContainsFunc(r.Nodes, func(n RosterNode) bool { return len(n.IdentityKey) > 0 })
}

// migrates reports whether an epoch that began now would complete a migration. Nothing of the former cluster is lost in one.
func (s *State) migrates() bool {
	r, _ := s.Roster()
	return r.Legacy()
}

// ActionMigrate is the action of the events that record a migration.
const ActionMigrate Action = "cluster.migrate"

// recordMigration ties the lifecycle log to the checkpoints and proofs of the former one. It names the former nodes' identity keys,
// which that release did not log: their checkpoints verify by them. See Event.CertifiedKey.
func (x *execution) recordMigration() {
	m := x.state.cluster.Migration
	x.emit(Event{
		Action: ActionMigrate, Subject: clusterSubject, SubjectID: x.state.cluster.ID,
		Detail: fmt.Sprintf("release=f15aee9 leaves=%d root=%x", m.Size, m.Root),
	})
	for _, n := range x.state.nodes.Values() {
		key := base64.StdEncoding.EncodeToString(n.IdentityKey)
		x.emit(Event{Action: ActionMigrate, Subject: nodeSubject(n.ID), Detail: "release=f15aee9" + certifiedKey + key})
	}
}
