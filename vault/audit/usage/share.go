package usage

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"
)

// While the log's room is short, each identity may take only a part of what is left. The parts shrink with the room, so any number of
// heavy users together leave some, and an identity that needs little is the last to be affected.
const (
	// shortPart: room is short when less than one such part of the log's space is left.
	shortPart = 4
	// An identity's uses are summarised once their records take more than the room divided by bufferedPart. Uses that need a record
	// of their own cannot be, so they get durableTimes the room before they are refused.
	bufferedPart, durableTimes = 2, 4
	// leastShare is what any identity may take, in bytes: some thousand records.
	leastShare = 256 << 10
	// summaryEvery is how long uses are only counted, and so what a crash can take of them.
	summaryEvery = 10 * time.Second
	// maxSummaries bounds the records of one identity in that time. Its further uses are counted without key and source.
	maxSummaries = 32
	// maxSharers bounds the identities that are told apart. An external CA can name any number; the rest have one share together.
	maxSharers = 16384
)

const summaryReason = "summary: the usage log is filling, and this identity has taken its share"

// shares is what identities have written since room became short. The log's lock guards it.
type shares struct {
	room int64 // bytes until buffered uses stay out
	of   map[string]*share
}

type share struct {
	owner             string // empty: the identities beyond maxSharers
	buffered, durable int64  // bytes of records
	summarised        bool
	summaries         map[summaryOf]*Entry
}

// summaryOf is what the uses in a summary have in common.
type summaryOf struct {
	principal, credential, keyID, action, host string
	version                                    uint32
	outcome                                    Outcome
}

// AllowCounts says whether a record may stand for several uses. A release that knows only feature level 1 cannot read such a log.
func (l *Log) AllowCounts(allowed bool) { l.counts.Store(allowed) }

// Counts reports whether an Entry may have a Count.
func (l *Log) Counts() bool { return l.counts.Load() }

// judgeRoom begins or ends the sharing. Only Run calls it, with the lock held.
func (l *Log) judgeRoom() {
	room := l.fullAt() - l.total
	if disk := l.cfg.Disk.Report(); disk.Total != 0 {
		room = min(room, int64(disk.Free)-int64(disk.Limit))
	}
	if room < (l.total+room)/shortPart && l.Counts() {
		if l.shares.room = room; l.shares.of == nil {
			l.shares.of = map[string]*share{}
		}
	} else if l.shares.of != nil && l.addSummaries(0) {
		l.shares.of = nil
	}
}

// shareOf returns the share that a record counts against, or nil if there is none. The lock is held.
func (l *Log) shareOf(e *Entry) *share {
	if l.shares.of == nil || l.full || e.Kind == KindDoor || e.Kind == KindRead || e.Outcome == Refused || e.Of != 0 {
		return nil // these have bounds of their own, or belong to a record that was written
	}
	name := e.Principal
	if l.shares.of[name] == nil && len(l.shares.of) >= maxSharers {
		name = ""
	}
	s := l.shares.of[name]
	if s == nil {
		s = &share{owner: name}
		l.shares.of[name] = s
	}
	return s
}

// errShare refuses a use that needs a record of its own, by an identity that would otherwise fill the log alone.
func (l *Log) errShare() error {
	return fmt.Errorf("%w: you have taken your share of what is left, and this use cannot be summarised; "+
		"move the oldest files in %s to an archive, or raise usage_log.max_mib", ErrFull, l.cfg.Dir)
}

// exceeded reports whether the identity has taken all that it may of the room.
func (s *share) exceeded(room int64, single bool) bool {
	if single {
		return s.durable > max(room*durableTimes, leastShare)
	}
	return s.buffered > max(room/bufferedPart, leastShare)
}

func (s *share) take(bytes int64, single bool) {
	if single {
		s.durable += bytes
	} else {
		s.buffered, s.summarised = s.buffered+bytes, false
	}
}

// summarise counts a use instead of recording it.
func (s *share) summarise(e *Entry) {
	host, _, _ := net.SplitHostPort(e.Address) // a node's own uses have no address
	of := summaryOf{e.Principal, e.Credential, e.KeyID, e.Action, host, e.Version, e.Outcome}
	sum := s.summaries[of]
	if sum == nil && len(s.summaries) >= maxSummaries {
		of = summaryOf{principal: s.owner, action: e.Action, outcome: e.Outcome}
		sum = s.summaries[of]
	}
	if sum == nil {
		sum = &Entry{
			Since: e.Time, Principal: of.principal, Action: e.Action, Outcome: e.Outcome, Reason: summaryReason,
			KeyID: of.keyID, Version: of.version,
		}
		if of.keyID != "" {
			sum.Key, sum.Class, sum.Credential, sum.Factors, sum.Door, sum.Address = e.Key, e.Class, e.Credential, e.Factors, e.Door, e.Address
		}
		if s.summaries == nil {
			s.summaries = map[summaryOf]*Entry{}
		}
		s.summaries[of] = sum
	}
	sum.Time, sum.Index, sum.Count, sum.Bytes = e.Time, e.Index, sum.Count+e.Uses(), sum.Bytes+e.Bytes
	s.summarised = true
}

// addSummaries records the summaries that have waited so long, and reports whether none is left. The lock is held.
func (l *Log) addSummaries(waited time.Duration) (all bool) {
	now, all := l.Now(), true
	for _, s := range l.shares.of {
		for of, sum := range s.summaries {
			if now.Sub(sum.Since).Abs() < waited || waited > 0 && len(l.pending.buf) > bufferBytes-maxEntry {
				all = false
				continue
			}
			l.add(func(b []byte) []byte { return appendUse(b, sum) })
			delete(s.summaries, of)
		}
	}
	return all
}

func (l *Log) recordSummaries() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addSummaries(summaryEvery)
}

// Summarised says, for people, whose uses are recorded only in summaries; empty: nobody's.
func (l *Log) Summarised() string {
	const shown = 3
	l.mu.Lock()
	defer l.mu.Unlock()
	var names []string
	for _, name := range slices.Sorted(maps.Keys(l.shares.of)) {
		if l.shares.of[name].summarised {
			names = append(names, cmp.Or(name, "further identities"))
		}
	}
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	if len(names) == 0 {
		return ""
	}
	return "its usage log is filling, and has only summaries of the uses by " + strings.Join(names, ", ")
}
