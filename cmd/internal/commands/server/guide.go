package server

import (
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/guide"
)

// guideHelp is the paragraph on --guide in the help of recover and restore.
const guideHelp = `With --guide, the command leads you through every step, until the cluster has an administrator and its new nodes are
unsealed. It shows what it is waiting for and from whom. If it is interrupted (exit code 6), run the same command to resume.`

// guideFlags turn recover and restore into a guided run.
type guideFlags struct{ guide.Options }

// register adds the flags to a command that already has --out and --answer.
func (f *guideFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.Dir, "guide", "", "lead through all steps, and keep the files that people exchange in this `directory`")
	cmd.Flags().StringVar(&f.Admin, "admin", "", "with --guide: `name` of the administrator to appoint, whose key is generated here")
	cmd.Flags().StringVar(&f.AdminRequest, "admin-request", "",
		"with --guide: `file` from conclave client-cert request, to appoint an administrator whose key is on another machine")
	listflag.Var(cmd.Flags(), &f.Nodes, "add-nodes", "with --guide: `names` of the nodes that are to join this one")
	cmd.MarkFlagsMutuallyExclusive("admin", "admin-request")
	cmd.MarkFlagsMutuallyExclusive("guide", "out")
	cmd.MarkFlagsMutuallyExclusive("guide", "answer")
}

// guide returns nil without --guide.
func (f *guideFlags) guide(cmd *cobra.Command, settings *draftFlags, reason string, complete bool) (*guide.Guide, error) {
	if f.Dir != "" {
		f.Reason, f.Complete, f.StartCommand = reason, complete, settings.startCommand()
		f.JoinCommand = settings.joinCommand()
		return guide.New(f.Options, cmd.ErrOrStderr())
	}
	if f.Admin != "" || f.AdminRequest != "" || len(f.Nodes) > 0 {
		return nil, cli.BadArgument("--admin, --admin-request and --add-nodes need --guide DIR", "")
	}
	return nil, nil
}

// restoreSettings writes missing settings only for a guided restore. In single steps, a mistyped --config would start on a second node.
func restoreSettings(cmd *cobra.Command, settings *draftFlags, guided bool) (cfg config.Config, err error) {
	if guided {
		// Once the backup is open, the restore and the operator add to the file. The same command must still resume.
		if cfg, err = config.Load(settings.path()); err == nil && savedsettings.Kept(cfg.DataDir, time.Now()) != nil {
			return loadOwn(cmd, settings.path())
		}
		if cfg, err = settings.load(cmd); err == nil {
			settings.announce(cmd, cfg)
		}
		return cfg, err
	}
	if settings.file == "" {
		err = cli.BadArgument("--config is needed without --guide", "")
	}
	settings.flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = cli.BadArgument("--"+f.Name+" needs --guide DIR", "")
		}
	})
	if err != nil {
		return cfg, err
	}
	return config.LoadOwn(settings.file)
}
