// Package keybatch works on many keys side by side, for apply and bulk.
package keybatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Batch limits and reports the work.
type Batch struct {
	Parallel int                              // keys at a time, at least 1
	Say      func(format string, args ...any) // any: as in fmt
	Meter    func(keys int) Meter             // nil: no progress is shown

	rsa sync.Mutex
}

// Meter shows progress.
type Meter interface {
	Add(n int64)
	End()
}

// ErrJournal stops a batch whose results cannot be recorded.
var ErrJournal = errors.New("the results cannot be written")

// The values of Result.Result.
const (
	Done    = "done"
	Skipped = "skipped"
	Failed  = "failed"
	Open    = "open" // not tried, or nobody knows how it ended
)

// Interrupted returns the reason why a context has ended, or nil.
func Interrupted(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return terminal.ErrInterrupted
	}
	return ctx.Err()
}

// Generating lets one RSA key be made at a time. Each takes seconds of an HSM, and many at once would
// all miss their deadlines.
func (b *Batch) Generating(algorithm string) (done func()) {
	if !strings.HasPrefix(algorithm, "rsa-") {
		return func() {}
	}
	b.rsa.Lock()
	return b.rsa.Unlock
}

// Each calls do for 0 to n-1. It goes on after an error of one key, but not after one that every key would meet. It
// returns the error that stopped it, else the first.
func (b *Batch) Each(ctx context.Context, n int, do func(i int) error) error {
	advance := func(int64) {}
	if b.Meter != nil {
		meter := b.Meter(n)
		defer meter.End()
		advance = meter.Add
	}
	errs := make([]error, n)
	workers, going := errgroup.WithContext(ctx)
	workers.SetLimit(b.Parallel)
	for i := range n {
		workers.Go(func() error {
			if going.Err() != nil {
				return going.Err()
			}
			defer advance(1)
			if errs[i] = do(i); StopsAll(errs[i]) {
				return errs[i]
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return cmp.Or(Interrupted(ctx), err)
	}
	return cmp.Or(errs...)
}

// StopsAll reports whether every further write would meet the same error.
func StopsAll(err error) bool {
	switch kind.Of(err) {
	case kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised, kind.Unauthenticated:
		return true
	case kind.Limit: // of a rate, and the client has waited as long as it may
		return kind.Metadata(err)[kind.MetaRetryAfter] != ""
	}
	return errors.Is(err, ErrJournal)
}

// CatchUp makes the client's later reads see all that is committed. GetKey alone may miss a write that was never
// acknowledged. A list cannot, and the client demands its index from then on.
func CatchUp(ctx context.Context, c *client.Client) error {
	_, err := c.ListKeys(ctx, &vaultpb.ListKeysRequest{PageSize: 1})
	return err
}

// AwaitForce waits until the latest change of k is in force on every node. An interrupted run may have committed it,
// and this run must not report it earlier than that one would have.
func AwaitForce(ctx context.Context, c *client.Client, k *vaultpb.Key) error {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
	defer cancel()
	for k.GetBarrier().GetState() == "pending" {
		if graces := k.GetBarrier().GetMayDecrypt(); len(graces) > 0 { // that may take a day
			return kind.New(kind.BarrierPending,
				"a change of key "+k.GetName()+" is not yet in force on every node: "+advice.MayDecrypt(graces[0]), nil)
		}
		select {
		case <-ctx.Done():
			return kind.New(kind.BarrierPending, "the latest change of key "+k.GetName()+" is not yet in force on every node", nil)
		case <-time.After(100 * time.Millisecond):
		}
		reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: k.GetName()})
		if err != nil {
			return err
		}
		k = reply.GetKey()
	}
	return nil
}

// Result is what became of one key.
type Result struct {
	Name      string `json:"name"`
	Result    string `json:"result"`
	Detail    string `json:"detail"`
	RequestID string `json:"request_id,omitempty"` // of a rotation, noted before it is sent

	Skipped []SkippedVersion `json:"skipped,omitempty"` // by a sign-off

	needsApproval bool
}

// SkippedVersion is a version that the cluster has left out of a sign-off.
type SkippedVersion struct {
	Version uint32 `json:"version"`
	Cause   string `json:"cause"`
}

// waiting is shown in place of Failed for a key that only needs approval. Programs still get Failed, as they always have.
const waiting = "waiting"

// ForPeople returns the result as tables and summaries name it.
func (o Result) ForPeople() string {
	if o.Result == Failed && o.needsApproval {
		return waiting
	}
	return o.Result
}

// Finished reports whether nothing is left to do.
func (o Result) Finished() bool { return o.Result == Done || o.Result == Skipped }

// Record notes how the work on a key ended, and returns its error with the key's name.
func (o *Result) Record(result, detail string, err error) error {
	if o.Result, o.Detail = result, detail; err == nil {
		return nil
	}
	o.Result, o.Detail = Failed, document.OneLine(err.Error())
	o.needsApproval = kind.Of(err) == kind.NeedsApproval
	if StopsAll(err) || kind.Of(err) == kind.BarrierPending {
		o.Result = Open
	}
	return fmt.Errorf("%s: %w", o.Name, err)
}

// SumUp counts the results. If err is not nil, it returns an error of the same kind that says how to go on.
func (b *Batch) SumUp(all []Result, err error, again string) error {
	count := map[string]int{}
	for _, o := range all {
		count[o.ForPeople()]++
	}
	sum := fmt.Sprintf("%d done, %d skipped, %d failed, %d open", count[Done], count[Skipped], count[Failed], count[Open])
	if n := count[waiting]; n > 0 {
		sum += fmt.Sprintf(", %d waiting for approval", n)
	}
	b.Say("%s", sum)
	if err == nil {
		return nil
	}
	return kind.New(kind.Of(err), err.Error(), map[string]string{kind.MetaTry: again})
}
