package vault

import (
	"context"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Mount returns the record of the mount for a folder, or nil if there is none. A caller who has no rights in the folder gets only the
// fields that decide how requests are handled, as from MountSwitches.
func (ks *Keys) Mount(ctx context.Context, c policy.Principal, folder string) (*fsm.Mount, uint64, error) {
	s, err := ks.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	m := s.Mount(folder)
	if m != nil && !canSeeMount(s, c, m) {
		m = switchesOf(m)
	}
	return m, s.Applied(), nil
}

// MountSwitches returns the fields of a folder's mount that decide how a request to the Vault-compatible API is handled, or nil if the
// folder has no mount. It reads this node's state even without a lease. Every such request calls it, including requests for keys that must
// work without a quorum. A change to a mount is acknowledged only once every serving node has applied it.
func (ks *Keys) MountSwitches(ctx context.Context, c policy.Principal, folder string) (*fsm.Mount, uint64, error) {
	if err := ks.plane.AuthorizeHere(ctx, c, fsm.ListKeys); err != nil {
		return nil, 0, err
	}
	s := ks.plane.State()
	return switchesOf(s.Mount(folder)), s.Applied(), nil
}

func switchesOf(m *fsm.Mount) *fsm.Mount {
	if m == nil {
		return nil
	}
	return &fsm.Mount{Folder: m.Folder, Path: m.Path, Disabled: m.Disabled, NoUpsert: m.NoUpsert, Options: m.EffectiveOptions()}
}

// Mounts returns a page of the mounts whose paths begin with prefix. It includes a mount only if the caller has rights in its folder. The
// page tokens, from and next, name the folder at which a page begins.
func (ks *Keys) Mounts(ctx context.Context, c policy.Principal, prefix, from string) (page []*fsm.Mount, next string, _ uint64, _ error) {
	const pageSize = 1000
	if err := ks.plane.Authorize(ctx, c, fsm.ListKeys, fsm.Resource{}); err != nil {
		return nil, "", 0, err
	}
	s, err := ks.plane.Current(ctx)
	if err != nil {
		return nil, "", 0, err
	}
	for _, m := range s.Mounts() {
		if m.Folder < from || !strings.HasPrefix(m.Path, prefix) || !canSeeMount(s, c, m) {
			continue
		}
		if len(page) == pageSize {
			return page, m.Folder, s.Applied(), nil
		}
		page = append(page, m)
	}
	return page, "", s.Applied(), nil
}

// canSeeMount reports whether the caller may read or create the keys of the whole folder.
func canSeeMount(s *fsm.State, c policy.Principal, m *fsm.Mount) bool {
	on := fsm.Resource{Name: fsm.KeyName(m.Folder), Class: fsm.ClassStandard}
	return policy.Authorize(s, c, fsm.ReadKey, on) == nil || policy.Authorize(s, c, fsm.ActionOf(fsm.CreateKey{}), on) == nil
}
