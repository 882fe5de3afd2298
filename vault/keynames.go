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
	cluster, readable := s.Cluster(), policy.Readable(s, c)
	page, size, looked := NamePage{Index: s.Applied()}, int(min(cmp.Or(limit, maxNames), maxNames)), 0
	for k := range s.Walk(walk) {
		if looked++; looked%control.MaxPage == 0 && ctx.Err() != nil {
			return NamePage{}, ctx.Err()
		}
		if !readable(k) {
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

// outline chooses the keys that stand for Vault's mounts: each issuer, and the first other key of each folder. It holds the folders that
// have their key.
type outline map[fsm.KeyName]bool

func folderOf(k *fsm.Key) fsm.KeyName { return k.Name[:strings.LastIndexByte(string(k.Name), '/')+1] }

// covers reports whether a key would add nothing, so that it need not be authorised.
func (o outline) covers(k *fsm.Key) bool { return k.Issues == "" && o[folderOf(k)] }

// add reports whether a key that is not covered belongs to the outline.
func (o outline) add(k *fsm.Key) bool {
	if k.Issues != "" {
		return true
	}
	o[folderOf(k)], _ = ListsKey(k)
	return o[folderOf(k)]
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
