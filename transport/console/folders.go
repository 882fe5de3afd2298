package console

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// One page shows so many folders, and makes at most as many calls to find them.
const shownFolders = 20

// crumb is a link above a page's title.
type crumb struct{ Label, Address string }

// trail leads from all keys through the folders of a path. If the path does not end with a slash, its last link is to that key.
func trail(path string) []crumb {
	all, end := []crumb{{"Keys", to("keys")}}, 0
	for part := range strings.SplitSeq(path, "/") {
		if end += len(part) + 1; part != "" && end > len(path) {
			all = append(all, crumb{part, to("key", "name", path)})
		} else if part != "" {
			all = append(all, crumb{part, to("keys", "folder", path[:end])})
		}
	}
	return all
}

// folder returns the one that the address names, with a final slash; empty: all keys.
func (v *visit) folder() string {
	return strings.TrimPrefix(strings.Trim(v.get("folder"), "/")+"/", "/")
}

// parent returns the folder that has a key or another folder.
func parent(path string) string {
	return path[:strings.LastIndexByte(strings.TrimSuffix(path, "/"), '/')+1]
}

// afterKey is the page token for the names that follow a name, whether or not a key has it.
func afterKey(name string) string { return "after:" + name }

// afterFolder is the page token that skips a folder. No character of a name sorts after z.
func afterFolder(path string) string {
	return afterKey(path + strings.Repeat("z", max(0, fsm.MaxKeyName-len(path))))
}

// subfolders finds the folders in a folder that have keys which the viewer may see. It skips the rest of each folder that it has
// found, so its cost does not grow with their keys. Next is where the search can go on; empty: these are all.
func (v *visit) subfolders(folder, token string) (names []string, next string, _ error) {
	q := &vaultpb.ListKeysRequest{Prefix: folder, Contains: []string{"/"}, PageToken: token, PageSize: pageSize}
	for calls, begun := 0, time.Now(); calls < shownFolders && time.Since(begun) < searchTime; calls++ {
		page, err := v.ListKeys(v.ctx(), q)
		if err != nil {
			return nil, "", err
		}
		q.PageToken, q.PageSize = page.GetNextPageToken(), 4*pageSize
		for _, k := range page.GetItems() {
			name, _, nested := strings.Cut(strings.TrimPrefix(k.GetName(), folder), "/")
			if !nested || slices.Contains(names, name) {
				continue
			}
			if len(names) == shownFolders {
				return names, afterFolder(folder + names[len(names)-1] + "/"), nil
			}
			names = append(names, name)
			q.PageToken, q.PageSize = max(q.GetPageToken(), afterFolder(folder+name+"/")), pageSize
		}
		if page.GetNextPageToken() == "" {
			return names, "", nil
		}
	}
	return names, q.GetPageToken(), nil
}
