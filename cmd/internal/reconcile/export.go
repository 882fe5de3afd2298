package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/rulesfile"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sectionEntries has the entries of each section. They are values of a document.Object, which may have any type.
type sectionEntries map[string][]any

func (d sectionEntries) add(section string, entry document.Object) {
	d[section] = append(d[section], entry)
}

func values(texts []string) []any {
	all := make([]any, len(texts))
	for i, text := range texts {
		all[i] = text
	}
	return all
}

// Export returns every section but the keys. An empty section is written too, so that apply notices what is added to it later.
// complete is false if the cluster may have left out keys or rules that the caller may not read.
func Export(ctx context.Context, c *client.Client, host Host, folders Folders) (sections document.Object, complete bool, _ error) {
	has := newCluster(ctx, c, host).within(folders)
	d := sectionEntries{}
	order := []string{"denies", "grants", "templates", "address_lists", "wallets"}
	if folders.clusterWide() {
		order = append([]string{"classes", "groups", "providers", "external_cas", "approvals"}, order...)
		if err := d.addAccess(has); err != nil {
			return nil, false, err
		}
	}
	if err := cmp.Or(d.addRules(has), d.addOfKeys(ctx, host, has)); err != nil {
		return nil, false, err
	}
	if entry := folders.entry(); len(entry) > 0 {
		sections = sections.With("folders", entry)
	}
	for _, name := range order {
		sections = sections.With(name, append([]any{}, d[name]...))
	}
	return sections, every(folders.roots(), has.seesAll), nil
}

func (d sectionEntries) addAccess(has cluster) error {
	classes, errClasses := has.classes()
	groups, errGroups := has.groups()
	authorities, errAuthorities := has.authorities()
	approvals, errApprovals := has.approvals()
	if err := cmp.Or(errClasses, errGroups, errAuthorities, errApprovals); err != nil {
		return err
	}
	for _, class := range classes {
		if !class.GetBuiltIn() {
			d.add("classes", classForm.write(class))
		}
	}
	for _, g := range groups {
		d.add("groups", document.Object{}.With("name", g.Name).With("members", values(g.Members)))
	}
	for _, a := range authorities {
		section, _ := sectionOf(a)
		d.add(section, forms[section].write(a))
	}
	for _, rule := range approvals {
		d.add("approvals", approvalForm.write(rule))
	}
	return nil
}

func (d sectionEntries) addRules(has cluster) error {
	rules, err := has.rules()
	for _, g := range rules {
		entry := grantForm.write(g)
		if g.GetReviewAfter().AsDuration() == fsm.DefaultReviewAfter {
			entry = entry.Without("review_after")
		}
		d.add(map[bool]string{false: "grants", true: "denies"}[g.GetDeny()], entry)
	}
	return err
}

func (d sectionEntries) addOfKeys(ctx context.Context, host Host, has cluster) error {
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
		addresses, err := host.Addresses(ctx, l.GetName())
		if err != nil {
			return err
		}
		entry := document.Object{}.With("name", l.GetName()).With("kind", l.GetKind()).With("chain", l.GetChain())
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

func walletEntry(name string, rules *vaultpb.WalletRules) (document.Object, error) {
	text, err := rulesfile.Format(rules)
	if err != nil {
		return nil, err
	}
	top, err := yamlfile.Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	return document.Object{}.With("name", name).With("rules", valueOf(top)), nil
}

// valueOf turns YAML that this program has written into a value of a document.Object.
func valueOf(n *yaml.Node) any {
	switch n.ShortTag() {
	case "!!map":
		o := document.Object{}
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
