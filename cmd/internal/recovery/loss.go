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
}

func evidenceOf(path string, m backup.Manifest) Evidence {
	switch {
	case m.Since == 0 || m.IsIncrement():
		return Evidence{path, PositionOf(m), true}
	case m.Material == 0:
		return Evidence{Path: path}
	}
	return Evidence{Path: path, Reaches: Position{m.Epoch, m.Material}}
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

func (NotCompared) event()  {}
func (LossAccepted) event() {}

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
	for _, path := range backupsAmong(dir, entries) {
		var m backup.Manifest
		var bytes int64
		err := stall.Within(ctx, dir, answerTime, func() (err error) { m, bytes, err = backup.Peek(path); return err })
		switch {
		case errors.Is(err, stall.ErrHung) || ctx.Err() != nil:
			return claims, err
		case err != nil:
			c.tell.of(NotCompared{path, err})
		case fsm.RosterHash(m.Rosters[0]) != fsm.RosterHash(c.genesis):
		case !m.InRoster():
			c.tell.of(NotCompared{path, fmt.Errorf("node %s, which wrote it, is not in the custodians' roster", m.Node)})
		case evidenceOf(path, m).Reaches.Compare(c.from) > 0:
			claims = append(claims, claim{evidenceOf(path, m), bytes})
		}
	}
	return claims, nil
}

// LaterFile returns the file in the folders for which a restore of that state would be refused, or "". It skips damaged files.
func LaterFile(ctx context.Context, state backup.Manifest, folders []string) string {
	c := comparison{from: PositionOf(state), genesis: state.Rosters[0]}
	for _, dir := range folders {
		c.search(ctx, dir)
	}
	if len(c.found) == 0 {
		return ""
	}
	return slices.MinFunc(c.found, furthestFirst).Path
}

// ErrLoss refuses to begin an epoch without keys or changes that the files at hand show.
var ErrLoss = errors.New("later keys or changes would be lost")

// lossMark separates the operator's reason from the note about the loss.
const lossMark = " -- Later keys and changes are lost on purpose: "

// judge searches the folders. If a file reaches further, judge refuses, unless the operator has accepted the loss. In that case it
// adds the loss to the reason, which custodians' programs of every release show and sign.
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
	note := fmt.Sprintf("%sthe cluster goes back to %s, from at least %s", lossMark, c.from, furthest.Reaches)
	if excess := len(reason) + len(note) - fsm.MaxReason; excess > 0 {
		return "", fmt.Errorf("shorten --reason by %d bytes, so that the request has room to tell the custodians of the loss", excess)
	}
	c.tell.of(LossAccepted(furthest))
	return reason + note, nil
}

func (c *comparison) refusal(e Evidence) error {
	const override = "To go back on purpose, add --lose-later-keys, and the custodians will be told"
	if !e.HasState {
		return fmt.Errorf("%w: %s shows that keys or key versions were made after this state (%s). Fetch the newest increment or a "+
			"newer backup, and restore that. %s", ErrLoss, e.Path, c.from, override)
	}
	return fmt.Errorf("%w: %s has a later state (%s) than this one (%s). Keep all files, and restore %s. If that is missing or "+
		"damaged, fetch another copy. %s", ErrLoss, e.Path, e.Reaches, c.from, autobackup.BackupOf(e.Path), override)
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
	c := comparison{from: PositionOf(r.saved), genesis: r.saved.Rosters[0], tell: r.tell}
	c.add(r.newestKeys())
	for _, l := range r.later {
		if l.sealed && r.LoseLater { // judgeOpenedLogs accepts only a loss that the request names
			c.add(Evidence{Path: l.path, Reaches: r.positionIn(l, l.size)})
		}
	}
	folders := append([]string{filepath.Dir(r.path)}, r.backupDirs...)
	if target, err := filepath.EvalSymlinks(r.path); err == nil { // a link such as latest.backup may lead into another folder
		folders = append(folders, filepath.Dir(target))
	}
	if dir := r.cfg.Backup.Directory; dir != "" {
		folders = append(folders, dir)
	}
	for i, dir := range folders {
		if absolute, err := filepath.Abs(dir); err == nil {
			folders[i] = absolute
		}
	}
	slices.Sort(folders)
	return c.judge(ctx, slices.Compact(folders), reason, r.LoseLater)
}

// judgeOpenedLogs refuses to go on if a log that judgeLoss could not read shows later keys, unless the custodians have signed a loss.
func (r *Restoration) judgeOpenedLogs(signed fsm.BeginEpoch, key *ceremony.BackupIdentity) error {
	if strings.Contains(signed.Reason, lossMark) {
		return nil
	}
	from := PositionOf(r.saved)
	for _, l := range r.later {
		if !l.sealed || r.positionIn(l, l.size).Compare(from) <= 0 {
			continue
		}
		events, err := l.read(key)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(events, func(e fsm.Event) bool {
			return e.AddsIrreplaceableData() && r.positionIn(l, e.Leaf+1).Compare(from) > 0
		}) {
			return fmt.Errorf("%w: %s, which the custodians' answers have opened, shows that keys or key versions were made after this "+
				"state (%s). Nothing was restored. Restore a newer backup or increment, or use conclave recover on a node whose disk and "+
				"HSM token are intact. To go back on purpose, make a new request with --lose-later-keys and another --guide or --out. "+
				"Each of these needs new answers, so delete the present ones", ErrLoss, l.path, from)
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
	for _, mark := range []string{lossMark, droppedMark} {
		reason, _, _ = strings.Cut(reason, mark)
	}
	return reason
}
