package objects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// search returns the objects that a caller may see, by the rank of their folders and then newest first. A search for a name or
// an identifier ends at the first rank that has it, because a database that finds two objects may use either, or neither.
func search(s *fsm.State, c policy.Principal, f fsm.ObjectFilter, now fsm.Time) ([]*fsm.Key, error) {
	named := isNamed(f)
	var found []*fsm.Key
	seen := map[fsm.KeyName]bool{} // folders may be nested
	refusal := policy.ErrNotUser
	admitted := false
	for _, folders := range policy.RankedFolders(s, c, policy.ClientActions()...) {
		start := len(found)
		for _, folder := range folders {
			on := fsm.Resource{Name: fsm.KeyName(folder), Class: fsm.ClassStandard}
			if err := policy.Authorize(s, c, fsm.ReadKey, on); err != nil {
				refusal = err
				continue
			}
			admitted = true
			for _, k := range s.Objects(folder, f, now) {
				if !seen[k.Name] && policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
					seen[k.Name] = true
					found = append(found, k)
				}
			}
		}
		slices.SortFunc(found[start:], newestFirst)
		if named && len(found) > 0 {
			break
		}
	}
	if !admitted {
		return nil, fmt.Errorf("you have no folder of KMIP objects (conclave kmip client): %w", refusal)
	}
	return found, nil
}

// isNamed reports whether a filter seeks one object, by its name or its identifier.
func isNamed(f fsm.ObjectFilter) bool {
	return f.ID != "" || slices.ContainsFunc(f.Attributes, func(a fsm.Attribute) bool { return a.Name == fsm.AttributeName })
}

func newestFirst(a, b *fsm.Key) int {
	return cmp.Or(cmp.Compare(b.ObjectInitialDate(), a.ObjectInitialDate()), cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(b.ID, a.ID))
}
