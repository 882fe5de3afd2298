package record

import (
	"context"
	"slices"
	"strconv"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
)

// backwards lists the events before the leaf end, the newest first. The journal only reads forwards, so it is read in windows.
func (k *Keeper) backwards(ctx context.Context, s *fsm.State, q EventQuery, end uint64, size int) (EventPage, error) {
	page, floor := EventPage{Index: s.Applied()}, s.Cluster().Floor
	if !q.Until.IsZero() {
		until, err := k.firstLeaf(s, q.ends)
		if err != nil {
			return page, err
		}
		end = min(end, until)
	}
	for width, scanned := uint64(watchBatch), 0; end > floor.Leaf; {
		if err := ctx.Err(); err != nil {
			return page, err
		}
		from := end - min(width, end-floor.Leaf)
		records, whole, err := k.window(q.Subject, from, end)
		if err != nil {
			return page, err
		}
		if !whole {
			width = watchBatch // so many leaves always fit
			continue
		}
		for _, r := range slices.Backward(records) {
			e, err := k.decodeRecord(r)
			if err != nil || e.Time.Time().Before(q.Since) {
				return page, err
			}
			wanted := q.wants(e)
			if scanned++; scanned > maxScanned || (wanted && len(page.Events) == size) {
				page.Next = strconv.FormatUint(r.Leaf+1, 10)
				return page, nil
			}
			if wanted {
				page.Events = append(page.Events, e)
			}
		}
		if end = from; q.Subject != "" && len(records) < watchBatch/2 {
			width *= 2 // the index skips other subjects, so a rare one is found in a few steps however long the log is
		}
	}
	page.Archived = floor
	return page, nil
}

// window reads the leaves [from, end), or only those of a subject. whole is false if the subject has more than watchBatch there.
func (k *Keeper) window(subject string, from, end uint64) (all []journal.Record, whole bool, _ error) {
	if subject != "" {
		found, next, err := k.subjectEvents(subject, from, end, watchBatch)
		return found, next == "", err
	}
	for from < end {
		records, err := k.readLog(from, int(end-from))
		if err != nil {
			return nil, false, err
		}
		all, from = append(all, records...), from+uint64(len(records))
	}
	return all, true, nil
}
