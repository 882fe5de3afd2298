package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Position is how far a state reaches. Names and clocks say only when a file was written.
type Position struct {
	Epoch  uint32
	Events uint64 // of the lifecycle log
}

// Compare orders positions by epoch, and then by events.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Events, q.Events))
}

// String implements fmt.Stringer.
func (p Position) String() string { return fmt.Sprintf("epoch %d, %d events", p.Epoch, p.Events) }

// PositionOf returns the position at which a backup or a companion file was written.
func PositionOf(m backup.Manifest) Position { return Position{m.Epoch, m.Log.Size} }

// Evidence is a file that shows how far the cluster's state has reached.
type Evidence struct {
	Path    string
	Reaches Position
	// HasState is true for a backup or an increment. Any other file only records that key material was added up to Reaches.
	HasState bool
	// IsCompanion is true for an increment or a file of restrictions, which a restore cannot use without its backup.
	IsCompanion bool
}

// Backup returns the backup that the file is, or to which it belongs by its name. It is empty for a companion that was renamed.
func (e Evidence) Backup() string {
	if !e.IsCompanion {
		return e.Path
	}
	if named := autobackup.BackupOf(e.Path); named != e.Path {
		return named
	}
	return ""
}

func evidenceOf(path string, m backup.Manifest) Evidence {
	switch {
	case m.Since == 0 || m.IsIncrement():
		return Evidence{Path: path, Reaches: PositionOf(m), HasState: true, IsCompanion: m.IsIncrement()}
	case m.Material == 0:
		return Evidence{Path: path, IsCompanion: true}
	}
	return Evidence{Path: path, Reaches: Position{m.Epoch, m.Material}, IsCompanion: true}
}

// furthestFirst puts a state before a mere record of the same keys, because a state can be restored.
func furthestFirst(a, b Evidence) int {
	order := b.Reaches.Compare(a.Reaches)
	switch {
	case order != 0 || a.HasState == b.HasState:
		return order
	case a.HasState:
		return -1
	}
	return 1
}

// NotCompared reports a file or a folder that could not be compared with the state from which the new epoch begins.
type NotCompared struct {
	Path string
	Err  error
}

// LossAccepted reports the evidence that the operator has overridden.
type LossAccepted Evidence

// LogUnread reports an encrypted log that reaches further than the restored state. Only its key shows whether it has later keys.
type LogUnread Evidence

// OpenedLossAccepted reports a log that has shown later keys after the custodians answered, and that the operator has overridden.
type OpenedLossAccepted struct{ Path string }

func (NotCompared) event()        {}
func (LossAccepted) event()       {}
func (LogUnread) event()          {}
func (OpenedLossAccepted) event() {}

const (
	// answerTime bounds each small read, because a share may have been lost with the cluster, and then hangs.
	answerTime = 10 * time.Second
	// slowestCheck is the rate, in bytes a second, that bounds the check of a whole file.
	slowestCheck = 10 << 20
)

// comparison looks for files that reach further than the state from which a new epoch would begin.
type comparison struct {
	from    Position
	genesis fsm.Roster // identifies the cluster, because several may share a folder
	tell    Progress
	skipped []string // files that are already known to be damaged
	found   []Evidence
}

// add takes note of evidence that is already verified.
func (c *comparison) add(e Evidence) {
	if e.Reaches.Compare(c.from) > 0 {
		c.found = append(c.found, e)
	}
}

// search adds the file in dir that reaches furthest. It reports and skips whatever it cannot read, so that no junk stops a recovery.
// It reads only manifests, and the whole of a file only if that file would stop the recovery.
func (c *comparison) search(ctx context.Context, dir string) {
	claims, err := c.readClaims(ctx, dir)
	if err != nil {
		c.tell.of(NotCompared{dir, err})
	}
	slices.SortStableFunc(claims, func(a, b claim) int { return furthestFirst(a.Evidence, b.Evidence) })
	for _, file := range claims {
		err := stall.Within(ctx, dir, answerTime+time.Duration(file.bytes/slowestCheck)*time.Second, func() error {
			f, err := backup.Open(file.Path)
			if err != nil {
				return err
			}
			return f.Close()
		})
		if err == nil || errors.Is(err, stall.ErrHung) { // a slow share is no reason to doubt a signed manifest
			c.add(file.Evidence)
			return
		}
		c.tell.of(NotCompared{file.Path, err})
	}
}

// claim is evidence from a manifest whose file may be damaged elsewhere.
type claim struct {
	Evidence
	bytes int64
}

// readClaims returns the files of this cluster in dir that reach further. With an error, it returns those that it has read before.
func (c *comparison) readClaims(ctx context.Context, dir string) (claims []claim, _ error) {
	var entries []os.DirEntry
	if err := stall.Within(ctx, dir, answerTime, func() (err error) { entries, err = os.ReadDir(dir); return err }); err != nil {
		return nil, err
	}
	var named, others []string
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case slices.Contains(c.skipped, path):
		case HasBackupName(path):
			named = append(named, path)
		default:
			others = append(others, path)
		}
	}
	for _, path := range slices.Concat(named, others) { // an unrelated file that hangs must not hide the backups
		var m backup.Manifest
		var bytes int64
		var isBackup bool
		err := stall.Within(ctx, dir, answerTime, func() (err error) {
			if isBackup, err = IsBackupFile(path); isBackup {
				m, bytes, err = backup.Peek(path)
			}
			return err
		})
		switch {
		case errors.Is(err, stall.ErrHung) || ctx.Err() != nil:
			return claims, err
		case err != nil:
			c.tell.of(NotCompared{path, err})
		case !isBackup || fsm.RosterHash(m.Rosters[0]) != fsm.RosterHash(c.genesis):
		case !m.InRoster():
			c.tell.of(NotCompared{path, fmt.Errorf("node %s, which wrote it, is not in the custodians' roster", m.Node)})
		case evidenceOf(path, m).Reaches.Compare(c.from) > 0:
			claims = append(claims, claim{evidenceOf(path, m), bytes})
		}
	}
	return claims, nil
}

// LaterFile returns the file in the folders for which a restore of that state would be refused. It skips damaged files.
func LaterFile(ctx context.Context, state backup.Manifest, folders []string) (_ Evidence, found bool) {
	c := comparison{from: PositionOf(state), genesis: state.Rosters[0]}
	for _, dir := range folders {
		c.search(ctx, dir)
	}
	if len(c.found) == 0 {
		return Evidence{}, false
	}
	return slices.MinFunc(c.found, furthestFirst), true
}

// ErrLoss refuses to begin an epoch without keys or changes that the files at hand show.
var ErrLoss = errors.New("later keys or changes would be lost")

// These marks separate the operator's reason from a note about a loss that is certain, or that an encrypted log may yet show.
const (
	lossMark = " -- Later keys and changes are lost on purpose: "
	riskMark = " -- Later keys and changes may be lost: "
)

// addNote adds a note to the reason, which custodians' programs of every release show and sign.
func addNote(reason, note string) (string, error) {
	if excess := len(reason) + len(note) - fsm.MaxReason; excess > 0 {
		return "", fmt.Errorf("shorten --reason by %d bytes, so that the request has room to tell the custodians of the loss", excess)
	}
	return reason + note, nil
}

// judge searches the folders. If a file reaches further, judge refuses, unless the operator has accepted the loss. In that case it
// adds the loss to the reason.
func (c *comparison) judge(ctx context.Context, folders []string, reason string, accepted bool) (string, error) {
	for _, dir := range folders {
		c.search(ctx, dir)
	}
	if err := ctx.Err(); err != nil || len(c.found) == 0 {
		return reason, err
	}
	furthest := slices.MinFunc(c.found, furthestFirst)
	if !accepted {
		return "", c.refusal(furthest)
	}
	reason, err := addNote(reason, fmt.Sprintf("%sthe cluster goes back to %s, from at least %s", lossMark, c.from, furthest.Reaches))
	if err == nil {
		c.tell.of(LossAccepted(furthest))
	}
	return reason, err
}

func (c *comparison) refusal(e Evidence) error {
	const override = "To go back on purpose, add --lose-later-keys, and the custodians will be told"
	if !e.HasState {
		return fmt.Errorf("%w: %s shows that keys or key versions were made after this state (%s). Fetch the newest increment or a "+
			"newer backup, and restore that. %s", ErrLoss, e.Path, c.from, override)
	}
	step := "restore " + e.Backup() + ". If that was renamed, rename it back; if it is missing or damaged, fetch another copy"
	if e.Backup() == "" {
		step = "restore the backup of which it is the increment, and pass this file with --log"
	}
	return fmt.Errorf("%w: %s has a later state (%s) than this one (%s). Keep all files, and %s. %s",
		ErrLoss, e.Path, e.Reaches, c.from, step, override)
}

// judgeLoss compares the survivor with its node's backup directory.
func (s *Survivor) judgeLoss(ctx context.Context, reason string, tell Progress) (string, error) {
	state := s.State()
	if s.BackupDir == "" || len(state.Rosters()) == 0 { // without a roster there is no backup
		return reason, nil
	}
	c := comparison{from: Position{state.Cluster().Epoch, state.Tree().Size}, genesis: state.Rosters()[0], tell: tell}
	return c.judge(ctx, []string{s.BackupDir}, reason, s.LoseLater || s.StopBefore != 0)
}

// judgeLoss compares the backup and its increment with the later logs, and with every folder of backups that the restore knows of.
func (r *Restoration) judgeLoss(ctx context.Context, reason string) (string, error) {
	c := comparison{from: PositionOf(r.saved), genesis: r.saved.Rosters[0], tell: r.tell, skipped: r.skipped}
	c.add(r.newestKeys())
	var unread []Evidence
	for _, l := range r.later {
		if r.isSealedAndLonger(l) {
			unread = append(unread, Evidence{Path: l.path, Reaches: r.positionIn(l, l.size)})
		}
	}
	if r.LoseLater {
		c.found, unread = append(c.found, unread...), nil
	}
	folders := append([]string{filepath.Dir(r.path)}, r.backupDirs...)
	if target, err := filepath.EvalSymlinks(r.path); err == nil { // a link such as latest.backup may lead into another folder
		folders = append(folders, filepath.Dir(target))
	}
	if dir := r.cfg.Backup.Directory; dir != "" {
		folders = append(folders, dir)
	}
	for i, dir := range folders {
		folders[i] = absolute(dir)
	}
	slices.Sort(folders)
	reason, err := c.judge(ctx, slices.Compact(folders), reason, r.LoseLater)
	if err != nil || len(unread) == 0 {
		return reason, err
	}
	// Most logs are longer than the backup and have no later key, so a refusal would make the override routine. The custodians are told
	// now, because the operator can accept the loss later without asking them again.
	for _, e := range unread {
		r.tell.of(LogUnread(e))
	}
	furthest := slices.MinFunc(unread, furthestFirst)
	return addNote(reason, fmt.Sprintf("%sthe cluster goes back to %s, and an unread log reaches %s", riskMark, c.from, furthest.Reaches))
}

// isSealedAndLonger reports whether a log reaches beyond the restored state, and only the custodians' answers can open it.
func (r *Restoration) isSealedAndLonger(l later) bool {
	return l.sealed && r.positionIn(l, l.size).Compare(PositionOf(r.saved)) > 0
}

// judgeOpenedLogs refuses to go on if a log that judgeLoss could not read shows later keys, unless the operator accepts that loss, or
// did so in the request.
func (r *Restoration) judgeOpenedLogs(signed fsm.BeginEpoch, key *ceremony.BackupIdentity) error {
	if strings.Contains(signed.Reason, lossMark) {
		return nil
	}
	from := PositionOf(r.saved)
	for _, l := range r.later {
		if !r.isSealedAndLonger(l) {
			continue
		}
		events, err := l.read(key)
		if err != nil {
			return err
		}
		switch hasLaterKeys := slices.ContainsFunc(events, func(e fsm.Event) bool {
			return e.AddsIrreplaceableData() && r.positionIn(l, e.Leaf+1).Compare(from) > 0
		}); {
		case hasLaterKeys && r.LoseLater:
			r.tell.of(OpenedLossAccepted{l.path})
		case hasLaterKeys:
			return fmt.Errorf("%w: %s, which the custodians' answers have opened, shows that keys or key versions were made after this "+
				"state (%s). Nothing was restored. To keep those keys, restore a newer backup or increment, or use conclave recover on a "+
				"node whose disk and HSM token are intact. Either needs new answers, so delete the present ones then. To go back on "+
				"purpose, repeat this command with --lose-later-keys and the same answers", ErrLoss, l.path, from)
		}
	}
	return nil
}

// positionIn returns the position of a later file's log after that many events.
func (r *Restoration) positionIn(l later, events uint64) Position {
	return Position{max(l.epoch, r.saved.Epoch), events}
}

// newestKeys returns the later file that records the newest key material. It is zero if none records any.
func (r *Restoration) newestKeys() (newest Evidence) {
	for _, l := range r.later {
		at := r.positionIn(l, l.material)
		if l.material > 0 && at.Compare(newest.Reaches) > 0 {
			newest = Evidence{Path: l.path, Reaches: at}
		}
	}
	return newest
}

// withoutNotes returns the operator's part of a request's reason.
func withoutNotes(reason string) string {
	for _, mark := range []string{lossMark, riskMark, droppedMark} {
		reason, _, _ = strings.Cut(reason, mark)
	}
	return reason
}
