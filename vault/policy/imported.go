package policy

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// ImportedObjects lists the KMIP objects that an imported identifier can mean to a caller: those in the folders of the caller's
// grants, as far as the caller may see them. Such an identifier is unique only within a folder.
func ImportedObjects(s *fsm.State, p Principal, identifier string) (found []*fsm.Key) {
	if identifier == "" || strings.Contains(identifier, "/") {
		return nil
	}
	for _, folder := range Folders(s, p, fsm.ReadKey) {
		for _, k := range s.ImportedObjects(folder, identifier) {
			known := slices.ContainsFunc(found, func(have *fsm.Key) bool { return have.Name == k.Name }) // folders may be nested
			if !known && Authorize(s, p, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
				found = append(found, k)
			}
		}
	}
	return found
}
