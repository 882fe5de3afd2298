package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// ErrNoCluster: the data directory belongs to no cluster yet.
var ErrNoCluster = errors.New("this node belongs to no cluster yet; on the cluster's first node run: conclave init --config FILE; " +
	"on others run conclave join, or set join.token_file")

// ErrRestores is ErrNoCluster on a machine that is to bring one back. Who founded another one there would lose the way to the keys that custodians are opening.
var ErrRestores error = restoring{}

type restoring struct{}

func (restoring) Error() string {
	return "this machine is restoring a cluster and is waiting for its custodians' answers: conclave restore BACKUP --config FILE " +
		"--answer FILE …, with the same --log as before. If the request came from conclave migrate, give the answers to that command. To " +
		"use the machine for something else, move its data directory aside: the answers can be decrypted only with the HSM token in it"
}

// Is makes it an ErrNoCluster.
func (restoring) Is(target error) bool { return target == ErrNoCluster }

// restores reports whether custodians were asked to bring a cluster back on this machine.
func restores(dir string) bool {
	q, err := KeptRequest(dir)
	return err == nil && q.Generation != 0 && !q.Rehearsal // 0: of conclave recover, on a node
}

// ErrGivenUp: the cluster began another epoch without this node.
var ErrGivenUp = errors.New("the cluster has gone on without this node")

// LoadMembership reads to which cluster the node of a data directory belongs. ErrNoCluster: to none yet. ErrGivenUp: to none any more.
// It fails as Check does for a directory of another release.
func LoadMembership(dir string) (members.Membership, error) {
	var m members.Membership
	if err := Check(dir); err != nil {
		return m, err
	}
	if why, err := wholefile.ReadStored(filepath.Join(dir, GivenUpFile)); err == nil {
		return m, fmt.Errorf("%w: %s", ErrGivenUp, why)
	}
	b, err := wholefile.ReadStored(filepath.Join(dir, MembershipFile))
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(RaftPath(dir)); err == nil { // it would found another cluster, or join with a spent token
			return m, fmt.Errorf("%s contains a node's data, but %s, which identifies the node, is missing; %s", dir, MembershipFile, giveBack)
		}
		if restores(dir) {
			return m, ErrRestores
		}
		return m, ErrNoCluster
	}
	if err != nil {
		return m, err
	}
	var file membershipText
	if err := json.Unmarshal(b, &file); err != nil {
		return m, fmt.Errorf("%s is damaged: %w; %s", MembershipFile, err, giveBack)
	}
	if file.Format != Format || !whole(file.Membership) {
		return m, fmt.Errorf("%s is damaged: a part of it is missing; %s", MembershipFile, giveBack)
	}
	return file.Membership, nil
}

// membershipText is the content of MembershipFile.
type membershipText struct {
	Format int `json:"format"`
	members.Membership
}

// giveBack is what helps where a file is gone that no other node has.
const giveBack = "restore it from any backup of this node. If you have none, " + rejoin.Advice

// MendMembership brings back what was lost or damaged of the membership, from the copy that lies among the notes, with a checksum; or the copy.
func MendMembership(dir string) error {
	path, spare := filepath.Join(dir, MembershipFile), filepath.Join(dir, NotesDir, MembershipFile)
	now, err := wholefile.ReadStored(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil // whoever needs it says so
	}
	kept, err := wholefile.ReadStored(spare)
	if err == nil {
		kept, err = store.WithoutSum(kept)
	}
	switch {
	case err == nil && !bytes.Equal(kept, now):
		return wholefile.Replace(path, kept)
	case err != nil && json.Valid(now):
		return copyMembership(dir, now)
	}
	return nil
}

func copyMembership(dir string, text []byte) error {
	if err := os.MkdirAll(filepath.Join(dir, NotesDir), 0o700); err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dir, NotesDir, MembershipFile), store.WithSum(text))
}

func whole(m members.Membership) bool {
	return m.ClusterID != "" && m.Node != "" && len(m.GossipKey) != 0 && len(m.Key()) != 0
}

// SaveMembership makes the node a member, for ever: it refuses a membership with which the node could not start.
func SaveMembership(dir string, m members.Membership) error {
	if !whole(m) {
		return errors.New("the membership data in the cluster's response is incomplete; nothing was written")
	}
	b, err := json.MarshalIndent(membershipText{Format, m}, "", "  ")
	if err != nil {
		return err
	}
	if err := copyMembership(dir, b); err != nil { // first: it is what counts
		return err
	}
	return wholefile.Replace(filepath.Join(dir, MembershipFile), b)
}

// HalfRestored reports whether a directory has what an earlier try left that ended before the node became a member.
func HalfRestored(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, MembershipFile))
	q, unasked := KeptRequest(dir)
	return errors.Is(err, os.ErrNotExist) && unasked == nil && q.Generation != 0 // 0: of conclave recover, on a node
}
