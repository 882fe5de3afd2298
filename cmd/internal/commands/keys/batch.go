package keys

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/transport/client"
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
	return lookup.EachKey(cmd.Context(), c, q, visit)
}

// batch is a keybatch.Batch that reports to the command line.
type batch struct {
	keybatch.Batch
	env *cli.Env
}

type keyResult = keybatch.Result

// BatchFlags adds the flags of a command that writes to many keys, and returns the batch that they configure.
func BatchFlags(e *cli.Env, c *cobra.Command) *keybatch.Batch {
	var b batch
	b.flags(e, c)
	return &b.Batch
}

// maxParallel leaves room at a node for the caller's other programs.
const maxParallel = 64

func (b *batch) flags(e *cli.Env, c *cobra.Command) {
	b.env, b.Say = e, e.Say
	b.Meter = func(keys int) keybatch.Meter { return cli.NewMeter(e, int64(keys), 1, "keys") }
	e.AsksFirst(c)
	c.Flags().Lookup(cli.YesFlag).Usage = "do not ask for confirmation; required in scripts"
	c.Flags().IntVar(&b.Parallel, "parallel", 16, fmt.Sprintf("work on this many keys at a time, 1 to %d", maxParallel))
	c.PreRunE = func(*cobra.Command, []string) error {
		if b.Parallel < 1 || b.Parallel > maxParallel {
			return fmt.Errorf("--parallel must be 1 to %d", maxParallel)
		}
		if e.Flags.RequestID != "" {
			return errors.New("--request-id identifies one write, but this command makes many; leave it out")
		}
		return nil
	}
}

const (
	resultDone    = keybatch.Done
	resultSkipped = keybatch.Skipped
	resultFailed  = keybatch.Failed
	resultOpen    = keybatch.Open

	resultWouldSkip = "would skip"
)

func showResults(e *cli.Env, all []keyResult) error {
	items := make([]any, len(all))
	for i, o := range all {
		if !e.Structured() {
			o.Result = o.ForPeople()
		}
		item := cli.Object{{Name: "name", Value: o.Name}, {Name: "result", Value: o.Result}, {Name: "detail", Value: o.Detail}}
		var skipped []any // any: as cli.Object holds lists
		for _, s := range o.Skipped {
			skipped = append(skipped, cli.Object{{Name: "version", Value: s.Version}, {Name: "cause", Value: s.Cause}})
		}
		if len(skipped) > 0 {
			item = item.With("skipped", skipped)
		}
		items[i] = item
	}
	table := cli.ColumnsOf("name", "result", "detail")
	return e.ShowItems(cli.Object{{Name: "items", Value: items}}, cli.Layout{Brief: table, Wide: table})
}
