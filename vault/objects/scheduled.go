package objects

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// reportScheduled counts a search that found nothing as a refused use, if the object of that name awaits destruction and the
// caller may use it. A client that knows its key only by name never gets as far as the fetch that would raise the alert.
func (o *Store) reportScheduled(ctx context.Context, s *fsm.State, c policy.Principal, f fsm.ObjectFilter) {
	for _, use := range []fsm.Action{fsm.OpFetch, fsm.OpObjectDecrypt} {
		for _, folder := range policy.Folders(s, c, use) {
			for _, k := range s.ScheduledObjects(folder, f, o.Now()) {
				if policy.Authorize(s, c, use, s.OfKey(k.Name)) != nil {
					continue
				}
				if _, err := o.cfg.Guard.Inspect(ctx, guard.Request{Caller: c, Op: use, Name: k.Name}); guard.Forbids(err) {
					policy.NoteRefusedUse(ctx, k.Name, use, missedError{whyMissed(k, f), err})
					return
				}
			}
		}
	}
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
	if !k.Object.DestroyedAt.IsZero() {
		text += "; it is also hidden from clients, which conclave kmip restore undoes"
	}
	return text
}
