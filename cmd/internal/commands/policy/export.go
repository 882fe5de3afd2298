package policy

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/spf13/cobra"
	"gopkg.in/yaml.v3"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/commands/wallet"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func exportCommand(e *cli.Env) *cobra.Command {
	query := &vaultpb.ListKeysRequest{}
	var whole, onlySchema bool
	export := e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
		var sections cli.Object
		if whole {
			if sections, err = describe(cmd.Context(), c); err != nil {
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
			text, err := json.MarshalIndent(fileSchema(), "", "  ")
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

// document has the entries of each section. They are values of a cli.Object, which may have any type.
type document map[string][]any

func (d document) add(section string, entry cli.Object) { d[section] = append(d[section], entry) }

func values(texts []string) []any {
	all := make([]any, len(texts))
	for i, text := range texts {
		all[i] = text
	}
	return all
}

// describe returns every section but the keys. An empty section is written too, so that apply notices what is added to it later.
func describe(ctx context.Context, c *client.Client) (sections cli.Object, _ error) {
	has, d := newCluster(ctx, c), document{}
	if err := d.addAccess(has); err != nil {
		return nil, err
	}
	if err := d.addOfKeys(ctx, c, has); err != nil {
		return nil, err
	}
	for _, name := range []string{
		"classes", "groups", "providers", "external_cas", "approvals", "denies", "grants", "templates", "address_lists", "wallets",
	} {
		sections = sections.With(name, append([]any{}, d[name]...))
	}
	return sections, nil
}

func (d document) addAccess(has cluster) error {
	classes, errClasses := has.classes()
	groups, errGroups := has.groups()
	authorities, errAuthorities := has.authorities()
	approvals, errApprovals := has.approvals()
	rules, errRules := has.rules()
	if err := cmp.Or(errClasses, errGroups, errAuthorities, errApprovals, errRules); err != nil {
		return err
	}
	for _, class := range classes {
		if !class.GetBuiltIn() {
			d.add("classes", classForm.write(class))
		}
	}
	for _, g := range groups {
		d.add("groups", cli.Object{}.With("name", g.Name).With("members", values(g.Members)))
	}
	for _, a := range authorities {
		section, _ := sectionOf(a)
		d.add(section, forms[section].write(a))
	}
	for _, rule := range approvals {
		d.add("approvals", approvalForm.write(rule))
	}
	for _, g := range rules {
		entry := grantForm.write(g)
		if g.GetReviewAfter().AsDuration() == fsm.DefaultReviewAfter {
			entry = entry.Without("review_after")
		}
		d.add(map[bool]string{false: "grants", true: "denies"}[g.GetDeny()], entry)
	}
	return nil
}

func (d document) addOfKeys(ctx context.Context, c *client.Client, has cluster) error {
	issuers, errIssuers := has.issuers()
	lists, errLists := has.lists()
	wallets, errWallets := has.wallets()
	if err := cmp.Or(errIssuers, errLists, errWallets); err != nil {
		return err
	}
	for _, ca := range issuers {
		for _, t := range ca.GetTemplates() {
			d.add("templates", templateForm.write(&vaultpb.SetTemplateRequest{Name: ca.GetName(), Template: t}))
		}
	}
	for _, l := range lists {
		addresses, err := wallet.Addresses(ctx, c, l.GetName())
		if err != nil {
			return err
		}
		entry := cli.Object{}.With("name", l.GetName()).With("kind", l.GetKind()).With("chain", l.GetChain())
		if l.GetNetwork() != "" {
			entry = entry.With("network", l.GetNetwork())
		}
		d.add("address_lists", entry.With("addresses", values(addresses)))
	}
	for _, w := range wallets {
		entry, err := walletEntry(w.GetName(), w.GetRules())
		if err != nil {
			return err
		}
		d.add("wallets", entry)
	}
	return nil
}

func walletEntry(name string, rules *vaultpb.WalletRules) (cli.Object, error) {
	text, err := wallet.FormatRules(rules)
	if err != nil {
		return nil, err
	}
	top, err := yamlfile.Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	return cli.Object{}.With("name", name).With("rules", valueOf(top)), nil
}

// valueOf turns YAML that this program has written into a value of a cli.Object.
func valueOf(n *yaml.Node) any {
	switch n.ShortTag() {
	case "!!map":
		o := cli.Object{}
		for pair := range slices.Chunk(n.Content, 2) {
			o = o.With(pair[0].Value, valueOf(pair[1]))
		}
		return o
	case "!!seq":
		items := make([]any, len(n.Content))
		for i, item := range n.Content {
			items[i] = valueOf(item)
		}
		return items
	case "!!int":
		return json.Number(n.Value)
	case "!!bool":
		return n.Value == "true"
	}
	return n.Value
}
