package keys

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// misfit says why a key must be moved by hand: it conflicts with the class, or would lose uses at once, before any alert could tell.
func (j job) misfit(ctx context.Context, c *client.Client, name string) (string, error) {
	check, err := c.CheckClass(ctx, &vaultpb.CheckClassRequest{Key: name, Class: &vaultpb.Class{Name: j.Class}})
	ends := slices.DeleteFunc(check.GetFollows(), func(effect *vaultpb.ClassEffect) bool {
		return fsm.ControlNamed(effect.GetControl()).HasAny(fsm.RotatesKeys)
	})
	if all := append(check.GetBreaks(), ends...); len(all) > 0 {
		return fmt.Sprintf("%s; see %s", all[0].GetWhy(),
			suggest.Command("conclave key set-class %s %s --dry-run", name, j.Class)), nil
	}
	return "", err
}

// planMoves marks the keys that do not fit, and says what depends on the others.
func (j job) planMoves(
	ctx context.Context, b *batch, c *client.Client, filter *vaultpb.ListKeysRequest, plan []keyResult, classOf map[string]string,
) error {
	if _, err := c.GetClass(ctx, &vaultpb.GetClassRequest{Name: j.Class}); err != nil {
		return err
	}
	err := b.Each(ctx, len(plan), func(i int) (err error) {
		if o := &plan[i]; o.Detail == "" {
			if o.Detail, err = j.misfit(ctx, c, o.Name); o.Detail != "" {
				o.Result = resultWouldSkip
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	from := slices.Compact(slices.Sorted(maps.Values(classOf)))
	if why := advice.MoveUnderSignOff(ctx, c, j.Class, from...); why != "" {
		b.env.Say("warning: %s", why)
	}
	answer := advice.ListDependants(ctx, c, selecting(&vaultpb.ListDependantsRequest{}, filter))
	impact.Warn(b.env, ofChanged(answer, plan))
	return nil
}

func (j job) move(ctx context.Context, c *client.Client, name string) (result, detail string, err error) {
	if why, err := j.misfit(ctx, c, name); why != "" || err != nil {
		return resultSkipped, why, err
	}
	reply, err := c.SetKeyClass(ctx, &vaultpb.SetKeyClassRequest{Name: name, Class: j.Class, Reason: j.Reason})
	return resultDone, advice.Reopening(reply.GetKey(), time.Now()), err
}
