package keys

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

func keyDependants(e *cli.Env) *cobra.Command {
	filter, asked := &vaultpb.ListKeysRequest{}, &vaultpb.ListDependantsRequest{}
	c := &cobra.Command{
		Use: "dependants [NAME]", Aliases: []string{"dependents"}, Short: "Show what depends on each version of one key or of many",
		Long: "Show what depends on key versions: their callers, however long ago they called, and what needs a key without calling. " +
			"Stored ciphertexts and offline verifiers cannot be seen.\n\n" +
			"With --old, the list begins with who wrote data and has not finished. With --idle-for, it shows which versions are idle.",
		Example: "  conclave key dependants orders --version 1\n  conclave key dependants --old --idle-for 90d\n" +
			"  conclave key dependants --ending-within 30d",
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := listflag.NotEmpty(cmd.Flags(), selectorFlags...); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			if asked.Name = strings.Join(args, ""); len(args) > 0 && asked.Name == "" {
				return cli.BadArgument("the name of the key is empty", "")
			}
			if cmd.Flags().Changed("idle-for") && asked.IdleFor == nil || cmd.Flags().Changed("ending-within") && asked.EndingWithin == nil {
				return cli.BadArgument("--idle-for and --ending-within must be longer than zero", "")
			}
			answer := advice.ListDependants(cmd.Context(), c, selecting(asked, filter))
			if answer.Err != nil {
				return answer.Err
			}
			for key, versions := range byKey(answer.Items) {
				advice.NameKeepers(cmd.Context(), c, key, versions)
			}
			if err := showDependants(e, asked, answer); err != nil {
				return err
			}
			if asked.EndingWithin != nil && len(answer.Items) > 0 && !e.Structured() {
				e.Say("to see what to do about each date, run: conclave report calendar")
			}
			return nil
		}),
	}
	cli.ListFilter(e, c, filter)
	versionFlag(e, c, &asked.Version, "only this version of the named key")
	c.Flags().BoolVar(&asked.Old, "old", false, "only versions that a rotation has replaced, and whose destruction is not scheduled")
	c.Flags().Var(cli.Period{Into: &asked.IdleFor}, "idle-for",
		"count a version as idle if it has no recorded use for this long, for example 90d (default: since its creation)")
	c.Flags().Var(cli.Period{Into: &asked.EndingWithin}, "ending-within",
		"only versions that a date ends or narrows within this time, before or after now")
	return c
}

// selecting gives q the filters of a list of keys.
func selecting(q *vaultpb.ListDependantsRequest, f *vaultpb.ListKeysRequest) *vaultpb.ListDependantsRequest {
	q.Prefix, q.States, q.Classes, q.Algorithms, q.Labels = f.GetPrefix(), f.GetStates(), f.GetClasses(), f.GetAlgorithms(), f.GetLabels()
	q.PageSize = cli.MaxPage
	return q
}

// showDependants prints a table for the questions that have one verdict for each version, and otherwise the whole answer.
func showDependants(e *cli.Env, q *vaultpb.ListDependantsRequest, answer advice.Dependants) error {
	switch {
	case e.Structured():
		return impact.Print(e, answer)
	case len(answer.Items) == 0:
		e.Say("no version matches")
		return nil
	case q.GetEndingWithin() != nil:
		var b strings.Builder
		for _, v := range answer.Items {
			for _, end := range v.GetEnds() {
				fmt.Fprintf(&b, "%s: %s of version %d of %s\n", plain.Date(end.GetAt().AsTime()), end.GetEvent(), v.GetVersion(), v.GetKey())
			}
		}
		return e.WriteText(cli.PrintableLines(b.String() + "\n" + strings.Join(answer.Lines(), "\n")))
	case !q.GetOld() && q.GetIdleFor() == nil:
		if err := e.WriteText(strings.Join(answer.Lines(), "\n") + "\n"); err != nil {
			return err
		}
		var fates []string
		for key, versions := range byKey(answer.Items) {
			for _, line := range advice.Fates(versions) {
				fates = append(fates, key+" "+line)
			}
		}
		return showFates(e, fates)
	}
	var since time.Time
	if q.GetIdleFor() != nil {
		since = time.Now().Add(-q.GetIdleFor().AsDuration())
	}
	rows := make([]any, len(answer.Items)) // any: as cli.Object holds lists
	var unfinished []*vaultpb.VersionDependants
	for i, v := range answer.Items {
		detail := advice.Verdict(v, since)
		if !slices.Contains(v.GetObstacles(), string(dependence.Current)) {
			if why := advice.Unfinished(v, true); why != "" {
				detail = why + "; " + detail
			} else if r := v.GetRemainder(); r.GetWrites() > 0 && !v.GetFinish().GetFinished() {
				detail = advice.WritesAndRewraps(r) + "; " + detail
			}
			if write := advice.UnmovedWrite(v); write != "" {
				detail = write + "; " + detail
			}
			if v.GetFate().GetKind() != advice.FateKept { // its fate says the same
				detail = advice.FinishText(v.GetFinish()) + "; " + detail
			}
			if !v.GetFinish().GetFinished() {
				unfinished = append(unfinished, v)
			}
		}
		if fate := advice.FateText(v); fate != "" {
			detail += "; " + fate
		}
		rows[i] = cli.Message(v.ProtoReflect()).With("idle", len(v.GetObstacles()) == 0).With("detail", detail)
	}
	impact.WarnOfCallers(e, "these callers have not finished with old versions, and may need even idle ones", unfinished, advice.Unmoved)
	sayAll(e, advice.HowToSignOff(unfinished))
	impact.SayFindings(e, answer.Gaps()...)
	e.Say("%s", advice.Unseen)
	version := []cli.Column{cli.At("key"), cli.At("version"), cli.StandingColumn}
	return e.ShowItems(cli.Object{{Name: "items", Value: rows}}, cli.Layout{
		Brief: slices.Concat(version, cli.ColumnsOf("idle", "detail")),
		Wide:  slices.Concat(version, cli.ColumnsOf("idle", "last_used_at", "recorded_since", "detail")),
	})
}

// byKey yields the versions of each key. An answer has a key's versions next to each other.
func byKey(items []*vaultpb.VersionDependants) iter.Seq2[string, []*vaultpb.VersionDependants] {
	return func(yield func(string, []*vaultpb.VersionDependants) bool) {
		first := 0
		for i, v := range items {
			if i+1 < len(items) && items[i+1].GetKey() == v.GetKey() {
				continue
			}
			if !yield(v.GetKey(), items[first:i+1]) {
				return
			}
			first = i + 1
		}
	}
}

func showFates(e *cli.Env, fates []string) error {
	if len(fates) == 0 {
		return nil
	}
	return e.WriteText(cli.PrintableLines("\nIF NOBODY ACTS\n" + strings.Join(fates, "\n") + "\n"))
}

func sayAll(e *cli.Env, lines []string) {
	for _, line := range lines {
		e.Say("%s", line)
	}
}
