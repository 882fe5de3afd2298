// Package progress lets a long read report its progress, without knowing whether the progress is displayed.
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

// With returns a context whose reads are shown on the display d. If d is nil, they are not shown.
func With(ctx context.Context, d Display) context.Context {
	return context.WithValue(ctx, displayKey{}, d)
}

// Start returns a meter on the context's display, or a meter that does nothing if there is no display. The caller calls End.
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
