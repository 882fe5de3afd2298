package reconcile

import (
	"context"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// cluster reads each part of a cluster's policy once, and only if it is needed, because the caller may not be allowed to read the others.
type cluster struct {
	*visibility

	classes     func() ([]*vaultpb.Class, error)
	groups      func() ([]groupSpec, error)
	authorities func() ([]*vaultpb.ForeignAuthority, error)
	approvals   func() ([]*vaultpb.Approval, error) // cluster-wide, without those that are built in
	rules       func() ([]*vaultpb.Grant, error)    // grants and denies
	issuers     func() ([]*vaultpb.Issuer, error)
	lists       func() ([]*vaultpb.AddressList, error)
	wallets     func() ([]*vaultpb.Wallet, error)
	keys        func() (map[string]keyFacts, error)
	caller      func() (caller, error)
	lockdowns   func() ([]*vaultpb.Lockdown, error)
	rulesOn     func() (map[fsm.Scope][]*vaultpb.Grant, error)
	holders     func() (names, error) // of certificates and tokens
	tryName     func(fsm.Who) error   // a dry run of a deny that names the identity
}

func newCluster(ctx context.Context, c *client.Client, host Host) cluster {
	visible := newVisibility(ctx, c)
	has := cluster{
		visibility: visible,

		keys:      sync.OnceValues(func() (map[string]keyFacts, error) { return readKeys(ctx, c) }),
		caller:    sync.OnceValues(func() (caller, error) { return readCaller(ctx, c, visible) }),
		lockdowns: sync.OnceValues(func() ([]*vaultpb.Lockdown, error) { return readLockdowns(ctx, c, visible) }),
		classes: sync.OnceValues(func() ([]*vaultpb.Class, error) {
			reply, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
			return reply.GetItems(), err
		}),
		groups: sync.OnceValues(func() ([]groupSpec, error) { return readGroups(ctx, c) }),
		authorities: sync.OnceValues(func() ([]*vaultpb.ForeignAuthority, error) {
			reply, err := c.ListTrusted(ctx, &vaultpb.ListTrustedRequest{})
			return reply.GetItems(), err
		}),
		approvals: sync.OnceValues(func() ([]*vaultpb.Approval, error) { return readApprovals(ctx, c) }),
		rules: sync.OnceValues(func() ([]*vaultpb.Grant, error) {
			reply, err := lookup.AllGrants(ctx, c, &vaultpb.ListGrantsRequest{PageSize: lookup.MaxPage})
			return reply.GetItems(), err
		}),
		issuers: sync.OnceValues(func() ([]*vaultpb.Issuer, error) { return readIssuers(ctx, c) }),
		lists: sync.OnceValues(func() ([]*vaultpb.AddressList, error) {
			reply, err := c.GetAddressLists(ctx, &vaultpb.GetAddressListsRequest{})
			return reply.GetLists(), err
		}),
		wallets: sync.OnceValues(func() ([]*vaultpb.Wallet, error) { return readWallets(ctx, c) }),
		holders: sync.OnceValues(func() (names, error) {
			all, err := host.Holders(ctx)
			return setOf(all), err
		}),
		tryName: func(who fsm.Who) error {
			deny := &vaultpb.Grant{Who: string(who), Deny: true, Actions: []string{string(fsm.OpSign)}, Path: string(fsm.Everything)}
			trial := &vaultpb.ReplayUsesRequest_Grants{Grants: &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{deny}}}
			return errOf(c.ReplayUses(ctx, &vaultpb.ReplayUsesRequest{Change: trial, Since: timestamppb.Now()}))
		},
	}
	has.rulesOn = sync.OnceValues(func() (map[fsm.Scope][]*vaultpb.Grant, error) {
		all, err := has.rules()
		return grouped(all, func(g *vaultpb.Grant) fsm.Scope { return fsm.Scope(g.GetPath()) }), err
	})
	return has
}

// within returns the part of the cluster that a file is compared with. The access model needs the whole cluster.
func (has cluster) within(f Folders) cluster {
	has.rules = governed(f, has.rules, (*vaultpb.Grant).GetPath)
	has.issuers = governed(f, has.issuers, (*vaultpb.Issuer).GetName)
	has.lists = governed(f, has.lists, (*vaultpb.AddressList).GetName)
	has.wallets = governed(f, has.wallets, (*vaultpb.Wallet).GetName)
	return has
}

func grouped[K comparable, V any](all []V, keyOf func(V) K) map[K][]V {
	by := map[K][]V{}
	for _, one := range all {
		key := keyOf(one)
		by[key] = append(by[key], one)
	}
	return by
}

func setOf(all []string) names {
	set := names{}
	for _, name := range all {
		set[name] = true
	}
	return set
}

func readGroups(ctx context.Context, c *client.Client) (all []groupSpec, _ error) {
	reply, err := c.ListGroups(ctx, &vaultpb.ListGroupsRequest{})
	for _, m := range reply.GetItems() {
		if m.GetGroup() == fsm.CustodiansGroup {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Name != m.GetGroup() {
			all = append(all, groupSpec{Name: m.GetGroup()})
		}
		if last := &all[len(all)-1]; m.GetWho() != "" {
			last.Members = append(last.Members, m.GetWho())
		}
	}
	return all, err
}

// builtIn is the rule that applies to an operation where a cluster has none of its own.
func builtIn(operation string) *vaultpb.Approval {
	return &vaultpb.Approval{Operation: operation, Quorum: new(fsm.State).Approvals().Rule(operation).Quorum}
}

func readApprovals(ctx context.Context, c *client.Client) (all []*vaultpb.Approval, _ error) {
	reply, err := c.ListApprovals(ctx, &vaultpb.ListApprovalsRequest{})
	for _, r := range reply.GetItems() {
		rule := &vaultpb.Approval{Operation: r.GetOperation(), Quorum: r.GetQuorum(), Groups: r.GetGroups(), Passkeys: r.GetPasskeys()}
		if r.GetClass() == "" && len(differences(approvalForm, builtIn(rule.GetOperation()), rule)) > 0 {
			all = append(all, rule)
		}
	}
	return all, err
}

// readIssuers leaves out destroyed CAs, like export of keys.
func readIssuers(ctx context.Context, c *client.Client) (all []*vaultpb.Issuer, _ error) {
	query := &vaultpb.ListIssuersRequest{PageSize: lookup.MaxPage}
	for page, err := range client.Pages(ctx, c.ListIssuers, query, func(q *vaultpb.ListIssuersRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return nil, err
		}
		for _, brief := range page.GetItems() {
			if k, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: brief.GetName()}); err != nil {
				return nil, err
			} else if !slices.ContainsFunc(k.GetKey().GetVersions(), func(v *vaultpb.KeyVersion) bool { return !destroyed(v.GetState()) }) {
				continue
			}
			reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: brief.GetName(), TemplatesOnly: true})
			if err != nil {
				return nil, err
			}
			all = append(all, reply.GetIssuer())
		}
	}
	return all, nil
}

func destroyed(state string) bool { return strings.HasPrefix(state, "destroyed") }

func readWallets(ctx context.Context, c *client.Client) (all []*vaultpb.Wallet, _ error) {
	query := &vaultpb.ListWalletsRequest{PageSize: lookup.MaxPage}
	for page, err := range client.Pages(ctx, c.ListWallets, query, func(q *vaultpb.ListWalletsRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return nil, err
		}
		for _, brief := range page.GetItems() {
			if destroyed(brief.GetState()) {
				continue
			}
			reply, err := c.GetWallet(ctx, &vaultpb.GetWalletRequest{Name: brief.GetName()})
			if err != nil {
				return nil, err
			}
			all = append(all, reply.GetWallet())
		}
	}
	return all, nil
}

// named returns the item of that name, or nil.
func named[M interface{ GetName() string }](all []M, name string) (found M) {
	if i := slices.IndexFunc(all, func(m M) bool { return m.GetName() == name }); i >= 0 {
		return all[i]
	}
	return found
}

func groupNamed(all []groupSpec, name string) *groupSpec {
	if i := slices.IndexFunc(all, func(g groupSpec) bool { return g.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// keyFacts are the settings of a key that decide who reaches it.
type keyFacts struct {
	class      string
	users      []string
	exportable bool
	algorithm  string
}

func readKeys(ctx context.Context, c *client.Client) (map[string]keyFacts, error) {
	all := map[string]keyFacts{}
	return all, lookup.EachKey(ctx, c, &vaultpb.ListKeysRequest{}, func(k *vaultpb.Key) {
		if !fsm.KeyName(k.GetName()).Own() {
			all[k.GetName()] = keyFacts{k.GetClass(), lookup.UsersOf(k), k.GetExportable() == "yes", k.GetAlgorithm()}
		}
	})
}

// caller is who makes the plan.
type caller struct{ who fsm.Who }

func readCaller(ctx context.Context, c *client.Client, visible *visibility) (caller, error) {
	reply, err := c.Explain(ctx, &vaultpb.ExplainRequest{Action: string(fsm.ReadKey), Path: string(fsm.Everything)})
	return caller{fsm.Who(reply.GetWho())}, visible.tolerate(err, "your own permissions")
}

// applier returns who will make the changes. An auditor plans for an administrator. Only the role matters.
func (c caller) applier() fsm.Actor {
	if actor := c.who.Actor("cluster"); actor.Role() != fsm.RoleAuditor {
		return actor
	}
	return fsm.ActorOf("cluster", fsm.RoleAdministrator, "any")
}
