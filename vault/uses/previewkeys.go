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
	// These bound the keys that a page looks up. See tokenAfter.
	firstPreviewKeys = 1000
	maxPreviewKeys   = 8000

	// keyTokenPrefix distinguishes a keyCursor from a position in the logs, which a node of release 0.5 may have issued.
	keyTokenPrefix = "keys="
	keyTokenFormat = keyTokenPrefix + "%d,%s"
)

// keyCursor says which keys a page of Preview is about.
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

// tokenAfter returns the token of the next page. It doubles the number of keys after a page with room to spare, so that idle keys take few
// pages. After a full page it adds only a few keys, because the lines that do not fit are fetched again for the next page.
func tokenAfter(done []previewKey, full bool) string {
	limit := 2 * len(done)
	if full {
		limit = len(done) + len(done)/8
	}
	return fmt.Sprintf(keyTokenFormat, min(limit, maxPreviewKeys), done[len(done)-1].name)
}

// previewKey is what Preview needs of a key.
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

// scopes lists the paths whose grants reach the key.
func (k previewKey) scopes() []fsm.Scope {
	all := []fsm.Scope{fsm.Everything, fsm.ScopeOfClass(k.class)}
	for end := len(k.name); end > 0; end = strings.LastIndexByte(string(k.name[:end]), '/') {
		all = append(all, fsm.Scope(k.name[:end]))
	}
	return all
}

// keys returns the keys of a page. Destroyed keys count, because a grant may serve only short-lived keys.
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
