// Package progress lets a long read report its progress, without knowing whether the progress is displayed.
package progress

import "context"

// Meter tracks the progress of one long read. The reader calls Add for the work that it has done, and End when it has finished.
type Meter interface {
	Add(n int64)
	End()
}

// Display creates a Meter that shows progress to the user. unit names what is counted, such as "keys". total is the expected
// count, or 0 if that is unknown.
type Display func(total int64, unit string) Meter

type displayKey struct{}

// With returns a context that makes Start show progress on the display d. If d is nil, no progress is shown.
func With(ctx context.Context, d Display) context.Context {
	return context.WithValue(ctx, displayKey{}, d)
}

// Start returns a Meter for a read that is about to begin. The Meter uses the display that With has put into ctx, and does nothing if there
// is no display. The caller must call End on it.
func Start(ctx context.Context, total int64, unit string) Meter {
	if d, _ := ctx.Value(displayKey{}).(Display); d != nil {
		return d(total, unit)
	}
	return unwatched{}
}

type unwatched struct{}

// Add implements Meter.
func (unwatched) Add(int64) {}

// End implements Meter.
func (unwatched) End() {}
