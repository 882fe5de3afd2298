package policy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// ImportedObjects finds the KMIP objects that a caller may mean by the identifier of an imported object. Such an identifier is unique only
// within a folder. The caller's folders are searched one grantor at a time, the most senior first, and the search stops at the first
// grantor whose folders have a match that the caller may see. All matches in that grantor's folders are returned, because a client that was
// moved to a new folder may still mean the object in its former folder.
func ImportedObjects(s *fsm.State, p Principal, identifier string) (found []*fsm.Key) {
	if identifier == "" || strings.Contains(identifier, "/") {
		return nil
	}
	bySeniority := func(a, b folderRank) int { return cmp.Compare(a.seniority, b.seniority) }
	for _, folders := range groupFolders(newKMIPClient(s, p).rankFolders([]fsm.Action{fsm.ReadKey}), bySeniority) {
		if found = findImportedObjects(s, p, folders, identifier); len(found) > 0 {
			break
		}
	}
	return found
}

func findImportedObjects(s *fsm.State, p Principal, folders []fsm.Scope, identifier string) (found []*fsm.Key) {
	for _, folder := range folders {
		for _, k := range s.ImportedObjects(folder, identifier) {
			known := slices.ContainsFunc(found, func(have *fsm.Key) bool { return have.Name == k.Name }) // folders may be nested
			if !known && Authorize(s, p, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
				found = append(found, k)
			}
		}
	}
	return found
}
