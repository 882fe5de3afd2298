package audit

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

type eventLister = func(context.Context, *vaultpb.ListEventsRequest, ...grpc.CallOption) (*vaultpb.EventList, error)

// keptLog are the flags that name a lifecycle log in files.
type keptLog struct{ dir, keyFile string }

func (k *keptLog) flags(c *cobra.Command) {
	c.Flags().StringVar(&k.dir, "data-dir", "", "read the log from a node's `directory` in an archive, without contacting the cluster")
	c.Flags().StringVar(&k.keyFile, "log-key", "", logKeyHelp)
	c.PreRunE = func(*cobra.Command, []string) error { // before the flags are required: release f15aee9 has no log key to give
		if k.dir == "" {
			return nil
		}
		return refuseFormerJournal(k.dir)
	}
	c.MarkFlagsRequiredTogether("data-dir", "log-key")
}

func (k *keptLog) open() (*archive.Events, error) {
	key, err := loadLogKey(k.keyFile)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, cli.BadArgument("the log is encrypted: --data-dir needs --log-key, the key of that node's logs", "conclave help archive")
	}
	if err := archive.CheckFiles(archive.EventsIn(k.dir)); err != nil {
		return nil, err
	}
	return archive.OpenEvents(k.dir, key)
}

// events gives list the events of the files if any are named, and else those of the cluster. size says how many there are.
func (k *keptLog) events(e *cli.Env, list func(cmd *cobra.Command, ask eventLister, size func() (uint64, error)) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		if k.dir != "" {
			log, err := k.open()
			if err != nil {
				return err
			}
			return list(cmd, SayingFloor(e, keptEvents(log)), func() (uint64, error) { return log.Size(), nil })
		}
		c, err := e.Client()
		if err != nil {
			return err
		}
		defer c.Close()
		return list(cmd, SayingFloor(e, c.ListEvents), func() (uint64, error) {
			now, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
			return now.GetLogSize(), err
		})
	}
}

// keptEvents answers from files as a node would.
func keptEvents(log *archive.Events) eventLister {
	return func(ctx context.Context, r *vaultpb.ListEventsRequest, _ ...grpc.CallOption) (*vaultpb.EventList, error) {
		from, err := strconv.ParseUint(cmp.Or(r.GetPageToken(), "0"), 10, 64)
		if err != nil {
			return nil, cli.BadArgument("the page token does not belong to this list", "")
		}
		q, page := api.EventQueryFromPB(r), &vaultpb.EventList{}
		if first := log.First(); first > 0 && from <= first {
			page.Archived = &vaultpb.LogFloor{Leaf: first}
		}
		var failed error
		err = log.Each(from, func(leaf uint64, data []byte) bool {
			if len(page.Items) == cmp.Or(int(r.GetPageSize()), cli.MaxPage) {
				page.NextPageToken = strconv.FormatUint(leaf, 10)
				return false
			}
			event, err := fsm.DecodeEvent(data)
			if err != nil {
				failed = fmt.Errorf("leaf %d: %w", leaf, err)
				return false
			}
			wanted, more := q.Chooses(event)
			if wanted {
				page.Items = append(page.Items, api.EventToPB(event))
			}
			return more && ctx.Err() == nil
		})
		return page, cmp.Or(err, failed, ctx.Err())
	}
}

// verify verifies the lifecycle log of an archive.
func (k *keptLog) verify(e *cli.Env, cmd *cobra.Command, from, keysFile string) error {
	trust, err := trust(e, keysFile)
	if err != nil {
		return err
	}
	trust.Former = legacy.EventLayout()
	note, err := earlier(e, from)
	if err != nil {
		return err
	}
	log, err := k.open()
	if err != nil {
		return err
	}
	report, err := terminal.Await(e.Ctx, func() (proof.Report, error) { return log.Verify(note, trust) })
	if err != nil {
		return reportFinding(e, cmd, err)
	}
	sayFloor(e, &vaultpb.LogFloor{Leaf: report.First})
	if unsigned := log.Size() - report.Checkpoint.Size; unsigned > 0 {
		e.Say("%d later events are not verified: their checkpoint is not in the archive, or not yet", unsigned)
	}
	return printReport(e, report)
}
