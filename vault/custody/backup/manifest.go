package backup

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

// Manifest says what a backup is of. No name of a key or a client is in it.
type Manifest struct {
	Cluster string
	Epoch   uint32    // of the cluster, see fsm.BeginEpoch
	Index   uint64    // of the last entry that the backup reflects
	Time    time.Time // of that entry, by the log
	Written time.Time // by the clock of the node that wrote it
	Node    fsm.NodeID
	Alone   bool // the node reached no leader: what was decided elsewhere meanwhile is missing
	// Identity is that node's identity key (SubjectPublicKeyInfo, DER), which signed the backup.
	Identity []byte
	Software string // version of the program that wrote it
	Level    uint32 // feature level of the cluster; 0 if the release that wrote it did not record it, which means 1
	Digest   [32]byte
	Log      fsm.Tree // of the lifecycle log
	// First is the leaf at which the backup's log begins: the cluster's floor. Earlier events are in archives, and no restore needs them.
	First uint64
	// Since is 0 in a backup. Otherwise the file has only the restrictions made after a backup whose log had this many events: see WriteRestrictions.
	Since uint64
	// Material is, in a file of restrictions, the size of the log after its last event that brought key material since the backup. An
	// increment with fewer events lacks that material. It is 0 if there was none, or the release that wrote the file did not record it.
	Material uint64
	// Changes reports that a file of restrictions also has the events of the changes that a restore cannot replay.
	Changes bool
	// Base is zero, except in an increment, where it is the Digest of the backup that it continues, and Since that backup's events.
	Base [32]byte
	// Checkpoint is Log, signed by the node, for whoever keeps the log's checkpoints.
	Checkpoint string
	// Algorithms are those of the keys that live, sorted: an HSM must know them all to use every key.
	Algorithms []string
	Master     fsm.Master   // without the ceremony and date of its genesis
	Rosters    []fsm.Roster // from the genesis on; the last one names who can open the backup
	// EncryptedSettings is an age file that Content.Settings opens. It is no member of the archive, because older releases refuse
	// unknown members, and skip unknown fields.
	EncryptedSettings []byte
}

// Roster names the custodians who can open the backup, and how many of them are needed.
func (m Manifest) Roster() fsm.Roster { return m.Rosters[len(m.Rosters)-1] }

// InRoster reports whether the custodians have signed for the node that wrote the backup, with the key that it used. Otherwise the signature only says that the file is as
// somebody wrote it.
func (m Manifest) InRoster() bool {
	return slices.ContainsFunc(m.Roster().Nodes, func(n fsm.RosterNode) bool { return n.ID == m.Node && bytes.Equal(n.IdentityKey, m.Identity) })
}

// Format is the number of the layout of backups.
const Format = 1

// Restorable returns nil unless the state belongs to a newer release. Such a backup can still be verified. ErrBackup.
func (m Manifest) Restorable() error {
	return release.Check(ErrBackup, "the backup is at feature level", m.Level, fsm.FeatureLevel)
}

// maxManifest is above the largest chain of rosters that fsm accepts: 1000 versions with 64 nodes and 16 custodians each.
const maxManifest = 64 << 20

// The text of a manifest stands on its own: what fsm calls its fields may change, a backup may not.
type manifestText struct {
	Format     int          `json:"conclave_backup"`
	Level      uint32       `json:"feature_level,omitempty"`
	StateLevel uint32       `json:"state_feature_level,omitempty"` // only read: releases 0.4 to 1.0.0-rc.1 put the true level here
	Cluster    string       `json:"cluster"`
	Epoch      uint32       `json:"epoch"`
	Index      uint64       `json:"index"`
	Time       time.Time    `json:"time"`
	Written    time.Time    `json:"written"`
	Node       fsm.NodeID   `json:"node"`
	Alone      bool         `json:"without_leader,omitempty"`
	Identity   []byte       `json:"node_identity_key"`
	Software   string       `json:"software"`
	Digest     string       `json:"state_digest"`
	Checkpoint string       `json:"log_checkpoint"`
	First      uint64       `json:"log_first_leaf,omitempty"`
	Since      uint64       `json:"restrictions_since,omitempty"`
	Material   uint64       `json:"key_material_until,omitempty"`
	Changes    bool         `json:"with_other_changes,omitempty"`
	Base       string       `json:"base_state_digest,omitempty"`
	Algorithms []string     `json:"algorithms"`
	Master     masterText   `json:"master"`
	Rosters    []rosterText `json:"rosters"`
	Settings   []byte       `json:"encrypted_settings,omitempty"`
}

type masterText struct {
	Generation  uint32   `json:"generation"`
	Threshold   uint32   `json:"threshold"`
	Commitments [][]byte `json:"commitments"`
	Check       [][]byte `json:"check_values"`
	Backup      []byte   `json:"backup_key"`
}

// rosterText leaves out what the chain says anyway: the cluster, and the hash of the version before.
type rosterText struct {
	Version    uint32          `json:"version"`
	Threshold  uint32          `json:"threshold"`
	Custodians []custodianText `json:"custodians"`
	Nodes      []nodeText      `json:"nodes"`
	Signatures []signatureText `json:"signatures"`
	Dealing    fsm.CeremonyID  `json:"dealing,omitempty"`
	Generation uint32          `json:"generation,omitempty"`
	Restart    time.Duration   `json:"restart_within_ns,omitempty"`
	Exception  string          `json:"exception,omitempty"`
}

type custodianText struct {
	Name       fsm.CustodianName `json:"name"`
	Recipient  string            `json:"recipient"`
	SigningKey []byte            `json:"signing_key"`
	Declared   fsm.Declaration   `json:"declared,omitzero"`
}

type nodeText struct {
	ID          fsm.NodeID `json:"id"`
	ExchangeKey []byte     `json:"exchange_key"`
	IdentityKey []byte     `json:"identity_key"`
}

type signatureText struct {
	Custodian fsm.CustodianName `json:"custodian"`
	Signature []byte            `json:"signature"`
}

func each[A, B any](all []A, convert func(A) B) []B {
	out := make([]B, len(all))
	for i, a := range all {
		out[i] = convert(a)
	}
	return out
}

func (m Manifest) encode() ([]byte, error) {
	t := manifestText{
		Level: m.Level, Material: m.Material, Changes: m.Changes, Settings: m.EncryptedSettings,
		Format: Format, Cluster: m.Cluster, Epoch: m.Epoch, Index: m.Index, Time: m.Time, Written: m.Written, Node: m.Node, Alone: m.Alone, Identity: m.Identity, Software: m.Software,
		Digest: hex.EncodeToString(m.Digest[:]), Checkpoint: m.Checkpoint, First: m.First, Since: m.Since, Algorithms: m.Algorithms,
		Master: masterText{m.Master.Generation, m.Master.Threshold, m.Master.Commitments, m.Master.Check, m.Master.Backup},
		Rosters: each(m.Rosters, func(r fsm.Roster) rosterText {
			return rosterText{
				r.Version, r.Threshold, each(r.Custodians, func(c fsm.Custodian) custodianText { return custodianText(c) }),
				each(r.Nodes, func(n fsm.RosterNode) nodeText { return nodeText(n) }),
				each(r.Signatures, func(s fsm.RosterSignature) signatureText { return signatureText(s) }), r.Dealing, r.Generation, r.Restart, r.Exception,
			}
		}),
	}
	if m.IsIncrement() {
		t.Base = hex.EncodeToString(m.Base[:])
	}
	b, err := json.MarshalIndent(t, "", "  ")
	return append(b, '\n'), err
}

// decodeManifest reads a manifest and checks all that can be known without its signature.
func decodeManifest(text []byte) (Manifest, error) {
	var t manifestText
	err := json.Unmarshal(text, &t) // it fills in what it can, even if a newer layout has fields of other types
	if newer := cmp.Or(
		release.Check(ErrBackup, "the backup has layout", t.Format, Format),
		release.Check(ErrBackup, "the backup is at feature level", t.Level, fsm.FeatureLevel),
	); newer != nil {
		return Manifest{}, newer
	}
	if err != nil {
		return Manifest{}, fmt.Errorf("%w: its manifest cannot be read: %w", ErrBackup, err)
	}
	if t.Format != Format {
		return Manifest{}, fmt.Errorf("%w: it has layout %d, which no release writes", ErrBackup, t.Format)
	}
	digest, err := hex.DecodeString(t.Digest)
	if err != nil || len(digest) != 32 {
		return Manifest{}, fmt.Errorf("%w: the digest of its state is malformed", ErrBackup)
	}
	m := Manifest{
		Level: max(t.Level, t.StateLevel), Material: t.Material, Changes: t.Changes, EncryptedSettings: t.Settings,
		Cluster: t.Cluster, Epoch: t.Epoch, Index: t.Index, Time: t.Time, Written: t.Written, Node: t.Node, Alone: t.Alone, Identity: t.Identity, Software: t.Software,
		Digest: [32]byte(digest), Checkpoint: t.Checkpoint, First: t.First, Since: t.Since, Algorithms: t.Algorithms,
		Master: fsm.Master{Generation: t.Master.Generation, Threshold: t.Master.Threshold, Commitments: t.Master.Commitments, Check: t.Master.Check, Backup: t.Master.Backup},
	}
	if t.Base != "" {
		base, err := hex.DecodeString(t.Base)
		if err != nil || len(base) != len(m.Base) || m.Since == 0 {
			return Manifest{}, fmt.Errorf("%w: the digest of the backup that it continues is malformed", ErrBackup)
		}
		m.Base = [32]byte(base)
	}
	for _, r := range t.Rosters {
		next := fsm.Roster{
			ClusterID: t.Cluster, Version: r.Version, Threshold: r.Threshold, Custodians: each(r.Custodians, func(c custodianText) fsm.Custodian { return fsm.Custodian(c) }),
			Nodes:      each(r.Nodes, func(n nodeText) fsm.RosterNode { return fsm.RosterNode(n) }),
			Signatures: each(r.Signatures, func(s signatureText) fsm.RosterSignature { return fsm.RosterSignature(s) }),
			Dealing:    r.Dealing, Generation: r.Generation, Restart: r.Restart, Exception: r.Exception,
		}
		if n := len(m.Rosters); n > 0 {
			next.Previous = fsm.RosterHash(m.Rosters[n-1])
		}
		m.Rosters = append(m.Rosters, next)
	}
	if err := fsm.VerifyRosterChain(m.Rosters); err != nil {
		return Manifest{}, fmt.Errorf("%w: its custodians: %w", ErrBackup, err)
	}
	if m.Master.Generation != max(m.Roster().Generation, 1) || m.Master.Threshold != m.Roster().Threshold {
		return Manifest{}, fmt.Errorf("%w: its master key and its custodians do not match", ErrBackup)
	}
	return m, nil
}

// key is the one that must have signed the backup.
func (m Manifest) key() (proof.Key, error) {
	public, err := x509.ParsePKIXPublicKey(m.Identity)
	if err != nil {
		return proof.Key{}, fmt.Errorf("%w: the key of the node that wrote it: %w", ErrBackup, err)
	}
	return proof.NewKey(proof.KeyName(m.Cluster, string(m.Node)), public)
}
