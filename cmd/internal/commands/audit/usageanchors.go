package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// anchorCheck compares files of a usage log with a node's anchors in the lifecycle log.
type anchorCheck struct {
	node, export, keys, from, since, until, rest string // flags

	machine string // the node's key in the last event
	heads   []usage.Head
	events  []anchorEvent // of each head
}

type anchorEvent struct {
	leaf   uint64
	at     time.Time
	broken bool
}

func (a *anchorCheck) flags(e *cli.Env, c *cobra.Command) {
	c.Flags().StringVar(&a.node, "node", "", "the node that wrote the log; compare the log with its anchors")
	c.Flags().StringVar(&a.export, "log", "", "read the anchors from this `file` (from conclave log export) instead of the cluster")
	c.Flags().StringVar(&a.keys, "keys", "", "with --log: `file` with node keys to trust (from conclave log keys)")
	c.Flags().StringVar(&a.from, "from", "", "with --log: `file` with a checkpoint that the export must be consistent with")
	c.Flags().StringVar(&a.rest, "continued-in", "", "`directory` with the rest of the log, if --data-dir is an archive")
	sinceFlag(c, &a.since, "anchors")
	c.Flags().Var(cli.Instant{Into: &a.until}, "until", "only anchors before this time")
	e.CompleteFlag(c, "node", cli.NodeNames)
}

// fetch must come before the files are read: a node that runs would get anchors that the files did not have yet.
func (a *anchorCheck) fetch(ctx context.Context, e *cli.Env) (err error) {
	switch {
	case a.export == "" && a.keys+a.from != "":
		return cli.BadArgument("--keys and --from are for the export that --log names", "")
	case a.node == "" && a.export+a.since+a.until+a.rest != "":
		return cli.BadArgument("anchors belong to one node: name the node that wrote this log with --node", "")
	case a.node == "":
		return nil
	}
	q := &vaultpb.ListEventsRequest{Subject: "node/" + a.node, Actions: []string{string(fsm.ActionOf(fsm.AnchorUsage{}))}, PageSize: cli.MaxPage}
	if q.Since, err = cli.ParseSince("since", a.since, time.Now()); err != nil {
		return err
	}
	if q.Until, err = cli.ParseSince("until", a.until, time.Now()); err != nil {
		return err
	}
	if a.export != "" {
		err = a.fromExport(e, q)
	} else {
		err = a.fromCluster(ctx, e, q)
	}
	if err == nil && len(a.heads) == 0 {
		return fmt.Errorf("the lifecycle log has no anchor of node %q in that time, so nothing can be proven; a node gets its first one within two minutes; see: conclave log list --action usage.anchor", a.node)
	}
	return err
}

func (a *anchorCheck) fromCluster(ctx context.Context, e *cli.Env, q *vaultpb.ListEventsRequest) error {
	c, err := e.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	for page, err := range client.Pages(ctx, SayingFloor(e, c.ListEvents), q, func(q *vaultpb.ListEventsRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return fmt.Errorf("fetching the anchors (use --log to read them from an export): %w", err)
		}
		for _, v := range page.GetItems() {
			a.take(fsm.Event{
				Leaf: v.GetLeaf(), Time: fsm.TimeOf(v.GetTime().AsTime()), Action: fsm.Action(v.GetAction()), Subject: v.GetSubject(), SubjectID: v.GetSubjectId(),
				To: v.GetTo(), Reason: v.GetReason(), Detail: v.GetDetail(),
			})
		}
	}
	return nil
}

func (a *anchorCheck) fromExport(e *cli.Env, q *vaultpb.ListEventsRequest) error {
	believed, err := trust(e, a.keys)
	if err != nil {
		return err
	}
	note, err := earlier(e, a.from)
	if err != nil {
		return err
	}
	believed.Former = legacy.EventLayout()
	believed.Event = func(v fsm.Event) {
		if at := v.Time.Time(); !at.Before(q.GetSince().AsTime()) && (q.GetUntil() == nil || at.Before(q.GetUntil().AsTime())) {
			a.take(v)
		}
	}
	report, err := terminal.Await(e.Ctx, func() (proof.Report, error) {
		f, err := os.Open(a.export)
		if err != nil {
			return proof.Report{}, cli.BadArgument(fmt.Sprintf("reading the export: %v", err), "")
		}
		defer f.Close()
		report, err := proof.Verify(f, note, believed)
		if err == nil && report.Former {
			err = fmt.Errorf("release %s wrote it, and that release has no anchors; use an export of the migrated cluster", proof.FormerRelease)
		}
		if err != nil {
			err = fmt.Errorf("the export %s: %w", a.export, err)
		}
		return report, err
	})
	sayFloor(e, &vaultpb.LogFloor{Leaf: report.First})
	return err
}

// take keeps the anchors of the last machine that had the name: one that replaces another begins a log of its own.
func (a *anchorCheck) take(v fsm.Event) {
	h, ok := v.AnchoredHead()
	if !ok || string(h.Node) != a.node {
		return
	}
	if v.SubjectID != a.machine {
		a.machine, a.heads, a.events = v.SubjectID, nil, nil
	}
	a.heads, a.events = append(a.heads, usage.Head{Next: h.Next, Hash: h.Hash}), append(a.events, anchorEvent{v.Leaf, v.Time.Time(), h.Broken})
}

// judge returns what the anchors prove of a log that Walk found whole. If they prove it wrong, there is a result and an error.
func (a *anchorCheck) judge(first usage.Part, key *datakey.Key) (cli.Object, error) {
	if a.node == "" {
		return cli.Object{{Name: "end", Value: "not checked: add --node NAME to compare the log with its anchors"}}, nil
	}
	parts := []usage.Part{first}
	if a.rest != "" {
		dir, err := usageFolder(a.rest)
		if err != nil {
			return nil, err
		}
		if legacy.UsageLayout(dir) != nil {
			return nil, usageFiles{dir: dir}.lacks("anchors", "--continued-in")
		}
		s, err := usage.Walk(dir, key, nil)
		if err != nil {
			return nil, err
		}
		parts = append(parts, usage.Part{Dir: dir, Summary: s})
	}
	c, err := usage.Compare(a.heads, parts...)
	if err != nil {
		return nil, err
	}
	end := max(first.Next, parts[len(parts)-1].Next)
	verdict, err := a.verdict(c, end)
	return cli.Object{{Name: "end", Value: verdict}, {Name: "anchors", Value: c.Matched}, {Name: "proven", Value: c.Proven}}, err
}

func (a *anchorCheck) verdict(c usage.Comparison, end uint64) (string, error) {
	when := func(i int) string {
		return fmt.Sprintf("on %s (leaf %d)", plain.Stamp(a.events[i].at), a.events[i].leaf)
	}
	var verdict, found string
	switch {
	case len(c.Rewritten) > 0:
		i := c.Rewritten[0]
		verdict, found = "rewritten", fmt.Sprintf("the log was rewritten, or is not that of node %s: its first %d records are not those that were anchored %s", a.node, a.heads[i].Next, when(i))
	case len(c.Cut) > 0:
		i := c.Cut[len(c.Cut)-1]
		verdict, found = "cut off", fmt.Sprintf("the log's end is cut off: it has %d records, and node %s had %d %s", end, a.node, a.heads[i].Next, when(i))
		found += "; if this is an archive or an old copy, add --continued-in or --until"
	case c.Matched == 0:
		verdict, found = "not anchored", fmt.Sprintf("all anchors of node %s are from before the first of these files, so they prove nothing; verify the archive, with --continued-in", a.node)
	case c.Earlier > 0: // whoever took the earlier files away may have written their records anew, into these
		verdict, found = "begins late", fmt.Sprintf("these files lack records that node %s had anchored %s; verify the archive, with --continued-in, or only what came later, with --since %s",
			a.node, when(c.Earlier-1), a.events[c.Earlier-1].at.Add(time.Millisecond).UTC().Format(time.RFC3339Nano))
	}
	for i := len(a.events) - 1; i > 0; i-- { // also where the files that lacked the end are gone by now
		if a.events[i].broken {
			found += fmt.Sprintf("; node %s reported a lost end %s, and --since %s verifies what it wrote from then on", a.node, when(i), a.events[i].at.UTC().Format(time.RFC3339Nano))
			return cmp.Or(verdict, "cut off"), errors.New(strings.TrimPrefix(found, "; "))
		}
	}
	if found != "" {
		return verdict, errors.New(found)
	}
	return fmt.Sprintf("whole as far as it is anchored; %d records came after that", end-c.Proven), nil
}
