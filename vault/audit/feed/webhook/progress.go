package webhook

import (
	"maps"

	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// maxProgress is more than two of the feed's largest deliveries. Forgetting records only repeats them.
const maxProgress = 20_000

// progress counts the records that a receiver accepted in deliveries that then failed. The feed offers them again, in batches of
// another size. If they were resent, a receiver with a rate limit would get the first ones for ever.
type progress map[recordKey]int

// recordKey identifies a record. Some notices have no ID, and get a new time whenever they are read.
type recordKey struct{ id, action, reason string }

func keyOf(r *feed.Record) recordKey {
	if r.ID != "" {
		return recordKey{id: r.ID, action: r.Action}
	}
	return recordKey{action: r.Action, reason: r.Reason}
}

func (p *progress) add(records ...feed.Record) {
	if *p == nil || len(*p) > maxProgress {
		*p = progress{}
	}
	for i := range records {
		(*p)[keyOf(&records[i])]++
	}
}

// pending returns the records that have not been accepted yet.
func (p progress) pending(records []feed.Record) (rest []feed.Record) {
	if len(p) == 0 {
		return records
	}
	seen := progress{}
	for _, r := range records {
		key := keyOf(&r)
		if seen[key]++; seen[key] > p[key] {
			rest = append(rest, r)
		}
	}
	return rest
}

// finish forgets a complete delivery. It also forgets every notice without an ID, because a later one may have the same words.
func (p progress) finish(records []feed.Record) {
	for i := range records {
		delete(p, keyOf(&records[i]))
	}
	maps.DeleteFunc(p, func(key recordKey, _ int) bool { return key.id == "" })
}
