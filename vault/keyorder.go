package vault

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// sortValue is what a key is sorted by: a time or a text.
type sortValue struct {
	at   fsm.Time
	text string
}

// unplanned is the sort value of a key that has no planned date. It sorts after every real date.
const unplanned = fsm.Time(math.MaxInt64)

// keyOrders maps each value of KeyFilter.OrderBy to the function that gives a key's sort value.
var keyOrders = map[string]func(*fsm.State, *fsm.Key) sortValue{
	"name":      func(*fsm.State, *fsm.Key) sortValue { return sortValue{} }, // the name breaks every tie
	"state":     func(_ *fsm.State, k *fsm.Key) sortValue { return sortValue{text: k.PrimaryVersion().State.String()} },
	"algorithm": func(_ *fsm.State, k *fsm.Key) sortValue { return sortValue{text: k.Algorithm} },
	"class":     func(_ *fsm.State, k *fsm.Key) sortValue { return sortValue{text: k.Class} },
	"owner": func(_ *fsm.State, k *fsm.Key) sortValue {
		return sortValue{text: cmp.Or(string(fsm.WhoOf(k.Owner)), string(k.Owner))}
	},
	"created": func(_ *fsm.State, k *fsm.Key) sortValue { return sortValue{at: k.CreatedAt} },
	"changed": func(_ *fsm.State, k *fsm.Key) (latest sortValue) {
		for i := range k.Versions {
			latest.at = max(latest.at, k.Versions[i].ChangedAt)
		}
		return latest
	},
	"last-used": func(s *fsm.State, k *fsm.Key) (latest sortValue) {
		if uses := s.Ledger().Record(k.ID); uses != nil {
			for _, v := range uses.Versions {
				latest.at = max(latest.at, v.LastUsed)
			}
		}
		return latest
	},
	"due": func(s *fsm.State, k *fsm.Key) sortValue { return sortValue{at: nextDate(s, k, s.Time())} },
	"destruction": func(s *fsm.State, k *fsm.Key) sortValue {
		first := unplanned
		for i := range k.Versions {
			if v := &k.Versions[i]; v.State == fsm.StateDestroyScheduled || v.State == fsm.StateDestroying {
				first = min(first, s.Schedule().DestructionDate(v))
			}
		}
		return sortValue{at: first}
	},
}

// position is a key's position in a sorted list. A page token holds a whole position, and not just a reference to the page's last key. The
// next page is thus unaffected if that key changes, and a forged token reveals nothing about a key that the caller may not read.
type position struct {
	sortValue
	name fsm.KeyName
}

func (p position) compare(o position) int {
	if p.sortValue != o.sortValue {
		return cmp.Or(cmp.Compare(p.at, o.at), strings.Compare(p.text, o.text))
	}
	return cmp.Compare(p.name, o.name)
}

// token encodes the position as a page token. The text comes last, because it is the only part that can contain a colon.
func (p position) token(order string) string {
	return fmt.Sprintf("%s:%d:%s:%s", order, int64(p.at), p.name, p.text)
}

func readPosition(order, token string) (position, error) {
	if parts := strings.SplitN(token, ":", 4); len(parts) == 4 && parts[0] == order {
		if at, err := strconv.ParseInt(parts[1], 10, 64); err == nil {
			return position{sortValue: sortValue{fsm.Time(at), parts[3]}, name: fsm.KeyName(parts[2])}, nil
		}
	}
	return position{}, fmt.Errorf("%w: the page token %.40q is not of this order; list again from the beginning", control.ErrInvalid, token)
}

// sortedPage returns one page of the matching keys, sorted by f.OrderBy. It makes a single pass over the keys, and keeps at most
// two pages of them in memory.
func (f KeyFilter) sortedPage(
	ctx context.Context, s *fsm.State, now fsm.Time, c policy.Principal, token string, size int,
) (KeyPage, error) {
	field, reversed := strings.CutPrefix(f.OrderBy, "-")
	value, compare := keyOrders[field], position.compare
	if value == nil {
		known := strings.Join(slices.Sorted(maps.Keys(keyOrders)), ", ")
		return KeyPage{}, fmt.Errorf("%w: keys cannot be sorted by %.40q; use one of %s", control.ErrInvalid, field, known)
	}
	if reversed {
		compare = func(a, b position) int { return b.compare(a) }
	}
	after, err := readPosition(f.OrderBy, token)
	if err != nil && token != "" {
		return KeyPage{}, err
	}
	var (
		best  []position
		total uint64
		more  bool // there is a next page, so a key that sorts after best[size-1] can be skipped
	)
	trim := func() {
		slices.SortFunc(best, compare)
		best, more = best[:min(len(best), size)], more || len(best) > size
	}
	err = f.eachMatch(ctx, s, now, c, func(k *fsm.Key) {
		total++
		p := position{value(s, k), k.Name}
		if (token != "" && compare(p, after) <= 0) || (more && compare(p, best[size-1]) > 0) {
			return
		}
		if best = append(best, p); len(best) == 2*size {
			trim()
		}
	})
	if err != nil {
		return KeyPage{}, err
	}
	trim()
	page := KeyPage{Index: s.Applied(), Total: &total}
	for _, p := range best {
		page.Keys, page.tokens = append(page.Keys, *s.KeyRecord(p.name)), append(page.tokens, p.token(f.OrderBy))
	}
	if more {
		page.Next = page.After(size - 1)
	}
	return page, nil
}

// eachMatch calls visit for each key that the caller may read and that matches the filter. Like scan, it checks the caller's rights before
// it applies the filter. The exception is a caller who may read the lifecycle log: they can see all names and states anyway, so those
// filters may come first. visit must not retain the key (see State.Walk).
func (f KeyFilter) eachMatch(ctx context.Context, s *fsm.State, now fsm.Time, c policy.Principal, visit func(*fsm.Key)) error {
	named, readable := f.named(), policy.Readable(s, c)
	readsLog, looked := policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) == nil, 0
	for k := range s.Walk(f.walk(s, now, "", readsLog)) {
		if looked++; looked%control.MaxPage == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if (readsLog && !f.inState(*k)) || !readable(k) {
			continue
		}
		if named(k.Name) && f.matches(*k) && f.due(s, now, k) {
			visit(k)
		}
	}
	return nil
}
