package reconcile

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// visibility tracks what the caller may not read. The cluster refuses some reads, and silently filters others. In both
// cases the missing part is unknown, and a plan must not treat it as empty. It is safe for concurrent use.
type visibility struct {
	allows func(action fsm.Action, path string) bool

	lock    sync.Mutex
	answers map[permission]bool
	unknown names
}

type permission struct {
	action fsm.Action
	scope  fsm.Scope
}

func newVisibility(ctx context.Context, c *client.Client) *visibility {
	allows := func(action fsm.Action, path string) bool {
		reply, err := c.Explain(ctx, &vaultpb.ExplainRequest{Action: string(action), Path: path})
		return err == nil && reply.GetAllowed()
	}
	return &visibility{allows: allows, answers: map[permission]bool{}, unknown: names{}}
}

// seesKeys reports whether a listing is known to have all keys of a scope.
func (v *visibility) seesKeys(scope fsm.Scope) bool { return v.permits(fsm.ReadKey, scope) }

// seesRules reports whether a listing is known to have all grants and deny rules on a scope.
func (v *visibility) seesRules(scope fsm.Scope) bool {
	return v.permits(fsm.ReadGrants, scope) || v.permits(fsm.ActionGrant, scope)
}

func (v *visibility) seesAll(scope fsm.Scope) bool { return v.seesKeys(scope) && v.seesRules(scope) }

// permits asks about the widest path first, so that one answer serves all paths of a team's folder.
func (v *visibility) permits(action fsm.Action, scope fsm.Scope) bool {
	v.lock.Lock()
	defer v.lock.Unlock()
	for _, around := range slices.Backward(slices.Collect(pathsAround(scope))) {
		asked := permission{action, around}
		if _, known := v.answers[asked]; !known {
			v.answers[asked] = v.allows(action, wholePath(around))
		}
		if v.answers[asked] {
			return true
		}
	}
	return false
}

// wholePath writes a scope so that Explain and WhoCan do not take it for the name of one key.
func wholePath(scope fsm.Scope) string {
	if _, byClass := scope.Class(); byClass || scope == fsm.Everything {
		return string(scope)
	}
	return string(scope) + "/"
}

// tolerate lets a plan continue after a refused read, and records what is therefore unknown. It returns other errors.
func (v *visibility) tolerate(err error, what string) error {
	if kind.Of(err) != kind.Denied {
		return err
	}
	v.noteUnknown(what)
	return nil
}

func (v *visibility) noteUnknown(what string) {
	v.lock.Lock()
	defer v.lock.Unlock()
	v.unknown[what] = true
}

func (v *visibility) unknowns() []string {
	v.lock.Lock()
	defer v.lock.Unlock()
	return slices.Sorted(maps.Keys(v.unknown))
}
