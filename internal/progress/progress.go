// Package progress lets a long read say how far it is, without knowing whether anybody watches.
package progress

import "context"

// Meter counts the work of one read.
type Meter interface {
	Add(n int64)
	End()
}

// Display makes a meter that counts a unit, such as "keys". The total is 0 if it is unknown.
type Display func(total int64, unit string) Meter

type displayKey struct{}

// With returns a context whose reads are shown on a display; nil: on none.
func With(ctx context.Context, d Display) context.Context {
	return context.WithValue(ctx, displayKey{}, d)
}

// Start returns a meter of the context's display, or one that does nothing. The caller ends it.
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
