package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// Format is the data format that this release reads and writes. Format 1 did not encrypt its logs and was never released. Release f15aee9
// wrote no format number.
const Format = 2

// These names never change, because each release must find them in the directories of all later ones.
const (
	// MembershipFile holds the format number. NotesDir has a copy of it with a checksum.
	MembershipFile = "membership.json"
	NotesDir       = "notes"
	JournalDir     = "log"
	UsageDir       = "usage"
	// levelFile, in NotesDir, holds the highest feature level that the node has applied, with a checksum. The raft log has the level too,
	// but it cannot be read without opening the token and writing to the directory.
	levelFile = "feature-level"
)

// ErrOlder matches the errors about a directory in a format that this release no longer serves.
var ErrOlder = errors.New("this release cannot run on it")

// Check returns an error with the next step if another release wrote dir: ErrOlder or release.ErrNewer. It returns nil for a directory
// that is missing, unreadable or damaged, which the code that opens it explains.
func Check(dir string) error {
	own := parseMembership(read(filepath.Join(dir, MembershipFile)))
	spare := parseMembership(readNote(dir, MembershipFile))
	// Either file counts. A newer release need not keep the copy up to date, and repairing from a stale copy would undo its upgrade.
	if err := release.Check(nil, "its "+MembershipFile+" has data format", max(own.Format, spare.Format), Format); err != nil {
		return newer(dir, err)
	}
	if level := RecordedLevel(dir); level > fsm.FeatureLevel {
		evidence := fmt.Sprintf("it is at feature level %d, and this release understands up to %d", level, fsm.FeatureLevel)
		return newer(dir, release.Newer(nil, evidence))
	}
	oldLogs, err := checkLogs(dir)
	switch {
	case err != nil:
		return newer(dir, err)
	case own.ofF15aee9():
		return older(dir, "release 0.1", migrateAdvice)
	case spare.Format == Format: // whatever else looks old is damage, which the node repairs
		return nil
	case own.ofFormat1():
		return older(dir, "an unreleased build with data format 1",
			"Start that build, save a backup with it (conclave backup save), and restore the backup on a new node: conclave help cluster-lost")
	case oldLogs && own.Format != Format: // the membership is lost or unreadable, and the two wrote the same headers
		return older(dir, "release 0.1, or by an unreleased build with data format 1", migrateAdvice)
	}
	return nil
}

const migrateAdvice = "Release 0.1 still runs on it. To move the cluster to this release, see: conclave help migrate"

func older(dir, writer, advice string) error {
	return fmt.Errorf("the data directory %s was written by %s, and %w. It was left intact; keep it. %s", dir, writer, ErrOlder, advice)
}

func newer(dir string, why error) error {
	return fmt.Errorf("the data directory %s was left intact: %w", dir, why)
}

// membership has the fields of MembershipFile that tell the formats apart. Other formats may give them any type.
type membership struct {
	Format    int             `json:"format"`
	ClusterID json.RawMessage `json:"cluster_id"`
	NodeCA    json.RawMessage `json:"node_ca"`
	ClientCA  json.RawMessage `json:"client_ca"`
	Members   json.RawMessage `json:"members"`
}

// parseMembership returns the zero value for a text that is not a membership.
func parseMembership(text []byte) membership {
	var m membership
	if json.Unmarshal(text, &m) != nil {
		return membership{}
	}
	return m
}

// ofF15aee9 recognises that release by its two CAs, which later builds merged.
func (m membership) ofF15aee9() bool { return m.Format == 0 && m.NodeCA != nil && m.ClientCA != nil }

// ofFormat1 includes the builds that had this layout before they numbered it.
func (m membership) ofFormat1() bool {
	return m.Format == 1 || m.Format == 0 && m.ClusterID != nil && m.Members != nil
}

// checkLogs reads the header of each segment of both logs. It reports whether one has an older format, and fails if one has a newer.
func checkLogs(dir string) (old bool, err error) {
	// restore --log also accepts the folder of the lifecycle log by itself.
	for _, log := range []struct{ folder, magic string }{{JournalDir, journal.Magic}, {".", journal.Magic}, {UsageDir, usage.Magic}} {
		paths, _ := segment.List(filepath.Join(dir, log.folder)) // see Check on unreadable files
		for _, path := range paths {
			isOld, err := segment.CheckFormat(path, log.magic)
			if errors.Is(err, release.ErrNewer) {
				return false, err
			}
			old = old || isOld
		}
	}
	return old, nil
}

// RecordLevel durably notes the feature level that a node has applied, so that an older release refuses the directory before it opens it.
func RecordLevel(dir string, level uint32) error {
	if RecordedLevel(dir) >= level { // a node that replays its log passes through earlier levels
		return nil
	}
	return wholefile.Replace(filepath.Join(dir, NotesDir, levelFile), store.WithSum(fmt.Append(nil, level)))
}

// RecordedLevel returns 0 if no level is noted or the note is damaged.
func RecordedLevel(dir string) uint32 {
	level, err := strconv.ParseUint(string(readNote(dir, levelFile)), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(level)
}

// readNote returns the text of a file in NotesDir, or nil if its checksum is wrong.
func readNote(dir, name string) []byte {
	text, _ := store.WithoutSum(read(filepath.Join(dir, NotesDir, name)))
	return text
}

// read returns nil for a file that cannot be read.
func read(path string) []byte {
	content, err := wholefile.ReadStored(path)
	if err != nil {
		return nil
	}
	return content
}
