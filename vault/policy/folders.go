package policy

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// OwnFolder is where the KMIP objects of an identity go unless its grants name another path.
func OwnFolder(who fsm.Actor) fsm.Scope { return fsm.Scope("kmip/" + who.Name()) }

// ClientActions returns the actions that define a KMIP client's folders: a grant of any of them makes its path such a folder.
func ClientActions() []fsm.Action {
	return []fsm.Action{fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt, fsm.ActionCreateObject}
}

// Folders lists the paths of RankedFolders in one list.
func Folders(s *fsm.State, p Principal, actions ...fsm.Action) []fsm.Scope {
	return slices.Concat(RankedFolders(s, p, actions...)...)
}

// RankedFolders lists the paths on which grants give a caller any of the actions, because KMIP requests name no folder. Folders of equal
// rank share a list, and the caller's own folders come first. A caller whose rights name no path, such as an administrator, gets OwnFolder,
// so the result is never empty. The caller may still be denied the actions there: ask Authorize.
func RankedFolders(s *fsm.State, p Principal, actions ...fsm.Action) [][]fsm.Scope {
	return groupFolders(clientOf(s, p).ranks(actions), folderRank.compare)
}

// groupFolders sorts folders by rank, and puts folders of equal rank into one list.
func groupFolders(ranks map[fsm.Scope]folderRank, compare func(a, b folderRank) int) (ranked [][]fsm.Scope) {
	folders := slices.SortedFunc(maps.Keys(ranks), func(a, b fsm.Scope) int {
		return cmp.Or(compare(ranks[a], ranks[b]), cmp.Compare(a, b))
	})
	for i, folder := range folders {
		if i == 0 || compare(ranks[folder], ranks[folders[i-1]]) != 0 {
			ranked = append(ranked, nil)
		}
		ranked[len(ranked)-1] = append(ranked[len(ranked)-1], folder)
	}
	return ranked
}

// folderRank orders a client's folders, the lowest first. Any team's officer can grant a folder to any client, with any actions.
// The first criterion is therefore the one that a later grant cannot improve on.
type folderRank struct {
	seniority uint64 // see kmipClient.seniority
	use       folderUse
}

// folderUse orders the folders of equal seniority.
type folderUse int

const (
	createsInOwnFolder folderUse = iota
	createsElsewhere
	readsOwnFolder
	readsElsewhere
)

func (r folderRank) compare(other folderRank) int {
	return cmp.Or(cmp.Compare(r.seniority, other.seniority), cmp.Compare(r.use, other.use))
}

// kmipClient has the grants of one caller.
type kmipClient struct {
	role   fsm.Role
	own    fsm.Scope
	grants []*fsm.Grant
	since  map[fsm.Actor]uint64 // by grantor: the index of their oldest grant of ClientActions
}

func clientOf(s *fsm.State, p Principal) kmipClient {
	c := kmipClient{role: p.ID.Role(), own: OwnFolder(p.ID), since: map[fsm.Actor]uint64{}}
	Question{ID: p.ID, Groups: p.Groups}.his(s, func(byScope map[fsm.Scope][]*fsm.Grant) {
		for _, grants := range byScope {
			c.grants = append(c.grants, grants...)
		}
	})
	for _, g := range c.grants {
		if c.gives(g, ClientActions()...) {
			c.since[g.By] = min(g.Index, cmp.Or(c.since[g.By], g.Index))
		}
	}
	return c
}

func (c kmipClient) gives(g *fsm.Grant, actions ...fsm.Action) bool {
	return !g.Deny && slices.ContainsFunc(actions, func(a fsm.Action) bool { return g.Covers(a.Deed(), c.role) })
}

// seniority ranks a grant, lowest first. Grants on OwnFolder and grants by administrators come first. Other
// grantors follow in the order of their oldest grant to this client.
func (c kmipClient) seniority(g *fsm.Grant) uint64 {
	switch {
	case !c.gives(g, ClientActions()...):
		return math.MaxUint64
	case g.By.Role() == fsm.RoleAdministrator || g.Scope == c.own:
		return 0
	default:
		return c.since[g.By]
	}
}

func (c kmipClient) folderUseOf(g *fsm.Grant) folderUse {
	switch creates := c.gives(g, fsm.ActionCreateObject); {
	case creates && g.Scope == c.own:
		return createsInOwnFolder
	case creates:
		return createsElsewhere
	case g.Scope == c.own:
		return readsOwnFolder
	default:
		return readsElsewhere
	}
}

// ranks gives each folder the rank of its best grant. A right without a path stands for OwnFolder, unless a grantor who is at
// least as senior has named a folder.
func (c kmipClient) ranks(actions []fsm.Action) map[fsm.Scope]folderRank {
	ranks := map[fsm.Scope]folderRank{}
	withPath := uint64(math.MaxUint64)
	withoutPath := withPath
	if c.role == fsm.RoleAdministrator {
		withoutPath = 0
	}
	for _, g := range c.grants {
		if !c.gives(g, actions...) {
			continue
		}
		rank := folderRank{c.seniority(g), c.folderUseOf(g)}
		if _, byClass := g.Scope.Class(); byClass || g.Scope == fsm.Everything {
			withoutPath = min(withoutPath, rank.seniority)
		} else if best, seen := ranks[g.Scope]; !seen || rank.compare(best) < 0 {
			ranks[g.Scope] = rank
			withPath = min(withPath, rank.seniority)
		}
	}
	if len(ranks) == 0 || withoutPath < withPath {
		ranks[c.own] = folderRank{}
	}
	return ranks
}
