package uses

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

const (
	// These limit how many keys one page of Preview looks up: on the first page, and on any page. tokenAfter adjusts the number.
	firstPreviewKeys = 1000
	maxPreviewKeys   = 8000

	// keyTokenPrefix marks a page token that holds a keyCursor. Other tokens hold a position in the usage logs.
	keyTokenPrefix = "keys="
	keyTokenFormat = keyTokenPrefix + "%d,%s"
)

// keyCursor selects the keys for one page of Preview: at most limit keys, starting after the given name.
type keyCursor struct {
	limit int
	after fsm.KeyName
}

func readKeyCursor(token string) (keyCursor, error) {
	c := keyCursor{limit: firstPreviewKeys}
	if token == "" {
		return c, nil
	}
	if _, err := fmt.Sscanf(token, keyTokenFormat, &c.limit, &c.after); err != nil || c.limit < 1 || c.limit > maxPreviewKeys {
		return c, fmt.Errorf("%w: the page token %.40q", control.ErrInvalid, token)
	}
	return c, nil
}

// tokenAfter returns the token for the next page, which also says how many keys that page looks up. If this page had room to spare, the
// number doubles, so that unused keys take few pages. If this page was full, the number grows only a little, because the lines that do not
// fit on a page must be fetched again.
func tokenAfter(done []previewKey, full bool) string {
	limit := 2 * len(done)
	if full {
		limit = len(done) + len(done)/8
	}
	return fmt.Sprintf(keyTokenFormat, min(limit, maxPreviewKeys), done[len(done)-1].name)
}

// previewKey holds the facts about a key that Preview needs.
type previewKey struct {
	id        fsm.KeyID
	name      fsm.KeyName
	class     string
	created   time.Time
	hasPublic bool
}

func previewKeyOf(k *fsm.Key) previewKey {
	hasPublic := slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return len(v.PublicKey) > 0 })
	return previewKey{k.ID, k.Name, k.Class, k.CreatedAt.Time(), hasPublic}
}

// scopes lists every scope on which a grant would apply to the key: everything, the key's class, its name and its parent folders.
func (k previewKey) scopes() []fsm.Scope {
	all := []fsm.Scope{fsm.Everything, fsm.ScopeOfClass(k.class)}
	for end := len(k.name); end > 0; end = strings.LastIndexByte(string(k.name[:end]), '/') {
		all = append(all, fsm.Scope(k.name[:end]))
	}
	return all
}

// keys returns the keys for one page of Preview. It includes destroyed keys, because a grant may be used only for short-lived keys, and
// would otherwise look unused.
func (q previewQuery) keys(at keyCursor) (keys []previewKey, more bool) {
	if k := q.now.KeyRecord(q.Key); k != nil {
		return []previewKey{previewKeyOf(k)}, false
	}
	changed := func(scope fsm.Scope) bool { return slices.Contains(q.changed, scope) }
	for k := range q.now.Walk(fsm.KeyWalk{Prefix: q.Prefix, After: at.after, Destroyed: true}) {
		key := previewKeyOf(k)
		switch {
		case len(q.changed) > 0 && !slices.ContainsFunc(key.scopes(), changed):
		case !q.sees(fsm.Resource{Name: k.Name, Key: k}):
		case len(keys) == at.limit:
			return keys, true
		default:
			keys = append(keys, key)
		}
	}
	return keys, false
}
