package usage

import (
	"time"
	"unique"
)

// LastUse is the last time that an earlier process gave somebody a result of one action with one version.
type LastUse struct {
	Of                Version
	Action, Principal string
	Time              time.Time
	Index             uint64 // see Entry.Index
}

// operation is an action with a version. Actions and principals are interned, because a log can have very many versions.
type operation struct {
	of     Version
	action unique.Handle[string]
}

// latestUses has the use before the last one too, because a later record may withhold the last one.
type latestUses struct{ last, previous recordedUse }

type recordedUse struct {
	unixNano        int64 // 0: there is none
	sequence, index uint64
	principal       unique.Handle[string]
}

func (l *Log) remember(e Entry) error {
	l.whole = e.Kind == KindStop
	if e.Kind != KindUse {
		return nil
	}
	id := operation{Version{e.KeyID, e.Version}, unique.Make(e.Action)}
	switch known := l.before[id]; {
	case e.Outcome == Done:
		l.before[id] = latestUses{recordedUse{e.Time.UnixNano(), e.Sequence, e.Index, unique.Make(e.Principal)}, known.last}
	case e.Outcome == Withheld && e.Of != 0 && e.Of == known.last.sequence:
		l.before[id] = latestUses{last: known.previous}
	}
	return nil
}

// Before yields the last uses that the last two files had at Open, in no order: a process that was killed may have told nobody.
// Refusals, withheld results and inputs that did not verify are not among them.
func (l *Log) Before(yield func(LastUse) bool) {
	for id, uses := range l.before {
		use := uses.last
		if use.unixNano == 0 {
			continue
		}
		if !yield(LastUse{id.of, id.action.Value(), use.principal.Value(), time.Unix(0, use.unixNano), use.index}) {
			return
		}
	}
}
