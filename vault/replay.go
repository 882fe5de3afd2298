package vault

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// One call of Replay ends after so many pages of the usage logs, or with so many lines.
const (
	replayPages = 50
	replayLines = 2000
)

// Replayed is a part of the past, summed up.
type Replayed struct {
	Lines      []UseLine
	Grants     []string  // ids of those through which a use went
	Needs      fsm.Needs // of the change
	Unanswered []Unanswered
	Next       string // empty: there is no more
	Index      uint64
	// CountedSince is set if the counts include uses from before the time that was asked for, back to this one.
	CountedSince time.Time
}

// UseLine counts uses that differ only in their time.
type UseLine struct {
	UseKind
	Count uint64
	Last  time.Time
}

// UseKind is who did what from where.
type UseKind struct {
	Who     fsm.Actor
	Action  fsm.Action
	Key     fsm.KeyName
	From    netip.Addr
	Node    fsm.NodeID
	Refused string // why the change would have refused it
}

// Replay sums up the uses that were made. With a change, which is tried and not made, only those that it would refuse and the present state would not.
// Who oversees a path may ask about it, and hears of its keys only.
func (u *Uses) Replay(ctx context.Context, c policy.Principal, f UseFilter, change func(*fsm.State) (fsm.Command, error), token string) (out Replayed, err error) {
	now, err := u.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{})
	if err != nil {
		return out, err
	}
	var cmd fsm.Command
	on := now.OfKey(f.Key)
	if change != nil {
		if cmd, err = change(now); err != nil {
			return out, err
		}
		on = now.Concerned(cmd)
	}
	refusal := policy.Authorize(now, c, fsm.ReadUses, fsm.Resource{})
	sees := func(on fsm.Resource) bool {
		return refusal == nil || policy.Authorize(now, c, fsm.ReadGrants, fsm.Resource{Name: on.Name, Key: on.Key, Scopes: on.Scopes}) == nil
	}
	if !sees(on) || f.Key != "" && !sees(now.OfKey(f.Key)) {
		return out, refusal
	}
	var then *fsm.State
	if cmd != nil {
		if then, out.Needs, err = try(ctx, u.plane, now, c, cmd); err != nil {
			return out, err
		}
	}
	policy.Note(ctx, fsm.ReadUses)
	fromLogs := func() (Replayed, error) { return u.replayLogs(ctx, f, token, now, then, sees) }
	if f.Summary && cmd == nil && token == "" {
		return u.sumUp(ctx, f, fromLogs)
	}
	replayed, err := fromLogs()
	replayed.Needs = out.Needs
	return replayed, err
}

// replayLogs reads the next pages of the logs. then is the state after the change; nil if there is none.
func (u *Uses) replayLogs(
	ctx context.Context, f UseFilter, token string, now, then *fsm.State, sees func(fsm.Resource) bool,
) (out Replayed, _ error) {
	f.Outcomes = []usage.Outcome{usage.Done, usage.NotVerified}
	lines, used := map[UseKind]UseLine{}, map[*fsm.Grant]bool{}
	for range replayPages {
		page, err := u.list(ctx, f, token, control.MaxPage)
		if err != nil {
			return out, err
		}
		out.Unanswered = withHoles(out.Unanswered, page)
		for _, use := range page.Uses {
			if !sees(now.OfKey(fsm.KeyName(use.Key))) {
				continue
			}
			if kind, counts := use.replay(now, then, func(g *fsm.Grant) { used[g] = true }); counts {
				lines[kind] = UseLine{kind, lines[kind].Count + use.Uses(), use.Time}
			}
		}
		if token = page.Next; token == "" || len(lines) >= replayLines {
			break
		}
	}
	for g := range used {
		out.Grants = append(out.Grants, g.ID())
	}
	out.Lines = byFrequency(lines)
	out.Next, out.Index = token, now.Applied()
	return out, nil
}

// withHoles adds what a page lacks to what earlier ones did. Else a right that was used while a log was full would pass for unused.
func withHoles(all []Unanswered, page UsePage) []Unanswered {
	more := page.Unanswered
	for _, use := range page.Uses {
		if use.Kind == usage.KindGap || use.Kind == usage.KindLost || use.Count != 0 && use.KeyID == "" {
			more = append(more, Unanswered{use.Node, errHole})
		}
	}
	for _, u := range more {
		if !slices.ContainsFunc(all, func(had Unanswered) bool { return had.Node == u.Node && had.Err.Error() == u.Err.Error() }) {
			all = append(all, u)
		}
	}
	return all
}

var errHole = errors.New("some were not recorded, because its usage log or its disk was full; conclave usage list says when")

// Tried is what a change of a key would lead to.
type Tried struct {
	Refused error
	Needs   fsm.Needs
	Key     fsm.Key
	Index   uint64
	// NeedsOverride is the text of fsm.State.NeedsOverride, for a caller who may destroy the key.
	NeedsOverride string
}

// Check tries a change on a copy of the state, for whoever may see the key. A refusal is an answer and no error: nobody has attempted anything.
func (ks *Keys) Check(ctx context.Context, c policy.Principal, cmd fsm.ChangeKey) (Tried, error) {
	s, err := ks.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err == nil {
		_, _, err = ks.plane.Key(ctx, c, cmd.Name)
	}
	if err == nil && cmd.Action == "" {
		err = fmt.Errorf("%w: name an action", control.ErrInvalid)
	}
	if err != nil {
		return Tried{}, err
	}
	out := Tried{Refused: policy.Authorize(s, c, fsm.ActionOf(cmd), s.Concerned(cmd)), Index: s.Applied()}
	if out.Refused == nil && s.DependsOnUses(cmd) != nil {
		_ = ks.plane.CollectUses(ctx, cmd) // the order itself does not wait for a missing node either
		if s, err = ks.plane.Current(ctx); err != nil {
			return Tried{}, err
		}
		if why := s.NeedsOverride(s.KeyRecord(cmd.Name), cmd.Version, ks.plane.Clock.Stamp(ctx)); why != nil {
			out.NeedsOverride = why.Error()
		}
	}
	if out.Refused == nil {
		var then *fsm.State
		then, out.Needs, out.Refused = try(ctx, ks.plane, s, c, cmd)
		out.Key, _ = then.Key(cmd.Name)
	}
	return out, nil
}

// try returns the state that a change would lead to. The caller need not have the right to make it.
func try(ctx context.Context, plane *control.Plane, s *fsm.State, c policy.Principal, cmd fsm.Command) (*fsm.State, fsm.Needs, error) {
	r, then, needs := s.Try(fsm.Entry{Command: cmd, Actor: c.ID, Credential: c.Credential, RequestID: fsm.RequestID(warrant.NewRequestID(time.Now())), Time: plane.Clock.Stamp(ctx)})
	return then, needs, control.Refusal(r)
}

// replay says whether a use counts: it was made by a client, and, if there is a state after a change, only that one refuses it.
func (use Use) replay(now, then *fsm.State, through func(*fsm.Grant)) (UseKind, bool) {
	from, _ := netip.ParseAddrPort(use.Address)
	kind := UseKind{Who: fsm.Actor(use.Principal), Action: fsm.Action(use.Action), Key: fsm.KeyName(use.Key), From: from.Addr().Unmap().WithZone(""), Node: use.Node}
	if use.Count != 0 && use.KeyID == "" { // a summary of many keys: see withHoles
		return kind, false
	}
	if use.Kind != usage.KindUse || use.Outcome != usage.Done && use.Outcome != usage.NotVerified {
		return kind, false
	}
	if !kind.Action.Deed().Grantable() { // no change of grants refuses it, but a node serves Tang for the client at this address
		return kind, then == nil && kind.Action.ServesTang()
	}
	past := access.Past{
		Call: policy.Call{From: kind.From, At: fsm.TimeOf(use.Time)}, Who: kind.Who, Action: kind.Action, Key: kind.Key, Factor: strings.Contains(use.Factors, policy.FactorSecond),
	}
	before := past.Replay(now, through)
	if then == nil {
		return kind, true
	}
	kind.Node, kind.Refused = "", past.Replay(then, func(*fsm.Grant) {})
	return kind, kind.Refused != "" && (before == "" || strings.HasPrefix(before, "perhaps") && before != kind.Refused)
}
