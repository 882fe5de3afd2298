package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// selectorFlags are those of listFilter.
var selectorFlags = []string{"prefix", "label", "class", "algorithm", "state"}

// eachSelected visits the keys that the flags of listFilter choose. It refuses an empty flag: that is a variable which a script has not set, and the cluster would take it for "any".
func eachSelected(cmd *cobra.Command, c *client.Client, q *vaultpb.ListKeysRequest, visit func(*vaultpb.Key)) error {
	for i, values := range [][]string{{q.GetPrefix()}, q.GetLabels(), q.GetClasses(), q.GetAlgorithms(), q.GetStates()} {
		if cmd.Flags().Changed(selectorFlags[i]) && (len(values) == 0 || slices.Contains(values, "")) {
			return cli.BadArgument("--"+selectorFlags[i]+" is empty; an empty filter never selects all keys", "")
		}
	}
	q.PageSize = cli.MaxPage
	for page, err := range client.Pages(cmd.Context(), c.ListKeys, q, func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			visit(k)
		}
	}
	return nil
}

// batch works on many keys side by side, for apply and bulk.
type batch struct {
	env      *cli.Env
	parallel int
	rsa      sync.Mutex
}

// maxParallel leaves room at a node for the caller's other programs.
const maxParallel = 64

func (b *batch) flags(e *cli.Env, c *cobra.Command) {
	b.env = e
	e.AsksFirst(c)
	c.Flags().Lookup(cli.YesFlag).Usage = "do not ask for confirmation; required in scripts"
	c.Flags().IntVar(&b.parallel, "parallel", 16, fmt.Sprintf("work on this many keys at a time, 1 to %d", maxParallel))
	c.PreRunE = func(*cobra.Command, []string) error {
		if b.parallel < 1 || b.parallel > maxParallel {
			return fmt.Errorf("--parallel must be 1 to %d", maxParallel)
		}
		if e.Flags.RequestID != "" {
			return errors.New("--request-id identifies one write, but this command makes many; leave it out")
		}
		return nil
	}
}

// generating lets one RSA key be made at a time. Each takes seconds of an HSM, and many at once would all miss their deadlines.
func (b *batch) generating(algorithm string) (done func()) {
	if !strings.HasPrefix(algorithm, "rsa-") {
		return func() {}
	}
	b.rsa.Lock()
	return b.rsa.Unlock
}

// each calls do for 0 to n-1. It goes on after an error of one key, but not after one that every key would meet. It returns the error that stopped it, else the first.
func (b *batch) each(ctx context.Context, n int, do func(i int) error) error {
	p := cli.NewMeter(b.env, int64(n), 1, "keys")
	defer p.End()
	errs := make([]error, n)
	workers, going := errgroup.WithContext(ctx)
	workers.SetLimit(b.parallel)
	for i := range n {
		workers.Go(func() error {
			if going.Err() != nil {
				return going.Err()
			}
			defer p.Add(1)
			if errs[i] = do(i); stopsAll(errs[i]) {
				return errs[i]
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return cmp.Or(cli.Interrupted(ctx.Err()), err)
	}
	return cmp.Or(errs...)
}

func stopsAll(err error) bool {
	switch kind.Of(err) {
	case kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised, kind.Unauthenticated:
		return true
	case kind.Limit: // of a rate, and the client has waited as long as it may
		return kind.Metadata(err)[kind.MetaRetryAfter] != ""
	}
	return errors.Is(err, errJournal)
}

// catchUp makes the client's later reads see all that is committed. GetKey alone may miss a write that was never acknowledged. A list cannot, and the client demands its index from then on.
func catchUp(ctx context.Context, c *client.Client) error {
	_, err := c.ListKeys(ctx, &vaultpb.ListKeysRequest{PageSize: 1})
	return err
}

// awaitForce waits until the latest change of k is in force on every node. An interrupted run may have committed it, and this run must not report it earlier than that one would have.
func awaitForce(ctx context.Context, c *client.Client, k *vaultpb.Key) error {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
	defer cancel()
	for k.GetBarrier().GetState() == "pending" {
		if graces := k.GetBarrier().GetMayDecrypt(); len(graces) > 0 { // that may take a day
			return kind.New(kind.BarrierPending, "a change of key "+k.GetName()+" is not yet in force on every node: "+advice.MayDecrypt(graces[0]), nil)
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

// keyResult is what became of one key.
type keyResult struct {
	Name      string `json:"name"`
	Result    string `json:"result"`
	Detail    string `json:"detail"`
	RequestID string `json:"request_id,omitempty"` // of a rotation, noted before it is sent
}

const (
	resultDone    = "done"
	resultSkipped = "skipped"
	resultFailed  = "failed"
	resultOpen    = "open" // not tried, or nobody knows how it ended

	resultWouldSkip = "would skip"
)

func (o keyResult) finished() bool { return o.Result == resultDone || o.Result == resultSkipped }

// record notes how the work on a key ended, and returns its error with the key's name.
func (o *keyResult) record(result, detail string, err error) error {
	if o.Result, o.Detail = result, detail; err == nil {
		return nil
	}
	o.Result, o.Detail = resultFailed, cli.OneLine(err.Error())
	if stopsAll(err) || kind.Of(err) == kind.BarrierPending {
		o.Result = resultOpen
	}
	return fmt.Errorf("%s: %w", o.Name, err)
}

func showResults(e *cli.Env, all []keyResult) error {
	items := make([]any, len(all))
	for i, o := range all {
		items[i] = cli.Object{{Name: "name", Value: o.Name}, {Name: "result", Value: o.Result}, {Name: "detail", Value: o.Detail}}
	}
	table := cli.ColumnsOf("name", "result", "detail")
	return e.ShowItems(cli.Object{{Name: "items", Value: items}}, cli.Layout{Brief: table, Wide: table})
}

// sumUp counts the results. If err is not nil, it returns an error of the same kind that says how to go on.
func (b *batch) sumUp(all []keyResult, err error, again string) error {
	count := map[string]int{}
	for _, o := range all {
		count[o.Result]++
	}
	b.env.Say("%d done, %d skipped, %d failed, %d open", count[resultDone], count[resultSkipped], count[resultFailed], count[resultOpen])
	if err == nil {
		return nil
	}
	return kind.New(kind.Of(err), err.Error(), map[string]string{kind.MetaTry: again})
}
