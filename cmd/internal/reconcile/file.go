package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/rulesfile"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	wallets "github.com/conclave-vault/conclave/vault/wallet"
)

// MaxFile is enough for 100,000 keys.
const MaxFile = 32 << 20

// file is what export writes and apply reads. A section that is nil was left out, and apply does not look at that part of the cluster.
// The tags are for the schema.
type file struct {
	Cluster   *string      `yaml:"cluster" about:"The ID of the only cluster that the file may be applied to."`
	Folders   *foldersSpec `yaml:"folders" about:"The folders that the file governs or leaves out. The default is the whole cluster."`
	Classes   []entry      `yaml:"classes" about:"Custom classes, each with all of its controls."`
	Groups    []groupSpec  `yaml:"groups" about:"The cluster's own groups."`
	Providers []entry      `yaml:"providers" about:"OpenID Connect providers and other issuers of tokens, without their secrets."`
	External  []entry      `yaml:"external_cas" about:"External CAs whose client certificates the cluster accepts."`
	Approvals []entry      `yaml:"approvals" about:"Cluster-wide rules on which operations need approval."`
	Denies    []entry      `yaml:"denies" about:"Deny rules, which override any grant or role."`
	Grants    []entry      `yaml:"grants" about:"Grants of actions or roles on a path."`
	Templates []entry      `yaml:"templates" about:"What each CA may issue."`
	Lists     []listSpec   `yaml:"address_lists" about:"Lists of addresses that wallets allow or deny."`
	Wallets   []rulesSpec  `yaml:"wallets" about:"The rules of wallets that exist."`
	Keys      []Spec       `yaml:"keys" about:"Keys, without their material."`
}

// forms has the form of each section whose entries are messages of the API.
var forms = map[string]form{
	"classes": classForm, "providers": providerForm, "external_cas": externalForm, "approvals": approvalForm, "denies": grantForm,
	"grants": grantForm, "templates": templateForm,
}

// entry is read later, by the form of its section.
type entry struct{ node *yaml.Node }

// UnmarshalYAML implements yaml.Unmarshaler.
func (e *entry) UnmarshalYAML(n *yaml.Node) error {
	e.node = n
	return nil
}

type groupSpec struct {
	Name    string   `yaml:"name"`
	Members []string `yaml:"members"` // WHO or WHO=SERIAL
}

type listSpec struct {
	Name      string   `yaml:"name"`
	Kind      string   `yaml:"kind"`
	Chain     string   `yaml:"chain"`
	Network   string   `yaml:"network"`
	Addresses []string `yaml:"addresses"` // nil: someone else maintains them
}

type rulesSpec struct {
	Name  string          `yaml:"name"`
	Rules *rulesfile.File `yaml:"rules"`
}

// File is a file that was checked as far as that is possible without a cluster. Its sections are nil where the file's are.
type File struct {
	cluster             string // empty: any
	folders             Folders
	classes             []*vaultpb.Class
	groups              []groupSpec
	providers, external []*vaultpb.ForeignAuthority
	approvals           []*vaultpb.Approval
	denies, grants      []*vaultpb.Grant // in normal form, with their ids
	templates           []*vaultpb.SetTemplateRequest
	lists               []listSpec
	wallets             []*vaultpb.SetWalletRulesRequest
	keys                []Spec
}

// Parse reads a file, and checks what can be checked without a cluster.
func Parse(text []byte) (*File, error) {
	var f file
	err := yamlfile.Decode(text, &f, yamlfile.Options{})
	if yamlfile.TooLarge(err) {
		specs, err := parseSpecs(text)
		if err != nil {
			err = fmt.Errorf("%w (a file of this size can have only keys)", err)
		}
		return &File{keys: specs}, err
	}
	if err != nil && !errors.Is(err, yamlfile.ErrDocuments) {
		return nil, err
	}
	p := &File{groups: f.Groups, lists: f.Lists, keys: f.Keys}
	noPolicy := f.Classes == nil && f.Groups == nil && f.Providers == nil && f.External == nil && f.Approvals == nil && f.Denies == nil &&
		f.Grants == nil && f.Templates == nil && f.Lists == nil && f.Wallets == nil
	if noPolicy && f.Keys == nil {
		return nil, errors.New("it must be one YAML document with a list named keys, or with other sections of a policy")
	}
	if f.Cluster != nil {
		if p.cluster = strings.TrimSpace(*f.Cluster); p.cluster == "" {
			return nil, errors.New("cluster is empty: give it the ID that conclave status shows, or remove it")
		}
	}
	authorities := names{}
	return p, yamlfile.WithOddSpace(text, cmp.Or(
		readSection("classes", f.Classes, &p.classes, names{}, normalClass),
		readSection("providers", f.Providers, &p.providers, authorities, normalAuthority),
		readSection("external_cas", f.External, &p.external, authorities, normalAuthority),
		readSection("approvals", f.Approvals, &p.approvals, names{}, normalApproval),
		readSection("denies", f.Denies, &p.denies, names{}, func(g *vaultpb.Grant) (string, error) { g.Deny = true; return normalGrant(g) }),
		readSection("grants", f.Grants, &p.grants, names{}, normalGrant),
		readSection("templates", f.Templates, &p.templates, names{}, func(t *vaultpb.SetTemplateRequest) (string, error) {
			return templateName(t.GetName(), t.GetTemplate()), fsm.ValidKeyName(t.GetName())
		}),
		validGroups(f.Groups), validLists(f.Lists), p.readWallets(f.Wallets), validSpecs(f.Keys),
		p.readFolders(f.Folders),
	))
}

// names are those that a section has described so far.
type names map[string]bool

func (seen names) add(name string) error {
	if seen[name] {
		return fmt.Errorf("%.200s is described twice", name)
	}
	seen[name] = true
	return nil
}

// readSection reads the entries of a section. normal checks an entry, puts it into the cluster's spelling, and returns its name.
func readSection[M proto.Message](section string, entries []entry, into *[]M, seen names, normal func(M) (string, error)) error {
	if entries != nil {
		*into = []M{}
	}
	for _, e := range entries {
		var none M
		m := none.ProtoReflect().New().Interface().(M)
		if e.node == nil {
			return fmt.Errorf("%s: an entry is empty", section)
		}
		if err := forms[section].read(e.node, m.ProtoReflect()); err != nil {
			return err
		}
		name, err := normal(m)
		if err = cmp.Or(err, seen.add(name)); err != nil {
			return fmt.Errorf("line %d: %s: %w", e.node.Line, section, err)
		}
		*into = append(*into, m)
	}
	return nil
}

func sortedSet(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }

func normalClass(c *vaultpb.Class) (string, error) {
	c.Algorithms = sortedSet(c.GetAlgorithms())
	for i, who := range c.GetDecryptWithoutQuorumFor() {
		c.DecryptWithoutQuorumFor[i] = string(fsm.ShortName(who))
	}
	c.DecryptWithoutQuorumFor = sortedSet(c.GetDecryptWithoutQuorumFor())
	for _, a := range c.GetApprovals() {
		normalGroups(a)
	}
	slices.SortStableFunc(c.Approvals, func(a, b *vaultpb.Approval) int { return cmp.Compare(a.GetOperation(), b.GetOperation()) })
	if c.GetLease() == string(fsm.LeaseAvailable) && c.GetLeaseDuration() == nil {
		c.LeaseDuration = durationpb.New(fsm.AvailableLease)
	}
	return c.GetName(), fsm.ValidClass(api.ClassOf(c))
}

func normalGroups(a *vaultpb.Approval) {
	for i, group := range a.GetGroups() {
		a.Groups[i] = strings.TrimPrefix(group, "@")
	}
	a.Groups = sortedSet(a.GetGroups())
}

func normalApproval(a *vaultpb.Approval) (string, error) {
	normalGroups(a)
	if all := fsm.ApprovalOperations(false); !slices.Contains(all, a.GetOperation()) {
		return "", fmt.Errorf("there is no operation %.40q; the operations are %s", a.GetOperation(), strings.Join(all, ", "))
	} else if a.GetQuorum() == 0 {
		return "", errors.New("the quorum must be at least 1; to remove a rule, delete its entry and pass --prune")
	}
	return a.GetOperation(), nil
}

// normalGrant leaves who as it is written, because only the cluster knows whether a SPIFFE ID is its own.
func normalGrant(g *vaultpb.Grant) (string, error) {
	rule, err := api.RuleOf(g)
	g.Id, g.Path = rule.ID(), string(rule.Scope)
	return rule.String(), err
}

// normalAuthority keeps what the cluster's form of a rule does not show: the denials, and which secrets there are.
func normalAuthority(a *vaultpb.ForeignAuthority) (string, error) {
	normal, err := api.NormalAuthority(a)
	if err = cmp.Or(fsm.ValidPersonName(a.GetName()), err); err != nil {
		return "", err
	}
	for _, d := range a.GetDenied() {
		if (d.GetSerial() == "") == (d.GetIdentity() == "") {
			return "", errors.New("each item of denied needs either a serial or an identity")
		}
		d.Serial = strings.TrimPrefix(strings.ToLower(strings.ReplaceAll(d.GetSerial(), ":", "")), "0x")
	}
	if p := normal.GetProvider(); p != nil {
		p.HasClientSecret, p.HasDiscoveryToken = a.GetProvider().GetHasClientSecret(), a.GetProvider().GetHasDiscoveryToken()
	}
	normal.Denied = a.GetDenied()
	proto.Reset(a)
	proto.Merge(a, normal)
	return a.GetName(), nil
}

func templateName(ca string, t *vaultpb.Template) string { return ca + " " + t.GetName() }

// memberName is the identity of WHO or WHO=SERIAL.
func memberName(member string) string {
	who, _, _ := strings.Cut(member, "=")
	return string(fsm.ShortName(who))
}

func validGroups(all []groupSpec) error {
	seen := names{}
	for i, g := range all {
		err := cmp.Or(fsm.ValidPersonName(g.Name), seen.add(g.Name))
		if g.Name == fsm.CustodiansGroup {
			err = errors.New("it is built in: the roster defines its members")
		} else if g.Members == nil {
			err = cmp.Or(err, errors.New("members is missing"))
		}
		members := names{}
		for _, member := range g.Members {
			who, bad := fsm.ParseWho(memberName(member))
			if bad == nil && who.IsGroup() {
				bad = fmt.Errorf("a member must be a single identity, and %s is not", who)
			}
			err = cmp.Or(err, bad, members.add(string(who)))
		}
		if err != nil {
			return fmt.Errorf("group %d (%.80s): %w", i+1, g.Name, err)
		}
	}
	return nil
}

func (l listSpec) about(reason string) wallets.ListChange {
	return wallets.ListChange{Name: l.Name, Kind: l.Kind, Chain: l.Chain, Network: l.Network, Reason: reason}
}

func validLists(all []listSpec) error {
	seen := names{}
	for i, l := range all {
		_, err := wallets.ListKindOf(l.about(""), fsm.ListKind{})
		if l.Kind == "" || l.Chain == "" {
			err = errors.New("it needs a kind and a chain")
		}
		if err = cmp.Or(fsm.ValidKeyName(l.Name), seen.add(l.Name), err); err != nil {
			return fmt.Errorf("address list %d (%.80s): %w", i+1, l.Name, err)
		}
	}
	return nil
}

func (p *File) readWallets(all []rulesSpec) error {
	seen := names{}
	for i, w := range all {
		var rules *vaultpb.WalletRules
		err := errors.New("rules is missing")
		if w.Rules != nil {
			rules, err = w.Rules.Message()
		}
		if err = cmp.Or(fsm.ValidKeyName(w.Name), seen.add(w.Name), err); err != nil {
			return fmt.Errorf("wallet %d (%.80s): %w", i+1, w.Name, err)
		}
		p.wallets = append(p.wallets, &vaultpb.SetWalletRulesRequest{Name: w.Name, Rules: rules})
	}
	return nil
}
