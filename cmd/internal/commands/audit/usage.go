package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/transport/advice/logline"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/advice/sheet"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/uses"
)

func usageCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "usage", Short: "Read and verify the usage logs, in which nodes record each use of a key"}
	c.AddCommand(usageList(e), usageVerify(e))
	return c
}

var useTable = cli.Layout{
	Brief: []cli.Column{
		cli.At("time"), cli.At("node"), {Title: "ACTION", Value: func(o cli.Object) any { return strings.TrimPrefix(cli.TextOf(o.Get("action")), "key.") }},
		{Title: "KEY", Value: func(o cli.Object) any { return logline.Shortened(cli.TextOf(o.Get("key"))) }},
		{Title: "BY", Value: cli.Who("principal")},
		withVersion(cli.Column{Title: "OUTCOME", Value: useOutcome}),
	},
	Wide: cli.ColumnsOf("node", "sequence", "time", "key", "version", "action", "principal", "outcome", "reason", "request_id", "count"),

	KeepLast: true,
}

// useOutcome says how many uses a record stands for, if it is that of a batch or a summary. A column's value has no type.
func useOutcome(o cli.Object) any {
	text := cli.TextOf(because("outcome")(o))
	if count, _ := o.Get("count").(uint64); count > 1 {
		text = fmt.Sprintf("%d uses %s", count, text)
	}
	if missing, _ := o.Get("missing").(uint64); missing > 0 && o.Get("outcome") == "refused" {
		text += fmt.Sprintf(" (%d earlier refusals on this node were only counted)", missing)
	}
	return text
}

func usageList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	var since, until, dir, keyFile string
	var csv, allowMissing bool
	query := &vaultpb.ListUsesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List individual key uses from the nodes' usage logs, oldest first", Args: cobra.NoArgs,
		Long: `List individual uses of private and secret keys, oldest first. Each node logs its own operations, so the command queries all
nodes. If a member does not respond, the command prints the other nodes' records, and then exits with code 6. If a node has left, or has
moved its oldest files to an archive, a message says so. With -o json, all of these are reported under "unanswered".

The list includes refused key operations, other refused requests and refused connections. With --reads, it instead shows who read
logs, certificates and shares. Each node applies the filters to its own log.

With a grant of key.usage in place of usage.list, you see only the uses and refusals of the keys on its path.

One line can stand for several uses, and then gives their count: the items of a batch, or a summary of a heavy user's calls.

A line with the outcome not-recorded marks where a node could not record uses, or may have lost records because it was killed.

With --data-dir, the records are read from files, such as an archive or the disk of a former node. The files are encrypted, so you
also need --log-key. They identify keys by ID. If you have specified a cluster, the command asks it for the key names.`,
		Example: `  conclave usage list --key payments/eu --since 24h
  conclave usage list --actor ada --action sign --since 7d --until 1d
  conclave usage list --result refused
  conclave usage list --reads`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			at, err := cli.ParseSince("since", since, time.Now())
			if err != nil {
				return err
			}
			query.Since = at
			if query.Until, err = cli.ParseSince("until", until, time.Now()); err != nil {
				return err
			}
			for i, name := range query.GetActions() {
				if d, err := fsm.ParseAction(name); err == nil { // sign, as the list shows it
					query.Actions[i] = string(d.Action)
				}
			}
			if _, err := useFilter(query); err != nil {
				return err
			}
			var c *client.Client
			if dir != "" {
				e.IgnoreCurrentContext()
			}
			if dir == "" || len(e.Addresses()) > 0 {
				if c, err = e.Client(); err != nil {
					return err
				}
				defer c.Close()
			}
			list := c.ListUses
			if dir != "" {
				if list, err = keptUses(cmd.Context(), e, c, dir, keyFile, query.GetKey()); err != nil {
					return err
				}
			}
			var missing []*vaultpb.UnansweredNode // of the latest page, which names those of earlier ones too
			ask := func(ctx context.Context, q *vaultpb.ListUsesRequest, opts ...grpc.CallOption) (*vaultpb.ListUsesReply, error) {
				reply, err := list(ctx, q, opts...)
				missing = reply.GetUnanswered()
				return reply, err
			}
			if csv {
				err = cli.PrintCSV(cmd, e, &pages, ask, query, sheet.Uses)
			} else {
				err = cli.PrintList(cmd, e, &pages, ask, query, useTable)
			}
			var silent []string
			for _, m := range missing {
				if e.Say("uses of node %s are missing: %s", m.GetNode(), m.GetError()); m.GetUnreachable() {
					silent = append(silent, m.GetNode())
				}
			}
			if err == nil && len(silent) > 0 && !allowMissing {
				return kind.New(kind.Unavailable, "the list is incomplete, because "+strings.Join(silent, " and ")+" did not answer",
					map[string]string{kind.MetaTry: "the same command when every node answers, or with --allow-missing"})
			}
			return err
		},
	}
	c.Flags().StringVar(&query.Key, "key", "", "only uses of this key")
	c.Flags().Var(cli.VersionNumber{Into: &query.Version}, "version", "only uses of this version of --key")
	c.Flags().StringVar(&query.Node, "node", "", "only uses on this node")
	c.Flags().StringVar(&dir, "data-dir", "", dataDirHelp)
	c.Flags().StringVar(&keyFile, "log-key", "", logKeyHelp)
	c.Flags().BoolVar(&allowMissing, "allow-missing", false, "succeed even if a member does not respond, so that its uses are missing")
	c.MarkFlagsMutuallyExclusive("node", "data-dir")
	sinceFlag(c, &since, "uses")
	c.Flags().Var(cli.Instant{Into: &until}, "until", "only uses before this time")
	c.Flags().StringVar(&query.Actor, "actor", "", "only uses by this person, program or node: ada, user/ada, node/n1")
	listflag.Var(c.Flags(), &query.Actions, "action", "only these `actions`: sign, log.list, or key. for all key actions")
	listflag.Var(c.Flags(), &query.Outcomes, "result", "only these `results`: done, not-verified, withheld, refused")
	c.Flags().BoolVar(&query.Reads, "reads", false, "list who read logs, certificates and shares, instead of uses and refusals")
	var names []string
	for d := range fsm.Deeds() {
		if d.Who != fsm.ByItself && !d.Has(fsm.Reported) {
			names = append(names, string(d.Action))
		}
	}
	cli.Complete(c, "action", names...)
	cli.Complete(c, "result", "done", "not-verified", "withheld", "refused")
	pages.Flags(c)
	cli.CSVFlag(e, c, &csv, "print CSV for a spreadsheet")
	e.CompleteFlag(c, "node", cli.NodeNames)
	return c
}

func useFilter(q *vaultpb.ListUsesRequest) (uses.UseFilter, error) {
	f, err := api.UseFilterFromPB(q)
	if err == nil {
		err = uses.CheckUseFilter(f)
	}
	if err != nil {
		return f, cli.BadArgument(err.Error(), "")
	}
	return f, nil
}

const dataDirHelp = "a node's data `directory`, or a directory with one node's usage log files"

const logKeyHelp = "`file` with that node's log key (from conclave log-key)"

// loadLogKey returns nil if no file is named.
func loadLogKey(file string) (*datakey.Key, error) {
	if file == "" {
		return nil, nil
	}
	secret, err := logkey.Load(file)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe()
	return secret.Key(), nil
}

// usageFolder finds the files of a usage log. Those of an archive are held against their names.
func usageFolder(dir string) (string, error) {
	if files, _ := segment.List(dir); len(files) == 0 {
		dir = filepath.Join(dir, usageDir)
	}
	if _, err := os.Stat(dir); err != nil {
		return "", fmt.Errorf("no usage log there: %w; --data-dir is data_dir of the node's configuration", err)
	}
	if files, _ := segment.List(dir); len(files) == 0 {
		return "", fmt.Errorf("%s has no usage log files; every node writes one when it starts, so they were removed", dir)
	}
	return dir, archive.CheckFiles(dir)
}

type useLister = func(context.Context, *vaultpb.ListUsesRequest, ...grpc.CallOption) (*vaultpb.ListUsesReply, error)

// keptUses verifies the files of a usage log, and answers from them as a node would. Without a client, keys go by their ids.
func keptUses(ctx context.Context, e *cli.Env, c *client.Client, dir, keyFile, key string) (useLister, error) {
	files, err := openUsageFiles(dir, keyFile)
	switch {
	case keyFile == "" && files.former == nil:
		return nil, cli.BadArgument("usage logs are encrypted: --data-dir needs --log-key, the key of that node's logs", "conclave help at-rest")
	case err != nil:
		return nil, err
	case files.former != nil:
		e.Say("release %s wrote this usage log; it did not record refusals and reads", proof.FormerRelease)
	}
	node := "?" // only the record of a start names it
	var last *usage.Entry
	summary, err := files.walk(func(r usage.Entry) error { node, last = cmp.Or(r.Node, node), &r; return nil })
	var unread []*vaultpb.UnansweredNode
	if errors.Is(err, datakey.ErrIncomplete) && last != nil { // the key opens the records up to this one, and no later ones
		summary.Next = last.Sequence + 1
		unread = append(unread, &vaultpb.UnansweredNode{
			Node: node, Error: fmt.Sprintf("those after %s cannot be read: %v", plain.Stamp(last.Time), datakey.ErrIncomplete),
		})
	} else if err != nil {
		return nil, err
	}
	names, err := keyNamesByID(ctx, c, key)
	if err != nil {
		return nil, err
	}
	for id, name := range names {
		if name == key {
			key = id
		}
	}
	if key != "" && uuid.Validate(key) != nil {
		return nil, cli.BadArgument(fmt.Sprintf("%q is neither the name of a key in the cluster nor an id", key), "conclave key list -o wide")
	}
	return func(_ context.Context, q *vaultpb.ListUsesRequest, _ ...grpc.CallOption) (*vaultpb.ListUsesReply, error) {
		from, err := strconv.ParseUint(cmp.Or(q.GetPageToken(), "0"), 10, 64)
		if err != nil {
			return nil, cli.BadArgument("the page token does not belong to this list", "")
		}
		f, err := useFilter(q)
		if err != nil {
			return nil, err
		}
		limit := cmp.Or(int(q.GetPageSize()), cli.MaxPage)
		wanted := usage.Query{From: from, Limit: limit, KeyID: key, KeyName: names[key], Since: f.Since, Filter: f.Filter}
		page, err := files.read(wanted, summary.Next)
		reply := &vaultpb.ListUsesReply{Unanswered: slices.Clone(unread)}
		for _, r := range page.Entries {
			name := func(id string) fsm.KeyName { return fsm.KeyName(cmp.Or(names[id], id)) }
			reply.Items = append(reply.Items, api.UseToPB(uses.Use{Node: fsm.NodeID(node), Entry: r}, name))
		}
		if !page.Done {
			reply.NextPageToken = strconv.FormatUint(page.Next, 10)
		}
		if page.Begins.After(q.GetSince().AsTime()) {
			reply.Unanswered = append(reply.Unanswered, &vaultpb.UnansweredNode{
				Node: node, Error: "these files begin on " + plain.Stamp(page.Begins) + "; earlier ones are elsewhere",
			})
		}
		if !summary.Stopped.IsZero() {
			reply.Unanswered = append(reply.Unanswered, &vaultpb.UnansweredNode{
				Node: node, Error: "its log was full since " + plain.Stamp(summary.Stopped),
			})
		}
		return reply, err
	}, nil
}

// keyNamesByID has the keys whose names begin with a prefix, destroyed ones too.
func keyNamesByID(ctx context.Context, c *client.Client, prefix string) (map[string]string, error) {
	names := map[string]string{}
	if c == nil {
		return names, nil
	}
	for _, states := range [][]string{nil, {fsm.StateDestroyed.String(), fsm.StateDestroyedCompromised.String()}} {
		query := &vaultpb.ListKeysRequest{PageSize: cli.MaxPage, Prefix: prefix, States: states}
		for page, err := range client.Pages(ctx, c.ListKeys, query, func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }) {
			if err != nil {
				return nil, fmt.Errorf("looking up key names (unset CONCLAVE_ADDR to show key IDs instead): %w", err)
			}
			for _, k := range page.GetItems() {
				names[k.GetId()] = k.GetName()
			}
		}
	}
	return names, nil
}

func usageVerify(e *cli.Env) *cobra.Command {
	var dir, keyFile string
	anchors := &anchorCheck{}
	c := &cobra.Command{
		Use:   "verify --data-dir DIR",
		Short: "Verify a node's usage log; if it was altered or truncated, name the record and exit with code 1", Args: cobra.NoArgs,
		Long: `Verify the hash chain of the usage log in a node's data directory, or in a copy of it. The node may be running. This check
needs no key, and detects corruption. With --log-key, each record is also authenticated, which detects an attacker who has
recomputed the chain.

With --node, the log is compared with that node's anchors in the lifecycle log. This detects truncation, and forgery by an attacker
who has the log key. The anchors come from the cluster or, with --log, from an export, which is verified first. The last minute may
not be anchored yet.

An archive lacks the most recent records. Pass the directory that has them with --continued-in, or exclude later anchors with
--until. Also use --until if another machine has since taken over the node's name.`,
		Example: `  conclave usage verify --data-dir data --node n1
  conclave usage verify --data-dir archive --continued-in data --node n1 --log log.jsonl`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return verifyUsage(cmd.Context(), e, dir, keyFile, anchors)
		},
	}
	anchors.flags(e, c)
	c.Flags().StringVar(&dir, "data-dir", "", dataDirHelp)
	c.Flags().StringVar(&keyFile, "log-key", "", logKeyHelp)
	_ = c.MarkFlagRequired("data-dir")
	return c
}

func verifyUsage(ctx context.Context, e *cli.Env, dir, keyFile string, anchors *anchorCheck) error {
	files, err := openUsageFiles(dir, keyFile)
	if err != nil {
		return err
	}
	if files.former != nil && anchors.node != "" {
		return files.lacks("anchors", "--node")
	}
	if err := anchors.fetch(ctx, e); err != nil {
		return err
	}
	s, err := files.walk(nil)
	if err != nil {
		return err
	}
	end, finding := anchors.judge(usage.Part{Dir: files.dir, Summary: s}, files.key)
	if files.former != nil {
		end = withRelease(cli.Object{{Name: "end", Value: "not checked: this release has no anchors; compare next and head with what you have kept"}}, true)
	}
	if finding = errors.Join(finding, archive.CheckUses(files.dir, s)); finding != nil && (end == nil || !e.Structured()) {
		return finding
	}
	var notes []string
	if s.EarlierPruned {
		notes = append(notes, "earlier files were moved away")
	}
	if s.Torn {
		notes = append(notes, "the end is cut inside a record, as after a crash or while the node writes")
	}
	if s.Missing > 0 {
		notes = append(notes, fmt.Sprintf("%d uses were not recorded because the log or its disk was full", s.Missing))
	}
	for _, since := range s.Lost {
		notes = append(notes, fmt.Sprintf("all uses from %s until the node was killed were not recorded "+
			"because the log or its disk was full, and how many is not known", plain.Stamp(since)))
	}
	uncounted := len(s.Lost) > 0 || !s.Stopped.IsZero()
	if !s.Stopped.IsZero() {
		notes = append(notes, fmt.Sprintf("the log has stopped, because it or its disk is full: uses since %s are not recorded",
			plain.Stamp(s.Stopped)))
	}
	if s.Crashes > 0 {
		notes = append(notes, fmt.Sprintf("crashes, kills and power cuts: %d; uses of the last half second before each may be missing", s.Crashes))
	}
	return errors.Join(finding, e.Print(append(cli.Object{
		{Name: "first", Value: s.First}, {Name: "next", Value: s.Next}, {Name: "uses", Value: s.Uses}, {Name: "starts", Value: s.Starts}, {Name: "missing", Value: s.Missing}, {Name: "missing_uncounted", Value: uncounted}, {Name: "head", Value: fmt.Sprintf("%x", s.Head)},
		{Name: "note", Value: strings.Join(notes, "; ")},
	}, end...)))
}
