package wallet

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

type recoverFlags struct {
	config, reason, out string
	answers, paths      []string
}

func recoverCommand(e *cli.Env) *cobra.Command {
	var flags recoverFlags
	c := &cobra.Command{
		Use:   "recover BACKUP NAME… --config spare.yaml --out FILE (--reason TEXT | --answer FILE …)",
		Short: "Take wallets' private keys from a backup, with a threshold of custodians",
		Long: `Write the private keys of wallets in a form that other software imports. Run it on a spare machine without a network. It needs
no cluster, only a backup and the answers of a threshold of custodians:

  conclave wallet recover monday.backup treasury/hot --config spare.yaml --reason "the cluster is lost" --out request.txt
  conclave custodian answer request.txt --identity alice.identity --out alice.answer  # each custodian, anywhere
  conclave wallet recover monday.backup treasury/hot --config spare.yaml --answer alice.answer --answer bob.answer --out keys.json

The file is not encrypted, and no rule or limit binds anyone who has it. To bring back the whole cluster instead, use conclave recover
or conclave restore. See conclave help wallet-recovery.`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return flags.run(e, cmd, args[0], args[1:]) },
	}
	f := c.Flags()
	f.StringVar(&flags.config, "config", "", "configuration `file` of this machine, as for a new node")
	f.StringVar(&flags.reason, "reason", "", "why the keys are needed, for the custodians")
	f.StringVar(&flags.out, "out", "", "new `file` for the request or, with --answer, for the private keys")
	listflag.LinesVar(f, &flags.answers, "answer", "`file` with a custodian's answer (repeatable)")
	listflag.Var(f, &flags.paths, "path", "with --answer: the `paths` of an Ethereum or Tron HD wallet whose keys are written (default: 0/0)")
	cli.Required(c, "config", "out")
	c.MarkFlagsOneRequired("reason", "answer")
	return c
}

func (f recoverFlags) run(e *cli.Env, cmd *cobra.Command, file string, wallets []string) (err error) {
	for _, name := range wallets {
		if err := fsm.ValidKeyName(name); err != nil {
			return cli.BadArgument(err.Error(), "")
		}
	}
	var names []fsm.KeyName
	for _, name := range slices.Compact(slices.Sorted(slices.Values(wallets))) {
		names = append(names, fsm.KeyName(name))
	}
	paths := make([]hd.Path, len(f.paths))
	for i, text := range f.paths {
		if paths[i], err = hd.ParsePath(text); err != nil {
			return cli.BadArgument("--path: "+err.Error(), "")
		}
	}
	cfg, err := config.LoadOwn(f.config)
	if err != nil {
		return err
	}
	if len(f.answers) == 0 {
		err = recovery.RoomForRequest(cfg.DataDir, f.out)
	} else {
		err = wholefile.Vacant(f.out)
	}
	if err != nil {
		return cli.BadArgument("--out: "+err.Error(), "")
	}
	r, err := recovery.OpenWallets(cfg, file, narrate.To(cmd.ErrOrStderr()))
	if errors.Is(err, backup.ErrBackup) {
		return kind.New(kind.NotVerified, err.Error(), nil)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if len(f.answers) == 0 {
		request, err := r.RequestWallets(cmd.Context(), names, f.reason, f.out)
		if err == nil {
			narrate.Request(cmd.ErrOrStderr(), request, f.out, suggest.Args("wallet recover BACKUP NAME… --out FILE"))
		}
		return err
	}
	found, err := r.RecoverWallets(names, paths, f.answers, f.out)
	if err != nil {
		return err
	}
	e.Say("%s now has the private keys, unencrypted. Move the funds, and then destroy that file and the answers.", f.out)
	rows := []string{"WALLET\tCHAIN\tADDRESS"}
	for _, w := range found {
		rows = append(rows, string(w.Wallet)+"\t"+w.Chain+"\t"+w.Address)
	}
	return e.PrintText(struct {
		Items []recovery.RecoveredWallet `json:"items"`
	}{found}, table(rows))
}
