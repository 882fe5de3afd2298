package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// usePages of usePage records are read for one view. Usage logs can only be read forwards, and a busy node has millions of records.
const usePages, usePage = 50, 1000

// readUses counts what a query chooses, and returns the token from which the search could go on; empty if it reached the end.
// It stops after the page that has used up its time.
func (v *visit) readUses(q *vaultpb.ListUsesRequest, c *chart, each func(*vaultpb.Use)) (further string, _ error) {
	q.PageSize = usePage
	for n, begun := 0, time.Now(); n == 0 || q.GetPageToken() != "" && n < usePages && time.Since(begun) < glance; n++ {
		page, err := v.ListUses(v.ctx(), q)
		if err != nil {
			return "", err
		}
		for _, u := range page.GetItems() {
			if q.GetKey() != "" && u.GetKey() == "" && u.GetCount() > 0 {
				c.misses(fmt.Sprintf("node %s has summarised uses without their keys, and those are not counted", u.GetNode()))
			} else {
				c.count(u)
			}
			each(u)
		}
		for _, node := range page.GetUnanswered() {
			c.misses(fmt.Sprintf("uses of node %s are missing: %s", node.GetNode(), node.GetError()))
		}
		q.PageToken = page.GetNextPageToken()
	}
	c.Unread = q.GetPageToken() != ""
	return q.GetPageToken(), nil
}

func periodOf(value string) (period, error) {
	i := slices.IndexFunc(periods, func(p period) bool { return p.Value == value })
	if i < 0 {
		return period{}, kind.New(kind.InvalidArgument, "there is no such period: choose one in the form", nil)
	}
	return periods[i], nil
}

// keyChart returns nil for a visitor who may not read the usage logs. The key's page does without it if they cannot be read.
func (v *visit) keyChart(name string) (*chart, error) {
	may, err := v.may(string(fsm.ReadUses), "")
	if !may && err == nil {
		may, err = v.mayReadUsesOf(name)
	}
	if !may {
		return nil, err
	}
	v, cancel := v.limited(2 * glance)
	defer cancel()
	week, err := periodOf("7d")
	if err != nil {
		return nil, err
	}
	c := newChart(week, time.Now())
	q := &vaultpb.ListUsesRequest{Key: name, Since: timestamppb.New(c.since), Summary: true}
	if _, err := v.readUses(q, c, func(*vaultpb.Use) {}); err != nil {
		c.Unread = true
		c.misses(message(err))
	}
	return c, nil
}

type usageView struct {
	Key, Who, Outcome, Period string
	Chart                     *chart // nil on the pages after the first, which would count only a part
	Missing                   []string
	Partial                   bool           // the visitor sees only some keys
	Uses                      []*vaultpb.Use // the newest first
	Earlier, Later            string         // addresses; empty: there is no such page
}

// Periods are the choices of the form.
func (usageView) Periods() []period { return periods }

// Outcomes are the choices of the form.
func (usageView) Outcomes() []choice {
	return []choice{{"", "any"}, {"done", "done"}, {"refused", "refused"}, {"not-verified", "not verified"}, {"withheld", "withheld"}}
}

// address is that of the same search, from a page token on and before a time in Unix nanoseconds.
func (u usageView) address(after, before string) string {
	return to("usage", "key", u.Key, "who", u.Who, "outcome", u.Outcome, "period", u.Period, "after", after, "before", before)
}

func (v *visit) usageFilter() usageView {
	return usageView{Key: v.get("key"), Who: v.get("who"), Outcome: v.get("outcome"), Period: cmp.Or(v.get("period"), "24h")}
}

// request returns the filter as a query, and an empty chart of its period.
func (u usageView) request() (*vaultpb.ListUsesRequest, *chart, error) {
	p, err := periodOf(u.Period)
	if err != nil {
		return nil, nil, err
	}
	c := newChart(p, time.Now())
	q := &vaultpb.ListUsesRequest{Key: u.Key, Actor: u.Who, Since: timestamppb.New(c.since)}
	if u.Outcome != "" {
		q.Outcomes = []string{u.Outcome}
	}
	return q, c, nil
}

// demandUses is demand for the uses of a key, or of any key if the name is empty. It reports whether the visitor sees only some keys.
func (v *visit) demandUses(key string) (partial bool, _ error) {
	if all, err := v.may(string(fsm.ReadUses), ""); all || err != nil {
		return false, err
	}
	paths, err := v.usagePaths(key)
	if err != nil {
		return false, err
	}
	for _, path := range paths {
		if may, err := v.mayReadUsesOf(path); may || err != nil {
			return true, err
		}
	}
	return false, kind.New(kind.Denied,
		"this page is for administrators, auditors, and anyone who was granted the usage log of all keys or of a folder", nil)
}

// usagePaths returns the key if there is one, and otherwise the paths on which the visitor may have key.usage.
func (v *visit) usagePaths(key string) (paths []string, _ error) {
	if key != "" {
		return []string{key}, nil
	}
	next := func(q *vaultpb.ListGrantsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(v.ctx(), v.ListGrants, &vaultpb.ListGrantsRequest{PageSize: usePage}, next) {
		if err != nil {
			return nil, err
		}
		for _, g := range page.GetItems() {
			if !g.GetDeny() && slices.Contains(g.GetActions(), string(fsm.ReadKeyUses)) {
				paths = append(paths, g.GetPath())
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(paths))), nil
}

func usagePage(v *visit) error {
	view := v.usageFilter()
	partial, err := v.demandUses(view.Key)
	if err != nil {
		return err
	}
	view.Partial = partial
	err = v.findUses(&view)
	if err != nil && kind.Of(err) != kind.InvalidArgument && kind.Of(err) != kind.NotFound {
		return err
	}
	return v.render("usage", frame{Title: "Usage log", Section: "usage"}.with(err), view)
}

func (v *visit) findUses(view *usageView) error {
	q, c, err := view.request()
	if err != nil {
		return err
	}
	after := v.get("after")
	q.PageToken = after
	if before, err := strconv.ParseInt(v.get("before"), 10, 64); err == nil {
		q.Until = timestamppb.New(time.Unix(0, before))
	}
	var found []*vaultpb.Use
	further, err := v.readUses(q, c, func(u *vaultpb.Use) {
		if q.Until == nil || u.GetTime().AsTime().Before(q.GetUntil().AsTime()) { // a summary is also chosen by the time of its first use
			found = append(found, u)
		}
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(found, func(a, b *vaultpb.Use) int { return a.GetTime().AsTime().Compare(b.GetTime().AsTime()) })
	first := max(0, len(found)-pageSize)
	for first > 0 && found[first-1].GetTime().AsTime().Equal(found[first].GetTime().AsTime()) { // the next page ends before this time
		first--
	}
	if first > 0 {
		view.Earlier = view.address(after, text(found[first].GetTime().AsTime().UnixNano()))
	}
	if further != "" {
		view.Later = view.address(further, v.get("before"))
	}
	view.Uses = found[first:]
	slices.Reverse(view.Uses)
	if after == "" && q.Until == nil {
		view.Chart = c
	} else {
		view.Missing = c.Missing
	}
	return nil
}

// mayReadUsesOf takes an invalid question for a no, because the path is then malformed.
func (v *visit) mayReadUsesOf(path string) (bool, error) {
	may, err := v.may(string(fsm.ReadKeyUses), path)
	if kind.Of(err) == kind.InvalidArgument {
		return false, nil
	}
	return may, err
}
