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
	firstReplayKeys = 1000
	maxReplayKeys   = 8000

	// keyTokenPrefix tells a keyCursor from a position in the logs, which a node of release 0.5 may have issued.
	keyTokenPrefix = "keys="
	keyTokenFormat = keyTokenPrefix + "%d,%s"
)

// keyCursor says which keys a page of Replay is about.
type keyCursor struct {
	limit int
	after fsm.KeyName
}

func readKeyCursor(token string) (keyCursor, error) {
	c := keyCursor{limit: firstReplayKeys}
	if token == "" {
		return c, nil
	}
	if _, err := fmt.Sscanf(token, keyTokenFormat, &c.limit, &c.after); err != nil || c.limit < 1 || c.limit > maxReplayKeys {
		return c, fmt.Errorf("%w: the page token %.40q", control.ErrInvalid, token)
	}
	return c, nil
}

// tokenAfter doubles the number of keys after a page with room to spare, so that idle keys take few pages. After a full page it
// adds only a few, because the lines that do not fit are fetched again for the next page.
func tokenAfter(done []replayKey, full bool) string {
	limit := 2 * len(done)
	if full {
		limit = len(done) + len(done)/8
	}
	return fmt.Sprintf(keyTokenFormat, min(limit, maxReplayKeys), done[len(done)-1].name)
}

// replayKey is what Replay needs of a key.
type replayKey struct {
	id        fsm.KeyID
	name      fsm.KeyName
	class     string
	created   time.Time
	hasPublic bool
}

func replayKeyOf(k *fsm.Key) replayKey {
	hasPublic := slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return len(v.PublicKey) > 0 })
	return replayKey{k.ID, k.Name, k.Class, k.CreatedAt.Time(), hasPublic}
}

// scopes lists the paths whose grants reach the key.
func (k replayKey) scopes() []fsm.Scope {
	all := []fsm.Scope{fsm.Everything, fsm.ScopeOfClass(k.class)}
	for end := len(k.name); end > 0; end = strings.LastIndexByte(string(k.name[:end]), '/') {
		all = append(all, fsm.Scope(k.name[:end]))
	}
	return all
}

// keys returns the keys of a page. Destroyed keys count, because a grant may serve only short-lived keys.
func (q replayQuery) keys(at keyCursor) (keys []replayKey, more bool) {
	if k := q.now.KeyRecord(q.Key); k != nil {
		return []replayKey{replayKeyOf(k)}, false
	}
	changed := func(scope fsm.Scope) bool { return slices.Contains(q.changed, scope) }
	for k := range q.now.Walk(fsm.KeyWalk{Prefix: q.Prefix, After: at.after, Destroyed: true}) {
		key := replayKeyOf(k)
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
