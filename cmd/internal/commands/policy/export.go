package policy

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func exportCommand(e *cli.Env) *cobra.Command {
	query := &vaultpb.ListKeysRequest{}
	var whole, onlySchema bool
	export := e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
		var sections cli.Object
		if whole {
			if sections, err = reconcile.Export(cmd.Context(), c, host{env: e, client: c}); err != nil {
				return err
			}
		}
		return keys.Export(e, cmd, c, query, sections)
	})
	c := &cobra.Command{
		Use: "export", Short: "Describe keys, or the whole policy, in the YAML that apply reads", Args: cobra.NoArgs,
		Long: "Describe keys, or the whole policy, in the YAML that apply reads. The output has no key material and no other secret, and " +
			"only what you may read. The filters select keys, and do not apply to the rest of the policy.",
		Example: "  conclave export --prefix payments/ -o yaml >keys.yaml\n  conclave export --policy >policy.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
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
	c.Flags().BoolVar(&onlySchema, "schema", false, "print the JSON Schema of the file instead, for editors; needs no cluster")
	c.MarkFlagsMutuallyExclusive("policy", "schema")
	return c
}
