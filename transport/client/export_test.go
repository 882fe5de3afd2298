package client

import "context"

// Measure has the client look at once for near nodes.
func (c *Client) Measure(ctx context.Context) { c.measure(ctx) }

// SameSlot reports whether changes of one key make the other's operations wait.
func SameSlot(a, b string) bool { return slotOf(a) == slotOf(b) }

// SlowCall is how long a call waits before it logs that it has no answer.
const SlowCall = slowCall

// LookAgain makes the next call look for a renewed certificate.
func (c *Client) LookAgain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.caller.looked.Store(0)
}
