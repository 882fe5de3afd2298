package report

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	calendarPage    = 10_000 // the largest that the cluster gives; each page costs a node a walk over all keys
	calendarColumns = "ends_at ended kind name version role id last_used_at renews_itself alert severity addresses detail " +
		"run_by command"
	// The table has the name last and the command below it, so that neither is ever cut.
	calendarRow   = "%-16s  %-16s  %-10s  %-6s  %s\n"
	calendarWidth = 80
)

// calendarReport prints the calendar as its pages come. Its exported fields follow the items in JSON.
type calendarReport struct {
	At      time.Time `json:"at"`
	Until   time.Time `json:"until"`
	Index   uint64    `json:"index"` // of the last page
	Partial bool      `json:"partial"`
	Silent  []string  `json:"silent_nodes"`
	NotSeen []string  `json:"not_seen"`

	env     *cli.Env
	out     *cli.Listing
	entries int
}

func calendarCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "calendar", Short: "List everything that expires, with the command that renews it", Args: cobra.NoArgs,
		Long: `List by date the credentials, approvers, grants, CAs, key versions and limits that end within a period. Whatever an alert
announces is listed too, even if its date is later or has passed. RENEWS is yes if nobody has to act. In a command, replace
the words in capitals. See conclave help calendar.`,
		Example: "  conclave report calendar --within 90d\n  conclave report calendar --within 1y --needs-work --csv > dates.csv\n" +
			"  conclave report calendar --alert clients-ending",
	}
	r := &calendarReport{env: env, out: cli.NewListing(env, c, "", calendarColumns), Silent: []string{}, NotSeen: []string{}}
	q := &vaultpb.ListCalendarRequest{PageSize: calendarPage}
	within := 90 * day
	cli.SpanFlag(c, &within, "within", "how far to look ahead")
	c.Flags().StringVar(&q.Alert, "alert", "", "only what the alert with this `name` announces")
	c.Flags().BoolVar(&q.NeedsWork, "needs-work", false, "leave out what renews itself, and key versions that were never used")
	c.RunE = env.WithClient(func(cmd *cobra.Command, cluster *client.Client, _ []string) error {
		if within <= 0 {
			return badArgument("--within must be longer than zero", "")
		}
		q.Within = durationpb.New(within)
		return r.list(cmd.Context(), cluster, q)
	})
	return c
}

func (r *calendarReport) list(ctx context.Context, c *client.Client, q *vaultpb.ListCalendarRequest) error {
	r.At = r.env.Look().Now.UTC().Truncate(time.Second)
	r.Until = r.At.Add(q.GetWithin().AsDuration())
	next := func(q *vaultpb.ListCalendarRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListCalendar, q, next) {
		if err != nil {
			return err
		}
		r.Index = page.GetIndex()
		r.Partial = r.Partial || page.GetPartial()
		r.Silent = union(r.Silent, page.GetSilentNodes())
		r.NotSeen = union(r.NotSeen, advice.CalendarGaps(page))
		if err := r.print(page.GetItems()); err != nil {
			return err
		}
		r.entries += len(page.GetItems())
	}
	scope := "looking ahead to " + plain.Day(r.Until)
	if q.GetAlert() != "" {
		scope = "announced by " + q.GetAlert()
	}
	notes := []string{plain.Count(r.entries, "date") + ", " + scope}
	for _, gap := range r.NotSeen {
		notes = append(notes, "not seen: "+gap)
	}
	return r.out.End(r, notes)
}

func union(all, more []string) []string {
	all = append(all, more...)
	slices.Sort(all)
	return slices.Compact(all)
}

func (r *calendarReport) print(entries []*vaultpb.CalendarEntry) error {
	if r.out.CSV() || r.env.Structured() || r.env.Look().Wide {
		rows := make([]cli.Object, len(entries))
		for i, e := range entries {
			rows[i] = cli.Message(e.ProtoReflect()).With("run_by", advice.CalendarRunBy(e))
		}
		return cli.AddRows(r.out, rows)
	}
	var b strings.Builder
	if r.entries == 0 && len(entries) > 0 {
		fmt.Fprintf(&b, calendarRow, "ENDS (UTC)", "KIND", "LAST USE", "RENEWS", "NAME")
	}
	for _, e := range entries {
		b.WriteString(entryRow(e) + entryRemarks(e) + entryCommand(e))
	}
	return r.env.WriteText(b.String())
}

func entryRow(e *vaultpb.CalendarEntry) string {
	ends := cli.Empty
	if at := e.GetEndsAt(); at != nil {
		ends = at.AsTime().Format("2006-01-02 15:04")
	}
	used := cli.Empty
	if at := e.GetLastUsedAt(); at != nil {
		used = plain.Day(at.AsTime())
	}
	renews := "no"
	if e.GetRenewsItself() {
		renews = "yes"
	}
	return fmt.Sprintf(calendarRow, ends, cli.OneLine(e.GetKind()), used, renews, cli.OneLine(advice.CalendarName(e)))
}

// entryRemarks are written as comments, which sets them apart from the command.
func entryRemarks(e *vaultpb.CalendarEntry) string {
	var remarks []string
	if e.GetEnded() {
		remarks = append(remarks, "ENDED")
	}
	if e.GetAlert() != "" {
		remarks = append(remarks, e.GetSeverity()+" "+e.GetAlert())
	}
	remarks = append(remarks, advice.CalendarDetails(e)...)
	if who := advice.CalendarRunBy(e); who != "" {
		remarks = append(remarks, who+" runs:")
	}
	var lines []string
	for word := range strings.FieldsSeq(cli.OneLine(strings.Join(remarks, "; "))) {
		if len(lines) == 0 || len(lines[len(lines)-1])+1+len(word) > calendarWidth {
			lines = append(lines, "    #")
		}
		lines[len(lines)-1] += " " + word
	}
	return strings.Join(append(lines, ""), "\n")
}

func entryCommand(e *vaultpb.CalendarEntry) string {
	if e.GetCommand() == "" {
		return ""
	}
	line := "    " + cli.OneLine(e.GetCommand())
	if suggest.Local == suggest.POSIX { // PowerShell does not continue a line after a backslash
		line = manual.Command(line, calendarWidth)
	}
	return line + "\n"
}
