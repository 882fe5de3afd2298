package policy

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// Asked learns which action a call is, from the code that authorizes it. Metrics, traces, alerts and the usage log read it; no
// decision does.
type Asked struct {
	deed, read atomic.Pointer[fsm.Deed]
	key        atomic.Pointer[NotedKey]
	refused    atomic.Pointer[RefusedUse]
}

// NotedKey is a key that a call has reached, and the versions that it was refused or warned about. Version 0 is the primary one.
type NotedKey struct {
	Name     fsm.KeyName
	Versions []fsm.Version
	Searched bool // the caller named none of them: see NoteSearch
}

// RefusedUse is a use of a key that a call stands for: see NoteRefusedUse.
type RefusedUse struct {
	Name    fsm.KeyName
	Use     fsm.Action
	Refusal error
	Earlier *RefusedUse // of the same call, or nil
}

// RefusedUse returns the latest use that NoteRefusedUse has noted, or nil.
func (a *Asked) RefusedUse() *RefusedUse { return a.refused.Load() }

// Key is nil unless NoteKey was called.
func (a *Asked) Key() *NotedKey { return a.key.Load() }

// NoteKey names the key of a call whose request does not, or the versions of it that stood in the way. It allocates, so it is not for
// the path of an ordinary use.
func NoteKey(ctx context.Context, name fsm.KeyName, versions ...fsm.Version) {
	a, ok := ctx.Value(AskedKey{}).(*Asked)
	if !ok {
		return
	}
	if before := a.key.Load(); before != nil && before.Name == name {
		versions = slices.Concat(before.Versions, versions)
	}
	a.key.Store(&NotedKey{Name: name, Versions: versions})
}

// NoteRefusedUse says that a call stands for a refused use of a key, although the call itself succeeds. A call can stand for several.
func NoteRefusedUse(ctx context.Context, name fsm.KeyName, use fsm.Action, refusal error) {
	if a, ok := ctx.Value(AskedKey{}).(*Asked); ok {
		a.refused.Store(&RefusedUse{Name: name, Use: use, Refusal: refusal, Earlier: a.refused.Load()})
	}
}

// AskedKey is the key under which a call's context has its *Asked.
type AskedKey struct{}

// ForgetKey undoes NoteKey, for a call that has tried several versions and succeeded with one.
func ForgetKey(ctx context.Context) {
	if a, ok := ctx.Value(AskedKey{}).(*Asked); ok && a.key.Load() != nil {
		a.key.Store(nil)
	}
}

// NoteSearch says that the versions noted so far were tried in turn, so nobody knows which of them the caller meant.
func NoteSearch(ctx context.Context) {
	if a, ok := ctx.Value(AskedKey{}).(*Asked); ok {
		if noted := a.key.Load(); noted != nil {
			a.key.Store(&NotedKey{Name: noted.Name, Versions: noted.Versions, Searched: true})
		}
	}
}

// Action is empty if the call did not come as far as its authorization.
func (a *Asked) Action() fsm.Action {
	if d := a.deed.Load(); d != nil {
		return d.Action
	}
	return ""
}

// Read is the action with the trait fsm.Recorded that the call has asked for, first or later; empty: none.
func (a *Asked) Read() fsm.Action {
	if d := a.read.Load(); d != nil {
		return d.Action
	}
	return ""
}

// Note names the action of a call. The first one counts: a rewrap goes on to encrypt.
func Note(ctx context.Context, action fsm.Action) {
	if a, ok := ctx.Value(AskedKey{}).(*Asked); ok {
		d := action.Deed()
		a.deed.CompareAndSwap(nil, d)
		if d.Has(fsm.Recorded) {
			a.read.CompareAndSwap(nil, d)
		}
	}
}

// NoteOrder names a call after the command that it writes, whatever right was checked before. A use of a key stays one, even if it records an exception.
func NoteOrder(ctx context.Context, order *fsm.Deed) {
	if a, ok := ctx.Value(AskedKey{}).(*Asked); ok {
		if first := a.deed.Load(); first == nil || !first.Uses() {
			a.deed.Store(order)
		}
		a.read.Store(nil) // the lifecycle log has it
	}
}
