package vault

import (
	"cmp"
	"context"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// maxNames bounds a page of names. With the longest names, it stays well below the limit on a reply.
const maxNames = 10_000

// NamePage is a page of the names in one folder.
type NamePage struct {
	Names   []string // without the folder
	Stopped uint32   // keys that were left out, because their primary version cannot be used
	Next    string   // the name after which the next page begins; empty on the last page
	Index   uint64
}

// Names lists the keys that lie directly in a folder, and that the caller may read and Vault's API can use. A call looks at no more than
// maxScan keys, as in List.
func (ks *Keys) Names(ctx context.Context, c policy.Principal, folder, after string, limit uint32) (NamePage, error) {
	s, err := ks.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return NamePage{}, err
	}
	prefix := strings.TrimPrefix(folder+"/", "/")
	walk := fsm.KeyWalk{Prefix: prefix, After: fsm.KeyName(prefix + after), Wanted: func(name fsm.KeyName) bool {
		return !strings.Contains(string(name[len(prefix):]), "/")
	}}
	cluster, perhaps := s.Cluster(), policy.Sieve(s, c, fsm.ReadKey)
	page, size, looked := NamePage{Index: s.Applied()}, int(min(cmp.Or(limit, maxNames), maxNames)), 0
	for k := range s.Walk(walk) {
		if looked++; looked%control.MaxPage == 0 && ctx.Err() != nil {
			return NamePage{}, ctx.Err()
		}
		if !perhaps(k) || policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) != nil {
			continue
		}
		name := string(k.Name[len(prefix):])
		switch exists, usable := ListsKey(k); {
		case !exists:
		case usable && cluster.Lockdown(k) == nil && !cluster.Hold.Holds(k):
			page.Names = append(page.Names, name)
		default:
			page.Stopped++
		}
		if len(page.Names) == size || looked >= maxScan {
			page.Next = name
			break
		}
	}
	return page, nil
}

// newOutline returns a filter that keeps the keys which stand for Vault's mounts: each issuer, and the first other key of each folder.
func newOutline() func(*fsm.Key) bool {
	seen := map[fsm.KeyName]bool{}
	return func(k *fsm.Key) bool {
		if k.Issues != "" {
			return true
		}
		folder := k.Name[:strings.LastIndexByte(string(k.Name), '/')+1]
		if seen[folder] {
			return false
		}
		seen[folder], _ = ListsKey(k)
		return seen[folder]
	}
}

// ListsKey reports whether a key exists for Vault's clients, and whether its primary version's own state lets them use it.
func ListsKey(k *fsm.Key) (exists, usable bool) {
	for i := range k.Versions {
		v := &k.Versions[i]
		exists = exists || !v.State.Doomed()
		if v.Version == k.Primary {
			usable = (v.State == fsm.StateActive || v.State == fsm.StateDeactivated) && v.Suspension == nil
		}
	}
	return exists && !k.Name.Own() && k.Kind().IsVisibleTo(fsm.ProtocolVault), usable
}
