package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/logline"
	"github.com/conclave-vault/conclave/transport/advice/sheet"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func logCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "log", Short: "Read and verify the lifecycle log, and create proofs from it"}
	c.AddCommand(logList(e), logVerify(e), logCheckpoint(e), logProve(e), logExport(e), logKeys(e))
	return c
}

// eventTable shows an event on one line; the change of state is one column, because it reads as one thing.
var eventTable = cli.Layout{
	Brief: []cli.Column{
		cli.At("time"), {Title: "ACTOR", Value: cli.Who("actor")}, cli.At("action"), {Title: "SUBJECT", Value: subject},
		withVersion(cli.Column{Title: "CHANGE", Value: outcome}),
	},
	Wide: append(cli.ColumnsOf("index", "time", "actor", "action", "subject", "version"), cli.Column{Title: "FROM→TO", Value: fromTo}, cli.At("reason"), cli.At("detail")),

	KeepLast: true,
}

// withVersion begins a log's last column with the version that a row is about, as in "v2 active". A column of its own would leave
// almost no room for the last one on a terminal, and would move the fields that scripts cut out.
func withVersion(c cli.Column) cli.Column {
	return cli.Column{Title: c.Title, Value: func(o cli.Object) any { // any: a column's value has no type
		if version := oneVersion(o); version != nil {
			return fmt.Sprintf("v%d %s", version, c.Value(o))
		}
		return c.Value(o)
	}}
}

func fromTo(o cli.Object) any {
	from, to := o.Get("from"), o.Get("to")
	if from == "" && to == "" {
		return nil
	}
	return cmp.Or(cli.TextOf(from), cli.Empty) + "→" + cmp.Or(cli.TextOf(to), cli.Empty)
}

// because is a member and, behind it, the reason.
func because(name string) func(cli.Object) any {
	return func(o cli.Object) any {
		what, reason := cli.TextOf(o.Get(name)), cli.TextOf(o.Get("reason"))
		if what == "" || reason == "" {
			return what + reason
		}
		return what + ": " + reason
	}
}

// outcome says what an event changed, and for whom.
func outcome(o cli.Object) any {
	text := func(name string) string { return cli.TextOf(o.Get(name)) }
	event := fsm.Event{
		Action: fsm.Action(text("action")), Subject: text("subject"), SubjectID: text("subject_id"),
		From: text("from"), To: text("to"), Reason: text("reason"), Detail: text("detail"),
	}
	return logline.Describe(event, logline.ExactAction).Change()
}

// HistoryTable is of one key.
var HistoryTable = cli.Layout{
	Brief: []cli.Column{
		cli.At("time"), {Title: "ACTOR", Value: cli.Who("actor")}, cli.At("action"),
		{Title: "VERSION", Value: oneVersion}, {Title: "CHANGE", Value: outcome},
	},
	Wide:     eventTable.Wide,
	KeepLast: true,
}

// oneVersion that an event is about; nil if it is about the whole key.
func oneVersion(o cli.Object) any {
	if v := o.Get("version"); v != uint32(0) {
		return v
	}
	return nil
}

// subject is what an event is about, without its kind where the action says it: key.create key/payments.
func subject(o cli.Object) any {
	kind, _, _ := strings.Cut(cli.TextOf(o.Get("action")), ".")
	if kind == "barrier" { // most are about keys
		kind = "key"
	}
	return logline.Shortened(strings.TrimPrefix(cli.TextOf(o.Get("subject")), kind+"/"))
}

// LastFlag is for lists of events, which begin with the oldest, so that scripts can follow them and people read them as they happened.
func LastFlag(c *cobra.Command, last *uint32) {
	c.Flags().Uint32VarP(last, "last", "n", 0, "print only this many of the most recent entries, newest last")
	for _, name := range []string{"limit", "page-size", "page-token"} {
		c.MarkFlagsMutuallyExclusive("last", name)
	}
}

// ListLast prints the last n events that ask gives, of a log of that size.
func ListLast(e *cli.Env, ctx context.Context, ask func(context.Context, string) (*vaultpb.EventList, error), size, n uint64, since time.Time, table cli.Layout) error {
	events, err := lastEvents(ctx, ask, size, n, since)
	if err != nil {
		return err
	}
	items := make([]any, len(events))
	for i, event := range events {
		items[i] = cli.Message(event.ProtoReflect())
	}
	return e.ShowItems(cli.Object{{Name: "items", Value: items}, {Name: "next_page_token", Value: ""}}, table)
}

// lastEvents reads backwards, in parts that grow: what is looked for may be rare.
func lastEvents(
	ctx context.Context, ask func(context.Context, string) (*vaultpb.EventList, error), size, n uint64, since time.Time,
) (found []*vaultpb.Event, _ error) {
	for end, length := uint64(math.MaxUint64), n; end > 0 && uint64(len(found)) < n; length *= 4 {
		begin := size - min(size, length)
		var part []*vaultpb.Event
		for leaf := begin; leaf < end; {
			page, err := ask(ctx, strconv.FormatUint(leaf, 10))
			if err != nil {
				return nil, err
			}
			for _, event := range page.GetItems() {
				if at := event.GetTime().AsTime(); event.GetLeaf() < end && !at.Before(since) {
					part = append(part, event)
				} else if at.Before(since) {
					begin = 0 // all before it are older still
				}
			}
			if leaf, err = strconv.ParseUint(page.GetNextPageToken(), 10, 64); err != nil { // the last page has none
				break
			}
		}
		found, end = append(part, found...), begin
	}
	return found[len(found)-int(min(n, uint64(len(found)))):], nil
}

func logList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	var since, until, about string
	var last uint32
	var csv bool
	var kept keptLog
	query := &vaultpb.ListEventsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the events in the lifecycle log, oldest first", Args: cobra.NoArgs,
		Example: `  conclave log list -n 20
  conclave log list --since 24h --action key. --csv
  conclave log list --about ada
  conclave log list --actor ada --since 2026-01-31T00:00:00Z --until 2d`,
		RunE: kept.events(e, func(cmd *cobra.Command, list eventLister, size func() (uint64, error)) (err error) {
			if query.Since, err = cli.ParseSince("since", since, time.Now()); err != nil {
				return err
			}
			if query.Until, err = cli.ParseSince("until", until, time.Now()); err != nil {
				return err
			}
			if query.Since != nil && query.Until != nil && !query.GetSince().AsTime().Before(query.GetUntil().AsTime()) {
				return cli.BadArgument("--since is not before --until, so there is nothing between them", "")
			}
			if err := checkActions(query.GetActions()); err != nil {
				return err
			}
			if query.Subject, err = wholeSubject(cmd.Context(), list, query.GetSubject()); err != nil {
				return err
			}
			if by := query.GetActor(); by != "" {
				pages.None = fmt.Sprintf("no matching event has the actor %q; names are case-sensitive, so write them as log list shows them", by)
			}
			if about != "" {
				list = onlyAbout(about, list)
				pages.None = fmt.Sprintf("no matching event is about %q; names are case-sensitive, and a group is written as @NAME", about)
			}
			if !cmd.Flags().Changed("last") {
				if csv {
					return cli.PrintCSV(cmd, e, &pages, list, query, sheet.Events)
				}
				return cli.PrintList(cmd, e, &pages, list, query, eventTable)
			}
			leaves, err := size()
			if err != nil {
				return err
			}
			from := time.Time{}
			if query.GetSince() != nil {
				from = query.GetSince().AsTime()
			}
			query.PageSize = cli.MaxPage
			ask := func(ctx context.Context, token string) (*vaultpb.EventList, error) {
				query.PageToken = token
				return list(ctx, query)
			}
			if !csv {
				return ListLast(e, cmd.Context(), ask, leaves, uint64(last), from, eventTable)
			}
			events, err := lastEvents(cmd.Context(), ask, leaves, uint64(last), from)
			if err != nil {
				return err
			}
			return cli.WriteCSV(e, sheet.NewWriter(sheet.Events), events)
		}),
	}
	c.Flags().StringVar(&query.Subject, "subject", "",
		"only events about this subject: payments/eu, n1, or with its kind: key/payments/eu, node/n1, cluster")
	sinceFlag(c, &since, "events")
	c.Flags().Var(cli.Instant{Into: &until}, "until", "only events before this time")
	c.Flags().StringVar(&query.Actor, "actor", "", "only events caused by this person or node: ada, node/n1")
	c.Flags().StringVar(&about, "about", "", "only events that affect this `identity` or group: ada, administrator/ada, @officers")
	listflag.Var(c.Flags(), &query.Actions, "action", "only these `actions`: key.suspend, or key. for all key actions")
	e.CompleteFlag(c, "subject", cli.KeySubjects)
	cli.Complete(c, "action", actions()...)
	pages.Flags(c)
	LastFlag(c, &last)
	kept.flags(c)
	cli.CSVFlag(e, c, &csv, "print CSV for a spreadsheet")
	return c
}

// onlyAbout narrows a list to the events about one identity. It skips empty pages, because a table fits its header to the first page.
func onlyAbout(name string, list eventLister) eventLister {
	return func(ctx context.Context, query *vaultpb.ListEventsRequest, options ...grpc.CallOption) (*vaultpb.EventList, error) {
		ask := func(q *vaultpb.ListEventsRequest) (*vaultpb.EventList, error) { return list(ctx, q, options...) }
		next := proto.CloneOf(query)
		var archived *vaultpb.LogFloor
		for {
			page, err := logline.Search(name, next, ask)
			if err != nil {
				return nil, err
			}
			archived = cmp.Or(archived, page.GetArchived())
			if len(page.GetItems()) > 0 || page.GetNextPageToken() == "" {
				page.Archived = archived
				return page, nil
			}
			next.PageToken = page.GetNextPageToken()
		}
	}
}

// actions are the names of all that the log can have: not of what only reads, or uses a key.
func actions() []string {
	var all []string
	for d := range fsm.Deeds() {
		if d.Writes() || d.Who == fsm.ByItself {
			all = append(all, string(d.Action))
		}
	}
	return all
}

// checkActions refuses a filter that no event can pass: an empty answer would say that nothing happened.
func checkActions(wanted []string) error {
	all := append(actions(), legacy.RetiredActions()...)
	for _, w := range wanted {
		if slices.Contains(all, w) || strings.HasSuffix(w, ".") && slices.ContainsFunc(all, func(a string) bool { return strings.HasPrefix(a, w) }) {
			continue
		}
		if d := fsm.Action(w).Deed(); d.Uses() {
			return cli.BadArgument(w+" is a use of a key, and is not recorded in the lifecycle log", "conclave usage list")
		} else if d.Has(fsm.Recorded) {
			return cli.BadArgument(w+" only reads, and is not recorded in the lifecycle log",
				suggest.Command("conclave usage list --action %s", suggest.List(w)))
		} else if d.Action != "" {
			return cli.BadArgument(w+" only reads, and is not logged", "")
		}
		near := &cobra.Command{SuggestionsMinimumDistance: 2} // it has a measure for what is nearly the same
		var meant []string
		for _, a := range all {
			if fsm.Action(a).On() == w {
				return cli.BadArgument(fmt.Sprintf("there is no action %q", w), suggest.Command("--action %s.", w))
			}
			if fsm.Action(a).Verb() == w {
				meant = append(meant, a)
			}
			near.AddCommand(&cobra.Command{Use: a, Run: func(*cobra.Command, []string) {}})
		}
		try := "conclave actions"
		if meant = append(meant, near.SuggestionsFor(w)...); len(meant) > 0 {
			try = "--action " + strings.Join(meant, ", --action ")
		}
		return cli.BadArgument(fmt.Sprintf("there is no action %q", w), try)
	}
	return nil
}

// wholeSubject is a subject with its kind, which tables leave out: that of which there are events.
func wholeSubject(ctx context.Context, list eventLister, name string) (string, error) {
	if name == "" || fsm.IsSubject(name) {
		return name, nil
	}
	var found []string
	for _, of := range fsm.SubjectKinds() {
		reply, err := list(ctx, &vaultpb.ListEventsRequest{Subject: of + "/" + name, PageSize: 1})
		if kind.Of(err) == kind.Denied { // users follow keys, and nothing else
			return cli.KeySubject + name, nil
		}
		if err != nil {
			return "", err
		}
		if len(reply.GetItems()) > 0 {
			found = append(found, of+"/"+name)
		}
	}
	switch len(found) {
	case 0:
		return "", kind.New(kind.NotFound, fmt.Sprintf("no event has the subject %q; give a key's whole name, not its folder, "+
			"and use --about for a person", name),
			map[string]string{kind.MetaTry: suggest.Command("conclave log list --about %s", name)})
	case 1:
		return found[0], nil
	}
	return "", cli.BadArgument(fmt.Sprintf("%q can be %s", name, strings.Join(found, " or ")), suggest.Command("--subject %s", found[0]))
}

func sinceFlag(c *cobra.Command, since *string, what string) {
	c.Flags().Var(cli.Instant{Into: since}, "since", "only "+what+" since this point: an age (24h, 7d) or an RFC 3339 `time`")
}

func watchCommand(e *cli.Env) *cobra.Command {
	q := &vaultpb.WatchRequest{}
	all := false
	limit := 0
	c := &cobra.Command{
		Use: "watch", Short: "Print the events of the log as they happen", Args: cobra.NoArgs,
		Long: `Print the events of the lifecycle log as they happen, until interrupted. If a node fails, the command continues on another
node without missing or repeating an event.

Without --timeout, it exits with code 6 when no node has responded for 30 seconds. With --timeout, it exits with code 6 if, when the
time is up, it has no connection to a node or its node has been silent for 7 seconds. If a node hangs within those last 7 seconds,
its final events are left for the next watch.

With -o json, each event is one line. To resume after an interruption, set --from-leaf to the leaf of the last event plus 1.
Administrators and auditors see all events. Users see the events of the keys that they may use.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
			if err := checkActions(q.GetActions()); err != nil {
				return err
			}
			if q.Subject, err = wholeSubject(cmd.Context(), c.ListEvents, q.GetSubject()); err != nil {
				return err
			}
			q.FromNow = !all && !cmd.Flags().Changed("from-leaf") && !cmd.Flags().Changed("after-index") // a cursor may stand at 0
			return watch(e, cmd, c, q, limit)
		}),
	}
	s := c.Flags()
	s.Uint64Var(&q.FromLeaf, "from-leaf", 0, "begin with this leaf of the log")
	s.Uint64Var(&q.AfterIndex, "after-index", 0, "begin with the events of the Raft entries after this index")
	s.BoolVar(&all, "from-start", false, "begin with the first event; if you give no starting point, only new events are printed")
	s.StringVar(&q.Subject, "subject", "", "only events about this subject: payments/eu, or with its kind: key/payments/eu")
	s.StringVar(&q.Prefix, "prefix", "", "only events whose subject has this prefix, for example key/payments/")
	listflag.Var(s, &q.Actions, "action", "only these `actions`: key.suspend, or key. for all key actions")
	s.IntVar(&limit, "limit", 0, "exit after this many events")
	c.MarkFlagsMutuallyExclusive("from-leaf", "after-index", "from-start")
	return c
}

func watch(e *cli.Env, cmd *cobra.Command, c *client.Client, q *vaultpb.WatchRequest, limit int) error {
	if limit < 0 {
		return cli.BadArgument("--limit must be positive", "")
	}
	t := e.Look().Table(cli.Layout{Brief: eventTable.Brief, Wide: append(cli.ColumnsOf("leaf"), eventTable.Wide...), KeepLast: true})
	if !t.Wide { // events come one by one, and the columns are to stay where they are
		copy(t.Widths, []int{len("59s ago"), len("administrator/admin"), len("key.deactivate"), 27})
	}
	var n int
	var last *vaultpb.WatchReply
	for reply, err := range c.Watch(cmd.Context(), q) {
		switch {
		case errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded): // Ctrl-C or --timeout: it did what it was to do
			return nil
		case err != nil && last != nil:
			return fmt.Errorf("%w; to miss nothing, resume with --from-leaf %d", err, last.GetNextLeaf())
		case err != nil:
			return err
		}
		last = reply
		sayFloor(e, reply.GetArchived())
		for _, item := range reply.GetItems() {
			if err := printEvent(e, t, item); err != nil {
				return err
			}
			if n++; n == limit {
				return nil
			}
		}
	}
	return nil
}

func printEvent(e *cli.Env, t *cli.Table, item *vaultpb.Event) error {
	o := cli.Message(item.ProtoReflect())
	switch {
	case e.Flags.Field != "":
		return e.PrintField(o)
	case e.Flags.Output == cli.FormatYAML: // a stream of documents
		if err := e.WriteText("---\n"); err != nil {
			return err
		}
		return e.PrintTree(o)
	case e.Structured():
		return e.PrintTree(o)
	}
	if err := e.WriteText(t.Add([]cli.Object{o})); err != nil {
		return fmt.Errorf("printing leaf %d: %w", item.GetLeaf(), err)
	}
	return nil
}

// usageDir is where a node keeps its usage log, below its data directory.
const usageDir = "usage"
