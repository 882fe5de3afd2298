package objects

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// reportScheduled counts a search as a refused use of each object that it has missed because the object awaits destruction, if the caller
// may use it. Such a client never gets as far as the fetch that would hold the destruction and raise the alert.
func (o *Store) reportScheduled(ctx context.Context, s *fsm.State, c policy.Principal, f fsm.ObjectFilter, foundAny bool) {
	named := isNamed(f)
	// A keyring loads its keys by listing them. A list by state is an inventory instead, and a name that was found has its object.
	if (named && foundAny) || (!named && f.State != fsm.StateUnknown) {
		return
	}
	seen := map[fsm.KeyName]bool{} // folders may be nested
	for _, use := range []fsm.Action{fsm.OpFetch, fsm.OpObjectDecrypt} {
		for _, folder := range policy.Folders(s, c, use) {
			for _, k := range s.ScheduledObjects(folder, f, o.Now()) {
				if seen[k.Name] || (!named && !listHolds(k)) || policy.Authorize(s, c, use, s.OfKey(k.Name)) != nil {
					continue
				}
				seen[k.Name] = true
				if _, err := o.cfg.Guard.Inspect(ctx, guard.Request{Caller: c, Op: use, Name: k.Name}); guard.Forbids(err) {
					policy.NoteRefusedUse(ctx, k.Name, use, missedError{whyMissed(k, f), err})
				}
			}
		}
	}
}

// listHolds reports whether a list that lacks an object would hold its destruction. A list does not show that this very object is needed,
// so it raises no alert otherwise. A hidden object would not have been listed anyway.
func listHolds(k *fsm.Key) bool {
	v := k.VersionRecord(k.Primary)
	return k.Object.DestroyedAt.IsZero() && v.CallsHoldDestruction() && !v.DestroyAt.IsZero()
}

// missedError is the guard's refusal in the words of a search. The guard suggests another key, which would make a client
// that finds its key by name read garbage.
type missedError struct {
	text    string
	refusal error
}

func (e missedError) Error() string { return e.text }
func (e missedError) Unwrap() error { return e.refusal }

func whyMissed(k *fsm.Key, f fsm.ObjectFilter) string {
	var name []byte
	for _, a := range f.Attributes {
		if a.Name == fsm.AttributeName {
			name = a.Value
		}
	}
	text := fmt.Sprintf("a search for the name %.100q found nothing, because the object awaits destruction", name)
	if !isNamed(f) {
		text = "a list of the client's objects left it out, because it awaits destruction"
	} else if name == nil {
		text = "the client asked for it by its identifier, and it awaits destruction"
	}
	if !k.Object.DestroyedAt.IsZero() {
		text += "; it is also hidden from clients, which conclave kmip restore undoes"
	}
	return text
}
