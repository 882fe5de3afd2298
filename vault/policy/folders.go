package policy

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// OwnFolder returns an identity's default folder for KMIP objects. It is used unless the identity's grants name another path.
func OwnFolder(who fsm.Actor) fsm.Scope { return fsm.Scope("kmip/" + who.Name()) }

// ClientActions returns the actions that mark a path as a KMIP client's folder. If a client is granted any of them on a path, that
// path is one of its folders.
func ClientActions() []fsm.Action {
	return []fsm.Action{fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt, fsm.ActionCreateObject}
}

// Folders returns the same paths as RankedFolders, in the same order, but as one flat list.
func Folders(s *fsm.State, p Principal, actions ...fsm.Action) []fsm.Scope {
	return slices.Concat(RankedFolders(s, p, actions...)...)
}

// RankedFolders returns the folders in which a caller's KMIP request should look, because such requests name no folder themselves. These
// are the paths on which the caller is granted any of the actions. Folders of equal rank share a list, and the caller's own folders come
// first. The result is never empty: a caller whose rights name no path, such as an administrator, gets OwnFolder. A listed folder may still
// be subject to a deny, so call Authorize too.
func RankedFolders(s *fsm.State, p Principal, actions ...fsm.Action) [][]fsm.Scope {
	return groupFolders(newKMIPClient(s, p).rankFolders(actions), folderRank.compare)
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

// folderRank orders a KMIP client's folders, and the lowest rank comes first. Any team's officer can grant any client a folder, with any
// actions. Seniority is therefore compared first, so that another officer's later grant cannot outrank the client's existing folders.
type folderRank struct {
	seniority uint64 // see kmipClient.seniority
	use       folderUse
}

// folderUse ranks folders of equal seniority, by whether the client may create objects there and whether the folder is its OwnFolder.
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

// kmipClient holds one caller's grants, from which its KMIP folders are ranked.
type kmipClient struct {
	role   fsm.Role
	own    fsm.Scope
	grants []*fsm.Grant
	// since maps each grantor to the log index of their oldest grant that gives this client any of ClientActions.
	since map[fsm.Actor]uint64
}

func newKMIPClient(s *fsm.State, p Principal) kmipClient {
	c := kmipClient{role: p.ID.Role(), own: OwnFolder(p.ID), since: map[fsm.Actor]uint64{}}
	Question{ID: p.ID, Groups: p.Groups}.his(s, func(byScope map[fsm.Scope][]*fsm.Grant) {
		for _, grants := range byScope {
			c.grants = append(c.grants, grants...)
		}
	})
	for _, g := range c.grants {
		if c.isAllowGrantFor(g, ClientActions()...) {
			c.since[g.By] = min(g.Index, cmp.Or(c.since[g.By], g.Index))
		}
	}
	return c
}

func (c kmipClient) isAllowGrantFor(g *fsm.Grant, actions ...fsm.Action) bool {
	return !g.Deny && slices.ContainsFunc(actions, func(a fsm.Action) bool { return g.Covers(a.Deed(), c.role) })
}

// seniority returns the rank of a grant, where a lower number is more senior. The most senior grants are those on OwnFolder and those made
// by administrators. Any other grant is ranked by when its grantor first gave this client a grant.
func (c kmipClient) seniority(g *fsm.Grant) uint64 {
	switch {
	case !c.isAllowGrantFor(g, ClientActions()...):
		return math.MaxUint64
	case g.By.Role() == fsm.RoleAdministrator || g.Scope == c.own:
		return 0
	default:
		return c.since[g.By]
	}
}

func (c kmipClient) folderUseOf(g *fsm.Grant) folderUse {
	switch creates := c.isAllowGrantFor(g, fsm.ActionCreateObject); {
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

// rankFolders returns the folders in which the client is granted any of the actions, each with the rank of its best grant. A right that
// names no path, such as a grant on a class, counts as a right on OwnFolder. It is ignored if an equally or more senior grant names a
// folder.
func (c kmipClient) rankFolders(actions []fsm.Action) map[fsm.Scope]folderRank {
	ranks := map[fsm.Scope]folderRank{}
	withPath := uint64(math.MaxUint64)
	withoutPath := withPath
	if c.role == fsm.RoleAdministrator {
		withoutPath = 0
	}
	for _, g := range c.grants {
		if !c.isAllowGrantFor(g, actions...) {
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
