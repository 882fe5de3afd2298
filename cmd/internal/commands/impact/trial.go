package impact

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var HolderTable = cli.Layout{Brief: cli.ColumnsOf("who", "may", "through", "why"), Wide: cli.ColumnsOf("who", "may", "through", "why")}

// LastDays is how far back uses are looked at, unless somebody says otherwise.
const LastDays = "7d"

// Trial is a change that is not made, but held against the uses of the last days.
type Trial struct {
	Dry   bool
	Since string
}

func (t *Trial) Flags(c *cobra.Command) {
	c.Flags().BoolVar(&t.Dry, "dry-run", false, "change nothing; show the recent uses that the change would have refused")
	t.SinceFlag(c)
}

func (t *Trial) SinceFlag(c *cobra.Command) {
	c.Flags().Var(cli.Instant{Into: &t.Since}, "since",
		"check uses since this `time`, as a duration ago or in RFC 3339; the default is "+LastDays)
}

func (t Trial) Uses(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.ReplayUsesRequest) (_ *vaultpb.ReplayUsesReply, err error) {
	if req.Since, err = cli.ParseSince("since", cmp.Or(t.Since, LastDays), time.Now()); err != nil {
		return nil, err
	}
	return Replay(ctx, e, c, req)
}

var (
	sumColumns   = []cli.Column{{Title: "WHO", Value: cli.Who("principal")}, {Title: "ACTION", Value: func(o cli.Object) any { return strings.TrimPrefix(cli.TextOf(o.Get("action")), "key.") }}, cli.At("key"), cli.As("from", "address"), cli.At("count"), cli.At("last")}
	refusedTable = cli.Layout{Brief: append(slices.Clone(sumColumns), cli.At("refused")), Wide: append(slices.Clone(sumColumns), cli.At("refused"))}
	UsedTable    = cli.Layout{Brief: append(slices.Clone(sumColumns), cli.At("node")), Wide: append(slices.Clone(sumColumns), cli.At("node"))}
)

func (t Trial) Show(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.ReplayUsesRequest) error {
	reply, err := t.Uses(ctx, e, c, req)
	if err != nil {
		return err
	}
	e.Say("nothing was changed; it would have refused %d uses since %s", countOf(reply), countedSince(req, reply))
	if slices.ContainsFunc(reply.GetGaps(), func(g *vaultpb.RecordGap) bool { return !g.GetBrief() }) {
		e.Say("the record has gaps, so it may have refused more")
	}
	for _, rule := range reply.GetNeeds() {
		e.Say("it needs approval by %s", fsm.Approval{Quorum: rule.GetQuorum(), Groups: rule.GetGroups(), Passkeys: rule.GetPasskeys()}.Quota())
	}
	if len(reply.GetItems()) == 0 && !e.Structured() {
		return nil
	}
	shown := cli.Message(reply.ProtoReflect()).Without("used_grants", "unknown_grants", "from_summary", "next_page_token", "version")
	return e.ShowItems(shown, refusedTable)
}

// countedSince is when the counts begin. A summary counts by periods, so that can be before the time that was asked for.
func countedSince(req *vaultpb.ReplayUsesRequest, reply *vaultpb.ReplayUsesReply) string {
	return plain.Stamp(cmp.Or(reply.GetCountedSince(), req.GetSince()).AsTime())
}

func countOf(uses *vaultpb.ReplayUsesReply) (n uint64) {
	for _, sum := range uses.GetItems() {
		n += sum.GetCount()
	}
	return n
}

// Replay adds up all pages, the most frequent line first, and says whose uses are missing.
func Replay(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.ReplayUsesRequest) (*vaultpb.ReplayUsesReply, error) {
	told := time.Now()
	all, err := incident.New(c, told).Uses(ctx, req, func() {
		if time.Since(told) > 5*time.Second {
			told = time.Now()
			e.Say("still reading who used the keys; a later --since is faster")
		}
	})
	if err != nil {
		return nil, err
	}
	for _, g := range all.GetGaps() {
		e.Say("warning: uses of %s are missing: %s", incident.NodeOf(g), g.GetReason())
	}
	return all, nil
}

// SayUsers tells who would notice a change, on stderr. It is advice: it neither fails the command nor holds it up for long.
func SayUsers(ctx context.Context, e *cli.Env, c *client.Client, t Trial, patience time.Duration, req *vaultpb.ReplayUsesRequest, what string) {
	const shown = 10
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	uses, err := t.Uses(ctx, e, c, req)
	switch {
	case err != nil && ctx.Err() != nil:
		e.Say("the recorded uses take too long to read now; conclave usage list shows who would be affected")
	case err != nil && kind.Of(err) != kind.Conflict:
		e.Say("cannot determine who would be affected: %s", cli.OneLine(err.Error()))
	case len(uses.GetItems()) > 0:
		e.Say("%d uses since %s %s:", countOf(uses), countedSince(req, uses), what)
		rows, _ := cli.RowsOf(cli.Message(uses.ProtoReflect()).Get("items"))
		for line := range strings.Lines(e.Look().TableOf(sumColumns).Add(rows[:min(shown, len(rows))])) {
			e.Say("  %s", strings.TrimRight(line, " \n"))
		}
		if len(rows) > shown {
			e.Say("  and %d more such lines", len(rows)-shown)
		}
	}
}
