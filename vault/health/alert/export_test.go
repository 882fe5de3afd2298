package alert

import "context"

// Look checks the rules once, as Run does at each tick.
func (w *Watch) Look(ctx context.Context) { w.look(ctx) }
