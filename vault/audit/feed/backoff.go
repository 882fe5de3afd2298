package feed

import (
	"fmt"
	"time"
)

// Backoff is an error by which a Sink delays its next delivery.
type Backoff struct {
	Err  error
	Wait time.Duration
	// Requested is set if the receiver asked for a delay. Then even a node that is stopping makes no further attempt.
	Requested bool
}

func (b *Backoff) Error() string { return fmt.Sprintf("%v (retrying after %s)", b.Err, b.Wait) }

func (b *Backoff) Unwrap() error { return b.Err }
