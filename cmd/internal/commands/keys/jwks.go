package keys

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
)

// jwksOutput is where key public --jwks writes, and how often.
type jwksOutput struct {
	file  string
	every *durationpb.Duration
}

func (o *jwksOutput) flags(c *cobra.Command) {
	c.Flags().StringVar(&o.file, "out", "",
		"with --jwks, replace this `file` atomically; it is left unchanged if the cluster does not respond")
	c.Flags().Var(cli.Period{Into: &o.every}, "every", "with --out, keep running, and refresh the file at this interval, for example 5m")
}

func (o *jwksOutput) write(ctx context.Context, e *cli.Env, c *client.Client, name string) error {
	toFile := o.file != "" && o.file != cli.StandardStream
	switch {
	case o.every != nil && (!toFile || o.every.AsDuration() < time.Second):
		return cli.BadArgument("--every needs a file, and must be at least a second", "--out jwks.json --every 5m")
	case o.every != nil:
		o.keep(ctx, e, c, name)
		return nil
	case !toFile:
		return printJWKS(ctx, e, c, name)
	}
	changed, err := o.refresh(ctx, e, c, name)
	if err != nil {
		return err
	}
	return e.Print(cli.Object{}.With("file", o.file).With("changed", changed))
}

// keep outlasts every failure, because a machine may start before the cluster does.
func (o *jwksOutput) keep(ctx context.Context, e *cli.Env, c *client.Client, name string) {
	cli.Every(ctx, o.every.AsDuration(), func() {
		changed, err := o.refresh(ctx, e, c, name)
		if changed {
			e.Say("%s has changed", o.file)
		}
		if err != nil && ctx.Err() == nil {
			e.Say("warning: %s may be out of date: %v; trying again in %s", o.file, err, o.every.AsDuration())
		}
	})
}

func (o *jwksOutput) refresh(ctx context.Context, e *cli.Env, c *client.Client, name string) (bool, error) {
	set, err := c.Keys().JWKS(ctx, name)
	if err != nil {
		return false, err
	}
	return e.Republish(o.file, append(set, '\n'))
}

func printJWKS(ctx context.Context, e *cli.Env, c *client.Client, name string) error {
	set, err := c.Keys().JWKS(ctx, name)
	if err != nil {
		return err
	}
	if e.Structured() {
		return e.Print(set)
	}
	return e.WriteText(string(set) + "\n")
}
