package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// deployment is what doctor --production knows of a cluster.
type deployment struct {
	now          time.Time
	status       *vaultpb.StatusReply
	roster       *vaultpb.Roster        // nil before the first ceremony
	certificates []*vaultpb.Certificate // those that are valid now
	rules        []*vaultpb.ApprovalRule
	members      []*vaultpb.Membership // of all groups
	emulated     []string              // nodes with a PKCS #11 token that does not count as hardware, such as SoftHSM
	unlimited    []string              // some of the keys whose class lets old versions stay active forever

	compared *vaultpb.StatusReply // has the comparison of the replicas that this run asked for; nil if there was none
}

const (
	// exampleKeys keeps the report short, however many keys lack a class.
	exampleKeys = 3
	// certificatesPerPage is the most that a node returns.
	certificatesPerPage = 1000
)

func readDeployment(ctx context.Context, c *client.Client) (d deployment, err error) {
	d.now = time.Now()
	if d.compared, err = compareReplicas(ctx, c); err != nil { // first, so that the alerts below are not older than its result
		return d, err
	}
	if d.status, err = c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true, CheckHosts: true}); err != nil {
		return d, err
	}
	if why := d.status.GetLeaderless(); why != "" { // the other reads need a leader
		return d, fmt.Errorf("the cluster cannot be checked: %s", why)
	}
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: certificatesPerPage}, next) {
		if err != nil {
			return d, fmt.Errorf("listing certificates: %w", err)
		}
		d.addCertificates(page.GetItems())
	}
	nodes, err := c.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	if err != nil {
		return d, fmt.Errorf("listing nodes: %w", err)
	}
	for _, n := range nodes.GetItems() {
		holdsKeys := n.GetStanding() != fsm.StandingWitness.String()
		if holdsKeys && protection.Of(n.GetHsm()) == protection.KeysInDevice && !n.GetHardwareSafe() {
			d.emulated = append(d.emulated, n.GetId())
		}
	}
	rosters, err := c.GetRosters(ctx, &vaultpb.GetRostersRequest{})
	if err != nil {
		return d, fmt.Errorf("reading the roster: %w", err)
	}
	if all := rosters.GetRosters(); len(all) > 0 {
		d.roster = all[len(all)-1]
	}
	rules, err := c.ListApprovals(ctx, &vaultpb.ListApprovalsRequest{})
	if err != nil {
		return d, fmt.Errorf("listing approval rules: %w", err)
	}
	d.rules = rules.GetItems()
	groups, err := c.ListGroups(ctx, &vaultpb.ListGroupsRequest{})
	if err != nil {
		return d, fmt.Errorf("listing groups: %w", err)
	}
	d.members = groups.GetItems()
	d.unlimited, err = unlimitedKeys(ctx, c)
	return d, err
}

func (d *deployment) addCertificates(all []*vaultpb.Certificate) {
	for _, c := range all {
		if !c.GetRevoked() && c.GetNotAfter().AsTime().After(d.now) {
			d.certificates = append(d.certificates, c)
		}
	}
}

// hasIssuedKey reports whether a holder has a valid certificate that another administrator issued to them.
// That administrator may have generated its key, and the cluster does not record whether they did.
func (d deployment) hasIssuedKey(holder fsm.Who) bool {
	return slices.ContainsFunc(d.certificates, func(c *vaultpb.Certificate) bool {
		issuer := fsm.Actor(c.GetIssuedBy())
		byAdministrator := issuer.Role() == fsm.RoleAdministrator || issuer.Role() == fsm.RoleForeign
		if !byAdministrator || c.GetOrigin() != "" || fsm.WhoOf(issuer) == holder {
			return false
		}
		who, err := fsm.ParseWho(c.GetRole() + "/" + c.GetName())
		return err == nil && who == holder
	})
}

// doubtfulApprovers returns the members of a rule's groups as whom an administrator may be able to approve.
func (d deployment) doubtfulApprovers(r *vaultpb.ApprovalRule) (holders []string) {
	for _, m := range d.members {
		if m.GetApproves() && slices.Contains(r.GetGroups(), m.GetGroup()) && d.hasIssuedKey(fsm.Who(m.GetWho())) {
			holders = append(holders, m.GetWho())
		}
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}

// unlimitedKeys returns up to exampleKeys names. It leaves out kinds such as CAs, wallets and secrets, which a period would only stop.
func unlimitedKeys(ctx context.Context, c *client.Client) (names []string, _ error) {
	classes, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	if err != nil {
		return nil, fmt.Errorf("listing classes: %w", err)
	}
	next := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	for _, class := range classes.GetItems() {
		if class.GetKeys() == 0 || advice.EndsVersions(class) {
			continue
		}
		query := &vaultpb.ListKeysRequest{
			Classes: []string{class.GetName()}, Kinds: []string{"ordinary", "derived", "convergent"}, States: []string{"active"},
		}
		for page, err := range client.Pages(ctx, c.ListKeys, query, next) {
			if err != nil {
				return nil, fmt.Errorf("listing keys: %w", err)
			}
			for _, key := range page.GetItems() {
				if !keptPinned(key, class) {
					names = append(names, key.GetName())
				}
			}
			if len(names) >= exampleKeys {
				return names[:exampleKeys], nil
			}
		}
	}
	return names, nil
}

// keptPinned reports whether someone has chosen that a signing key keeps its key pair.
func keptPinned(k *vaultpb.Key, class *vaultpb.Class) bool {
	return fsm.IsSigningAlgorithm(k.GetAlgorithm()) && advice.MayPin(class) && k.GetRotateEvery().AsDuration() == 0
}

// holders returns the nodes that hold the master key when they are unsealed.
func (d deployment) holders() []*vaultpb.NodeStatus {
	return slices.DeleteFunc(slices.Clone(d.status.GetNodes()), witness)
}
