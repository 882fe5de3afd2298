package policy

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func exportCommand(e *cli.Env) *cobra.Command {
	query := &vaultpb.ListKeysRequest{}
	var whole, onlySchema bool
	var include, exclude []string
	var folders reconcile.Folders
	export := e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if !whole {
			return keys.Export(e, cmd, c, query, folders, nil)
		}
		sections, complete, err := reconcile.Export(cmd.Context(), c, host{env: e, client: c}, folders)
		if err != nil {
			return err
		}
		if !complete {
			e.Say("warning: the file may be incomplete, because you may not read all keys and rules that it governs; " +
				"do not apply it with --prune")
		}
		return keys.Export(e, cmd, c, query, folders, sections)
	})
	c := &cobra.Command{
		Use: "export", Short: "Describe keys, or the whole policy, in the YAML that apply reads", Args: cobra.NoArgs,
		Long: "Describe keys, or the whole policy, in the YAML that apply reads. The output has no key material and no other secret, and " +
			"only what you may read. The filters select keys, and do not apply to the rest of the policy. To divide the whole " +
			"policy between teams, use --folder and --exclude-folder.",
		Example: "  conclave export --prefix payments/ -o yaml >keys.yaml\n  conclave export --policy >policy.yaml\n" +
			"  conclave export --policy --folder checkout >checkout.yaml",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			folders, err = reconcile.NewFolders(include, exclude)
			if err := cmp.Or(listflag.NotEmpty(cmd.Flags(), "folder", "exclude-folder"), err); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			if !whole && len(include)+len(exclude) > 0 {
				return cli.BadArgument("--folder and --exclude-folder need --policy", "--prefix, to select only keys")
			}
			if !onlySchema {
				return export(cmd, args)
			}
			text, err := reconcile.Schema()
			if err != nil {
				return err
			}
			return e.WriteExact(string(text) + "\n")
		},
	}
	cli.ListFilter(e, c, query)
	c.Flags().BoolVar(&whole, "policy", false,
		"add classes, groups, providers, external CAs, approval rules, grants, denies, templates, address lists and wallets' rules")
	listflag.Var(c.Flags(), &include, "folder", "with --policy: write a file that governs only these `paths`")
	listflag.Var(c.Flags(), &exclude, "exclude-folder", "with --policy: write a file that leaves these `paths` alone")
	c.Flags().BoolVar(&onlySchema, "schema", false, "print the JSON Schema of the file instead, for editors; needs no cluster")
	c.MarkFlagsMutuallyExclusive("policy", "schema")
	return c
}
