package uses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const kindUses = "uses" // a call between nodes

// joinTime is how soon after its admission a node has begun its usage log, with room for clocks that differ.
const joinTime = 15 * time.Second

// UseFilter says which single uses are wanted.
type UseFilter struct {
	Node  fsm.NodeID  // whose usage log; empty: every node's
	Key   fsm.KeyName // empty: of every key
	Since time.Time
	// Prefix limits Preview to the keys whose names begin with it.
	Prefix string
	// Summary asks for the totals of Key from the nodes' summaries. While a node has none, the logs answer as they do without it.
	Summary bool
	usage.Filter

	reader *policy.Principal // set for a usesReader
}

// Use is one use of a key, with the node that did it.
type Use struct {
	Node fsm.NodeID
	usage.Entry
}

// UsePage is a page of the nodes' usage logs. Next is empty on the last one.
type UsePage struct {
	Uses       []Use
	Unanswered []Unanswered // whose uses are missing, all or some
	Next       string
	Index      uint64
}

// Unanswered is a node of which uses are missing, and why: it did not answer, now or for a page before, or its usage log has not all.
type Unanswered struct {
	Node fsm.NodeID
	Err  error
}

// Unreachable reports whether the node is a member that did not answer, so that asking again may give the missing uses.
func (u Unanswered) Unreachable() bool {
	_, is := errors.AsType[unreachableError](u.Err)
	return is
}

// unreachableError marks the reason why a member did not answer.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

// stretch is what one node's usage log has from a record on.
type stretch struct {
	node fsm.NodeID
	usage.Page
	err error
}

// List returns single uses of keys and refusals, or reads, from the nodes' usage logs, the oldest first by their clocks. A node that does not answer is passed over, and named;
// if it is the only one that is asked, its error is returned. A caller with key.usage gets only the records of those keys.
func (u *Evidence) List(ctx context.Context, c policy.Principal, f UseFilter, token string, limit int) (UsePage, error) {
	err := u.plane.Authorize(ctx, c, fsm.ReadUses, fsm.Resource{})
	if errors.Is(err, policy.ErrDenied) && !f.Reads { // a refusal has brought the state up to date
		f.reader = &c
		err = usesReader{u.plane.State(), c}.authorize(f.Key, err)
	}
	if err != nil {
		return UsePage{}, err
	}
	if f.Summary && token == "" {
		return u.totals(ctx, f, limit)
	}
	return u.list(ctx, f, token, limit)
}

func (u *Evidence) list(ctx context.Context, f UseFilter, token string, limit int) (UsePage, error) {
	q, err := u.query(f, limit)
	if err != nil {
		return UsePage{}, err
	}
	from, err := useCursors(token)
	if err != nil {
		return UsePage{}, err
	}
	s := u.plane.State()
	left := formerNodes(s, f)
	if _, found := s.Node(f.Node); f.Node != "" && !found {
		if len(left) > 0 {
			return UsePage{}, fmt.Errorf("%w: node %s: %w", guard.ErrNotFound, f.Node, left[len(left)-1].Err)
		}
		return UsePage{}, fmt.Errorf("%w: there is no node %q", guard.ErrNotFound, f.Node)
	}
	logs := control.AskAll(ctx, u.plane, s, func(ctx context.Context, n fsm.Node) stretch {
		at, known := from[n.ID]
		switch {
		case f.Node != "" && n.ID != f.Node:
			return stretch{}
		case known && at.next == lostCursor, !known && token != "": // whoever came back would have its old uses behind newer ones
			return stretch{node: n.ID, err: errPassedOver}
		}
		q := q
		q.From, q.End = at.next, at.end
		p, err := u.askLogPage(ctx, n.ID, q, f.reader)
		return stretch{n.ID, p, err}
	})
	logs = slices.DeleteFunc(logs, func(l stretch) bool { return l.node == "" })
	if len(logs) == 1 && logs[0].err != nil {
		return UsePage{}, logs[0].err
	}
	out := mergeUses(logs, q.Limit)
	for _, l := range logs {
		if l.err == nil && l.Begins.After(f.Since) {
			out.Unanswered = append(out.Unanswered, Unanswered{l.node, fmt.Errorf("its usage log begins on %s; earlier files were moved away, see your archive", l.Begins.UTC().Format(time.RFC3339))})
		} else if n, _ := s.Node(l.node); l.First.After(f.Since) && l.First.After(n.JoinedAt.Time().Add(joinTime)) {
			out.Unanswered = append(out.Unanswered, Unanswered{l.node, fmt.Errorf("its usage log begins on %s, after it joined; if it used keys before, see your archive", l.First.UTC().Format(time.RFC3339))})
		}
	}
	for _, l := range logs {
		if n, _ := s.Node(l.node); !n.Anchor.BrokenAt.IsZero() && n.Anchor.BrokenAt.Time().After(f.Since) {
			out.Unanswered = append(out.Unanswered, Unanswered{l.node, errBroken(n)})
		}
	}
	out.Unanswered = append(out.Unanswered, left...)
	out.Index = s.Applied()
	return out, nil
}

// formerNodes are those that left after the time from which uses are wanted, and took their usage logs along.
func formerNodes(s *fsm.State, f UseFilter) (left []Unanswered) {
	for _, n := range s.Cluster().Former {
		if (f.Node == "" || f.Node == n.ID) && n.LeftAt.Time().After(f.Since) {
			gap := UseGap{Node: n.ID, Gap: usage.Gap{Cause: usage.GapRemoved, To: n.LeftAt.Time()}}
			left = append(left, gap.asUnanswered(s.Cluster().Unaccounted))
		}
	}
	return left
}

// whyUnanswered replaces the error of a question that got no reply, whose advice is meant for changes.
func whyUnanswered(err error) error {
	if errors.Is(err, control.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) {
		return errors.New("it did not answer")
	}
	return err
}

var errPassedOver = fmt.Errorf("%w: it did not answer for an earlier page; list again from the beginning", control.ErrUnavailable)

// lostCursor stands for a node that did not answer.
const lostCursor = math.MaxUint64

// useCursor is where a list goes on in a node's log, and where that log ended when the list began.
type useCursor struct{ next, end uint64 }

// useCursors reads a page token: NODE:NEXT-END, with commas between. Of a node that did not answer there is no END.
func useCursors(token string) (map[fsm.NodeID]useCursor, error) {
	from := map[fsm.NodeID]useCursor{}
	if token == "" {
		return from, nil
	}
	for part := range strings.SplitSeq(token, ",") {
		node, number, _ := strings.Cut(part, ":")
		number, last, _ := strings.Cut(number, "-")
		at, err := strconv.ParseUint(number, 10, 64)
		end, badEnd := strconv.ParseUint(cmp.Or(last, "0"), 10, 64)
		if err != nil || badEnd != nil {
			return nil, fmt.Errorf("%w: the page token %.40q", control.ErrInvalid, token)
		}
		from[fsm.NodeID(node)] = useCursor{at, end}
	}
	return from, nil
}

// mergeUses takes up to limit uses in the order of their times. It ends early when a log has more records that were not read yet,
// because one of them may come next.
func mergeUses(logs []stretch, limit int) UsePage {
	var out UsePage
	more := func(l stretch) bool { return l.err == nil && (len(l.Entries) > 0 || !l.Done) }
	for len(out.Uses) < limit {
		var next *stretch
		for i := range logs {
			if l := &logs[i]; more(*l) && (next == nil || len(l.Entries) == 0 || len(next.Entries) > 0 && l.Entries[0].Time.Before(next.Entries[0].Time)) {
				next = l
			}
		}
		if next == nil || len(next.Entries) == 0 {
			break
		}
		out.Uses = append(out.Uses, Use{next.node, next.Entries[0]})
		next.Entries = next.Entries[1:]
	}
	cursors := make([]string, len(logs))
	for i, l := range logs {
		at, err := l.Next, l.err
		switch {
		case err != nil:
			at = lostCursor
		case len(l.Entries) > 0:
			at = l.Entries[0].Sequence
		}
		if err != nil {
			err = unreachableError{whyUnanswered(err)}
		} else if l.Missing > 0 {
			err = fmt.Errorf("its latest %d are not recorded, because its usage log or its disk is full", l.Missing)
		}
		if err != nil {
			out.Unanswered = append(out.Unanswered, Unanswered{l.node, err})
		}
		cursors[i] = string(l.node) + ":" + strconv.FormatUint(at, 10)
		if l.End != 0 {
			cursors[i] += "-" + strconv.FormatUint(l.End, 10)
		}
	}
	if slices.ContainsFunc(logs, more) {
		out.Next = strings.Join(cursors, ",")
	}
	return out
}

func (u *Evidence) query(f UseFilter, limit int) (usage.Query, error) {
	size, err := control.PageSize(limit)
	if err != nil {
		return usage.Query{}, err
	}
	if err := CheckUseFilter(f); err != nil {
		return usage.Query{}, err
	}
	q := usage.Query{Limit: size, Since: f.Since, Filter: f.Filter, KeyName: string(f.Key)}
	if f.Key != "" {
		k, found := u.plane.State().Key(f.Key)
		if !found {
			return q, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, f.Key)
		}
		if f.Version != 0 && !k.Destroyed() && fsm.Version(f.Version) > k.Versions[len(k.Versions)-1].Version {
			return q, fmt.Errorf("%w: key %q has no version %d", guard.ErrNotFound, f.Key, f.Version)
		}
		q.KeyID = string(k.ID)
	}
	return q, nil
}

// CheckUseFilter refuses a filter that no record can pass: its reader would take silence for an answer.
func CheckUseFilter(f UseFilter) error {
	if len(f.Actions) > control.MaxFilter || len(f.Outcomes) > control.MaxFilter {
		return fmt.Errorf("%w: %d actions and %d results, at most %d of each", control.ErrInvalid, len(f.Actions), len(f.Outcomes), control.MaxFilter)
	}
	if f.Version != 0 && f.Key == "" {
		return fmt.Errorf("%w: a version needs the name of its key", control.ErrInvalid)
	}
	if !f.Until.IsZero() && !f.Since.Before(f.Until) {
		return fmt.Errorf("%w: since is not before until, so there is nothing between them", control.ErrInvalid)
	}
	for _, a := range f.Actions {
		begins := func(d *fsm.Deed) bool { return d.Action.On()+"." == a }
		if fsm.Action(a).Deed().Action == "" && !slices.ContainsFunc(slices.Collect(fsm.Deeds()), begins) {
			return fmt.Errorf("%w: there is no action %.60q; see: conclave actions", control.ErrInvalid, a)
		}
	}
	return nil
}

// Log is this node's own, for what the ports record.
func (u *Evidence) Log() *usage.Log { return u.usage }

func (u *Evidence) answerPeers() {
	control.HandleClient(u.plane, kindReaderUses, u.serveLogPage)
	control.HandleClient(u.plane, kindUses, func(ctx context.Context, q usage.Query) (usage.Page, error) {
		if q.Lookup != nil {
			found, err := u.usage.Lookup(ctx, *q.Lookup)
			return usage.Page{Found: &found}, err
		}
		return u.local(q)
	})
}

// local reads this node's own usage log.
func (u *Evidence) local(q usage.Query) (usage.Page, error) {
	size, err := control.PageSize(q.Limit)
	if err != nil {
		return usage.Page{}, err
	}
	q.Limit = size
	return u.usage.Read(q)
}

// KeyName is the name of a key that is or was.
func (u *Evidence) KeyName(id string) fsm.KeyName {
	k, _ := u.plane.State().KeyByID(fsm.KeyID(id))
	return k.Name
}
